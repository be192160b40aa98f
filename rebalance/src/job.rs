//! One redistribution, from what the catalog says of it to its next step.

use crate::Trouble;
use crate::conns::Servers;
use crate::cutover::undo;
use crate::leave::leave;
use crate::prepare::clean_up;
use crate::progress::Reporter;
use crate::table::Route;
use crate::throttle::Throttle;
use crate::work::Work;
use catalog::reshard::Goal;
use catalog::{Catalog, Command, JobId, Rejected, Reshard, ReshardPhase, ReshardStep};
use meta_client::{MetaError, MetaService};
use peers::Peers;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Semaphore;

/// How often a job that waits for others looks whether it may begin.
const LOOK: Duration = Duration::from_millis(200);

/// What a job works with.
#[derive(Clone)]
pub(crate) struct Context {
    pub servers: Servers,
    pub meta: Arc<dyn MetaService>,
    pub peers: Peers,
    pub report: Rc<Reporter>,
    /// One permit for each job that copies.
    pub copying: Arc<Semaphore>,
}

impl Context {
    pub(crate) fn job(&self) -> JobId {
        self.servers.job
    }

    /// The job as the newest catalog has it; `None` if it is over, or somebody else's.
    pub(crate) fn now(&self) -> Option<(Arc<Catalog>, Arc<Reshard>)> {
        let catalog = self.meta.watch().borrow().clone();
        let reshard = catalog.reshards.get(&self.job())?.clone();
        (reshard.driver == self.servers.driver).then_some((catalog, reshard))
    }

    /// True if the newest orders are for a switch at this moment.
    pub(crate) fn is_to_switch(&self) -> bool {
        self.now().is_some_and(|(_, now)| {
            let limits = &now.asked.limits;
            aims_at_switch(&now) && !limits.paused && !Throttle::is_too_early(limits)
        })
    }

    pub(crate) fn command(&self, step: ReshardStep) -> Command {
        Command::Reshard {
            job: self.job(),
            driver: self.servers.driver,
            step,
        }
    }

    pub(crate) async fn step(&self, step: ReshardStep) -> Result<Arc<Catalog>, MetaError> {
        self.meta.propose(self.command(step), None).await
    }

    /// The last step of a switch: the catalog says so.
    pub(crate) async fn switch(&self) -> Result<(), Trouble> {
        loop {
            let Some((catalog, now)) = self.now() else {
                return Err(Trouble::new("another proxy has taken the job over"));
            };
            // The step is bound to this epoch: no switch follows a pause that was acknowledged.
            if now.asked.limits.paused {
                return Err(Trouble::new("it was paused before the last step"));
            }
            let switch = self.command(ReshardStep::Switch { at_ms: now_ms() });
            // Bound to this epoch, so that it can be known to come no more.
            match self.meta.propose(switch, Some(catalog.epoch)).await {
                Ok(_) => return Ok(()),
                Err(MetaError::Rejected(Rejected::Epoch { .. })) => {}
                Err(e @ MetaError::Rejected(_)) => return Err(e.into()),
                Err(_) => return self.has_switched(&now).await,
            }
        }
    }

    /// Finds out whether the last step, to which no answer came, has happened: nothing else may be done
    /// before that is known.
    async fn has_switched(&self, before: &Reshard) -> Result<(), Trouble> {
        let driver = self.servers.driver;
        let (by, instead_of) = (driver, driver);
        loop {
            // A change of its own: a step that is still on its way finds another epoch behind it.
            let catalog = match self.step(ReshardStep::Drive { by, instead_of }).await {
                Ok(catalog) => catalog,
                Err(e @ MetaError::Rejected(_)) => return Err(e.into()),
                Err(_) => {
                    tokio::time::sleep(LOOK).await;
                    continue;
                }
            };
            let now = catalog.reshards.get(&self.job());
            return match now.is_some_and(|r| r.phase == before.phase) {
                true => Err(Trouble::new(
                    "the metadata service did not take the last step",
                )),
                false => Ok(()),
            };
        }
    }
}

/// Works on a job until it is over, or somebody else's.
pub(crate) async fn run(cx: Context) -> Result<(), Trouble> {
    while let Some((catalog, reshard)) = cx.now() {
        if is_to_end(&reshard) {
            cx.step(ReshardStep::End).await?;
            continue;
        }
        let route = || Route::of(&catalog, cx.job(), &reshard).map_err(Trouble::new);
        match reshard.phase {
            ReshardPhase::Held | ReshardPhase::HeldBack(_) => {
                // Whoever held them is gone: nobody knows how far it came.
                undo(&cx.servers, &route()?).await?;
                cx.step(ReshardStep::Release).await?;
            }
            ReshardPhase::Ending(_) => {
                cx.report.say("dropping what does not serve").await;
                clean_up(&cx.servers, &catalog, &reshard).await?;
                cx.step(ReshardStep::Forget).await?;
            }
            ReshardPhase::Copying if !reshard.asked.leaves.is_empty() => leave(&cx).await?,
            ReshardPhase::Copying => match cx.copying.clone().try_acquire_owned() {
                Ok(turn) => work(&cx, route()?, Some(turn)).await?,
                Err(_) => {
                    cx.report.say("waiting for other redistributions").await;
                    tokio::time::sleep(LOOK).await;
                }
            },
            ReshardPhase::Switched(_) => work(&cx, route()?, None).await?,
        }
    }
    Ok(())
}

/// True if its goal is that the other copies serve.
pub(crate) fn aims_at_switch(now: &Reshard) -> bool {
    match now.phase.is_switched() {
        true => now.asked.goal == Goal::SwitchedBack,
        false => now.asked.goal == Goal::Switched,
    }
}

/// What is ordered, or its time is over. What cannot even begin can end.
pub(crate) fn is_to_end(now: &Reshard) -> bool {
    let way_back_ms = now.asked.limits.way_back_s.saturating_mul(1_000);
    match now.phase {
        ReshardPhase::Copying => now.asked.goal == Goal::Ended,
        ReshardPhase::Switched(at) => match now.asked.goal {
            Goal::Ended => true,
            Goal::SwitchedBack => false,
            Goal::Ready | Goal::Switched => now_ms().saturating_sub(at) >= way_back_ms,
        },
        _ => false,
    }
}

/// Copies and follows until the job is in another phase.
async fn work(
    cx: &Context,
    route: Route,
    turn: Option<tokio::sync::OwnedSemaphorePermit>,
) -> Result<(), Trouble> {
    let Some(mut work) = Work::begin(cx, route, turn).await? else {
        // The old copies may be the last ones: who drops them is a person, or the end of their time.
        let text = "a server has lost changes, or is another one by now: the old copies follow no more, \
                    and there is no way back; see that the rows are there, and end it with `shardctl \
                    reshard finish`";
        cx.report.trouble(&Trouble::new(text)).await;
        while let Some((_, now)) = cx.now()
            && matches!(now.phase, ReshardPhase::Switched(_))
            && !is_to_end(&now)
        {
            tokio::time::sleep(LOOK).await;
        }
        return Ok(());
    };
    let done = work.until_next_phase().await;
    if let Err(e) = &done
        && e.is_of_log()
    {
        work.forget().await?;
    }
    done
}

pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_millis() as u64
}
