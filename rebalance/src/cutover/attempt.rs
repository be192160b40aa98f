//! Executes the tasks of a [`CutoverMachine`]: submits its proposals, and delegates the work on the shards to
//! a [`BufferedTables`].

use crate::ReshardError;
use crate::context::JobContext;
use crate::cutover::overrun::StageTimes;
use crate::cutover::stream_barrier;
use crate::state_machine::{CutoverMachine, CutoverVerdict, Reply, Stage, Task};
use catalog::stream::StreamBarrier;
use catalog::{Command, Rejected, ReshardStep};
use meta_client::MetaError;
use meta_client::clock::now_ms;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Pause after a proposal whose outcome is unknown.
const UNKNOWN_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for the local catalog to reach an epoch that the metadata service reported.
const EPOCH_WAIT: Duration = Duration::from_millis(200);

/// The shard-side operations of a cutover attempt, on the tables whose statements are buffered.
pub(crate) trait BufferedTables {
    /// See [`Task::Run`]. The future is dropped at `until`.
    async fn run(&mut self, stage: Stage, until: Instant) -> Result<(), ReshardError>;

    /// See [`Task::LetGo`].
    async fn abort(&mut self, needs_revert: bool) -> Result<(), ReshardError>;
}

/// The outcome of a cutover attempt, as recorded in the catalog.
pub(crate) enum AttemptOutcome {
    /// Holds how long statements were buffered.
    Committed(Duration),
    Aborted(ReshardError),
}

/// Runs a cutover attempt to completion. The attempt is aborted once statements have been buffered for
/// `pause`.
///
/// # Errors
/// Returns why the attempt was interrupted; statements may still be buffered.
pub(crate) async fn run_attempt(
    cx: &JobContext,
    mut machine: CutoverMachine,
    mut task: Task,
    pause: Duration,
    tables: &mut impl BufferedTables,
) -> Result<AttemptOutcome, ReshardError> {
    // An attempt that begins with an abort must end the buffering, whichever shards are down.
    if matches!(task, Task::Propose { .. })
        && let Err(why) = stream_barrier::check_shards(cx).await
    {
        return Ok(AttemptOutcome::Aborted(why));
    }
    let mut barrier = None;
    let updates = cx.meta.watch();
    let mut buffered_since = None;
    let mut times = StageTimes::default();
    let reply_to =
        |done: Result<(), ReshardError>| done.map_or_else(Reply::Failed, |()| Reply::Done);
    loop {
        let reply = match task {
            Task::Propose { step, epoch } => {
                match marked_command(cx, step, pause, &mut barrier).await {
                    Ok(command) => propose(cx, command, epoch).await,
                    Err(why) => Reply::Failed(why),
                }
            }
            Task::Run(stage) => {
                let began = Instant::now();
                let until = *buffered_since.get_or_insert(began) + pause;
                let done = timeout_at(until, tables.run(stage, until)).await;
                times.record(stage, began.elapsed());
                let overrun = || times.explain(cx.job(), cx.peers.recurring_delay());
                reply_to(match done {
                    // A stage may notice the deadline itself.
                    Ok(Err(mut error)) if Instant::now() >= until => {
                        error.text = format!("{error}; {}", overrun());
                        Err(error)
                    }
                    Ok(done) => done,
                    Err(_) => Err(ReshardError::new(overrun())),
                })
            }
            Task::Abort { needs_revert } => reply_to(tables.abort(needs_revert).await),
            Task::End(CutoverVerdict::Committed) => {
                let waited = buffered_since.map(|since| since.elapsed());
                return Ok(AttemptOutcome::Committed(waited.unwrap_or_default()));
            }
            Task::End(CutoverVerdict::Aborted(why)) => return Ok(AttemptOutcome::Aborted(why)),
            Task::End(CutoverVerdict::Interrupted(why)) => return Err(why),
        };
        let catalog = updates.borrow().clone();
        task = machine.next(reply, &catalog, now_ms());
    }
}

/// Returns the command for a step. A cutover gets a `barrier`, which also serves when it is proposed again.
async fn marked_command(
    cx: &JobContext,
    step: ReshardStep,
    pause: Duration,
    barrier: &mut Option<StreamBarrier>,
) -> Result<Command, ReshardError> {
    if !matches!(step, ReshardStep::Cutover { .. }) {
        return Ok(cx.command(step));
    }
    if barrier.is_none() {
        let late =
            |_| ReshardError::new("the change stream was too slow: see shardctl stream status");
        // It gets a pause of its own, because reverting the cutover would take time too.
        let until = Instant::now() + pause;
        let written = timeout_at(until, stream_barrier::write(cx, &step, until)).await;
        *barrier = written.map_err(late)??;
    }
    Ok(cx.command(step).with_barrier(barrier.clone()))
}

/// Proposes a job step, and waits until the local catalog reflects the metadata service's reply.
pub(crate) async fn propose(cx: &JobContext, command: Command, epoch: Option<u64>) -> Reply {
    let Err(error) = cx.meta.propose(command, epoch).await else {
        return Reply::Done;
    };
    match &error {
        MetaError::Rejected(Rejected::Epoch { now, .. }) => {
            let mut updates = cx.meta.watch();
            // On timeout, the next proposal is simply stale too.
            let _ = timeout(EPOCH_WAIT, updates.wait_for(|c| c.epoch >= *now)).await;
        }
        MetaError::Rejected(_) => {}
        _ => sleep(UNKNOWN_PAUSE).await,
    }
    error.into()
}
