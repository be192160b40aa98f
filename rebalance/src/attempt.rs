//! Carries out what a [`Switch`] says: its proposals here, its work on the shards by whoever has the tables.

use crate::Trouble;
use crate::job::{Context, now_ms};
use crate::machine::{Reply, Stage, Switch, SwitchVerdict, Task};
use catalog::{Rejected, ReshardStep};
use meta_client::MetaError;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Pause behind a proposal to which no answer came.
const UNKNOWN_PAUSE: Duration = Duration::from_millis(200);
/// How long news of an epoch that the service has named are waited for.
const NEWS_WAIT: Duration = Duration::from_millis(200);

/// The tables of an attempt on their shards.
pub(crate) trait HeldTables {
    /// See [`Task::Run`]; it is dropped at `until`.
    async fn run(&mut self, stage: Stage, until: Instant) -> Result<(), Trouble>;

    /// See [`Task::LetGo`].
    async fn let_go(&mut self, put_back: bool) -> Result<(), Trouble>;
}

/// How an attempt has ended, with the catalog saying so.
pub(crate) enum Ended {
    /// Statements have waited for so long.
    Switched(Duration),
    GivenUp(Trouble),
}

/// Leads an attempt to its end. Statements wait for at most `pause` before it is given up.
///
/// # Errors
/// Why it was interrupted; the tables may be held still.
pub(crate) async fn carry_out(
    cx: &Context,
    (mut switch, mut task): (Switch, Task),
    pause: Duration,
    tables: &mut impl HeldTables,
) -> Result<Ended, Trouble> {
    let (news, mut held_since) = (cx.meta.watch(), None);
    let reply_to = |done: Result<(), Trouble>| done.map_or_else(Reply::Failed, |()| Reply::Done);
    loop {
        let reply = match task {
            Task::Propose { step, epoch } => propose(cx, step, epoch).await,
            Task::Run(stage) => {
                let until = *held_since.get_or_insert_with(Instant::now) + pause;
                let too_long = |_| Err(Trouble::new("it took longer than statements may wait"));
                let done = timeout_at(until, tables.run(stage, until)).await;
                reply_to(done.unwrap_or_else(too_long))
            }
            Task::LetGo { put_back } => reply_to(tables.let_go(put_back).await),
            Task::End(SwitchVerdict::Switched) => {
                let waited = held_since.map(|since| since.elapsed());
                return Ok(Ended::Switched(waited.unwrap_or_default()));
            }
            Task::End(SwitchVerdict::GivenUp(why)) => return Ok(Ended::GivenUp(why)),
            Task::End(SwitchVerdict::Interrupted(why)) => return Err(why),
        };
        let catalog = news.borrow().clone();
        task = switch.next(reply, &catalog, now_ms());
    }
}

/// Proposes a step of the job, and waits for the catalog to show what the service has said.
pub(crate) async fn propose(cx: &Context, step: ReshardStep, epoch: Option<u64>) -> Reply {
    let Err(error) = cx.meta.propose(cx.command(step), epoch).await else {
        return Reply::Done;
    };
    match &error {
        MetaError::Rejected(Rejected::Epoch { now, .. }) => {
            let mut news = cx.meta.watch();
            // If they do not come, the next try is stale too.
            let _ = timeout(NEWS_WAIT, news.wait_for(|c| c.epoch >= *now)).await;
        }
        MetaError::Rejected(_) => {}
        _ => sleep(UNKNOWN_PAUSE).await,
    }
    error.into()
}
