//! One redistribution, from what the catalog says of it to its next step.

use crate::Trouble;
use crate::arrival;
use crate::attempt::{HeldTables, carry_out, propose};
use crate::conns::Servers;
use crate::cutover::undo;
use crate::leave::leave;
use crate::machine::{Duty, Reply, Stage, Switch, aims_at_switch, is_to_end};
use crate::names::Copy;
use crate::prepare::clean_up;
use crate::progress::Reporter;
use crate::table::Route;
use crate::throttle::Throttle;
use crate::work::Work;
use catalog::{Catalog, Command, JobId, Reshard, ReshardPhase, ReshardStep};
use meta_client::MetaService;
use peers::Peers;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How often a job that waits for others looks whether it may begin.
const LOOK: Duration = Duration::from_millis(200);

/// The stage of a job whose old copies follow no more; its trouble says why.
pub const NO_WAY_BACK: &str = "done; there is no way back";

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
}

/// Works on a job until it is over, or somebody else's.
pub(crate) async fn run(cx: Context) -> Result<(), Trouble> {
    while let Some((catalog, reshard)) = cx.now() {
        let route = || Route::of(&catalog, cx.job(), &reshard).map_err(Trouble::new);
        match Duty::of(&reshard, now_ms()) {
            Duty::End => match propose(&cx, ReshardStep::End, Some(catalog.epoch)).await {
                Reply::Done | Reply::Stale => {}
                Reply::Failed(why) | Reply::Unknown(why) => return Err(why),
            },
            Duty::Recover => {
                let switch = Switch::recover(cx.job(), &reshard);
                let mut tables = LeftHeld(&cx.servers, route()?);
                carry_out(&cx, switch, Duration::ZERO, &mut tables).await?;
            }
            Duty::CleanUp => {
                cx.report.say("dropping what does not serve").await;
                clean_up(&cx.servers, &catalog, &reshard).await?;
                let forget = cx.command(ReshardStep::Forget);
                cx.meta.propose(forget, None).await?;
            }
            Duty::Leave => leave(&cx).await?,
            Duty::Work if reshard.phase.is_switched() => work(&cx, route()?, None).await?,
            Duty::Work => match cx.copying.clone().try_acquire_owned() {
                Ok(turn) => work(&cx, route()?, Some(turn)).await?,
                Err(_) => {
                    cx.report.say("waiting for other redistributions").await;
                    tokio::time::sleep(LOOK).await;
                }
            },
        }
    }
    Ok(())
}

/// The tables of an attempt whose driver is gone, or was interrupted.
struct LeftHeld<'s>(&'s Servers, Route);

impl HeldTables for LeftHeld<'_> {
    async fn run(&mut self, _: Stage, _: Instant) -> Result<(), Trouble> {
        Err(Trouble::new(
            "an attempt that was interrupted is not taken up",
        ))
    }

    async fn let_go(&mut self, _: bool) -> Result<(), Trouble> {
        undo(self.0, &self.1).await
    }
}

/// Copies and follows until the job is in another phase.
async fn work(
    cx: &Context,
    route: Route,
    turn: Option<tokio::sync::OwnedSemaphorePermit>,
) -> Result<(), Trouble> {
    // The last driver may have stopped behind a switch.
    if let Some((catalog, now)) = cx.now().filter(|(_, now)| !now.phase.is_held()) {
        arrival::on_all((&cx.servers, &catalog), &now).await?;
    }
    let is_back = route.serving == Copy::New;
    let Some(mut work) = Work::begin(cx, route, turn).await? else {
        stay_without_way_back(cx, "a server has lost changes, or is another one by now").await;
        return Ok(());
    };
    let done = work.until_next_phase().await;
    match &done {
        Err(e) if e.is_of_log() => work.forget().await?,
        Err(e) if e.is_lasting && is_back => {
            drop(work);
            // What is to be done before a switch is not possible any more.
            let why = e.text.trim_end_matches(": cancel the job");
            stay_without_way_back(cx, why).await;
            return Ok(());
        }
        _ => {}
    }
    done
}

/// The old copies may be the last ones: who drops them is a person, or the end of their time.
async fn stay_without_way_back(cx: &Context, why: &str) {
    let text = format!(
        "{why}: the old copies follow no more, and there is no way back; see that the rows are there, and \
         end it with `shardctl reshard finish`"
    );
    cx.report.stage(NO_WAY_BACK);
    cx.report.trouble(&Trouble::new(text)).await;
    while let Some((_, now)) = cx.now()
        && matches!(now.phase, ReshardPhase::Switched(_))
        && !is_to_end(&now, now_ms())
    {
        tokio::time::sleep(LOOK).await;
    }
}

pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_millis() as u64
}
