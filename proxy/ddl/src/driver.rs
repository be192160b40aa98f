//! Runs the actions that the state machine asks for, in a real cluster or in the simulation.

use crate::failure::DdlResult;
use crate::machine::{Checksums, DdlMachine, Ending, JobProgress, NextAction};
use crate::plan::Step;
use crate::plan::shard_statement::ShardStatement;
use catalog::ShardId;

/// Where a job's steps take effect.
pub(crate) trait JobEnvironment {
    /// Learns the machine's state before each action. The next proposal records its progress.
    fn observe(&mut self, machine: &DdlMachine<'_>);
    /// Records `progress` now. Fails if another proxy has taken the job over.
    async fn record(&mut self, progress: &JobProgress) -> DdlResult;
    /// Runs a step. One that must not be repeated records `after` together with its effect.
    async fn perform(&mut self, step: &Step, after: &JobProgress) -> DdlResult;
    async fn prepare(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> DdlResult<Checksums>;
    async fn send(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> Vec<(ShardId, DdlResult)>;
    async fn undo(&mut self, step: &Step, shards: &[ShardId]) -> DdlResult;
    async fn abandon(&mut self) -> DdlResult;
    /// Pauses. Returns false if this attempt should end instead.
    async fn wait(&mut self) -> bool;
}

/// Makes one attempt to run a job to its end.
pub(crate) async fn drive(
    machine: &mut DdlMachine<'_>,
    environment: &mut impl JobEnvironment,
) -> Ending {
    loop {
        environment.observe(machine);
        match machine.next() {
            NextAction::Perform(step) => {
                let after = machine.progress_after_step();
                machine.performed(environment.perform(step, &after).await);
            }
            NextAction::Prepare(statement, shards) => {
                machine.prepared(statement, environment.prepare(statement, &shards).await);
            }
            NextAction::Send(statement, shards) => {
                let responses = match environment
                    .record(&machine.progress_when_sent(&shards))
                    .await
                {
                    Ok(()) => Ok(environment.send(statement, &shards).await),
                    Err(failure) => Err(failure),
                };
                machine.responded(statement, responses);
            }
            NextAction::TurnBack => machine.turned(environment.record(machine.progress()).await),
            NextAction::Undo(step, shards) => machine.undone(environment.undo(step, &shards).await),
            NextAction::Abandon => machine.undone(environment.abandon().await),
            NextAction::Wait => machine.waited(environment.wait().await),
            NextAction::End(ending) => return ending,
        }
    }
}
