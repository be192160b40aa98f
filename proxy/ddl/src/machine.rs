//! The state machine of a schema change: which step runs next, and what a failure leads to. It has no I/O.
//!
//! A job goes forward until a step fails. Before its point of no return it then takes its steps back, in
//! reverse order; afterwards it can only wait and try again.
//!
//! A shard is recorded as [`ShardProgress::Sent`] before it gets a statement, so a pending shard has
//! certainly not applied it. If the point of no return is a statement, it is passed once any shard has
//! applied that.

use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::plan::shard_statement::{AppliedEvidence, Resend, ShardStatement};
use crate::plan::{SchemaPlan, Step};
use catalog::job::PlanPosition;
use catalog::{ShardId, ShardProgress};
use errors::DdlError;
use errors::number::{
    ER_BAD_TABLE_ERROR, ER_DB_CREATE_EXISTS, ER_DBACCESS_DENIED_ERROR, ER_EVENT_ALREADY_EXISTS,
    ER_EVENT_DOES_NOT_EXIST, ER_FILE_NOT_FOUND, ER_LOCK_DEADLOCK, ER_NO_SUCH_TABLE,
    ER_SP_ALREADY_EXISTS, ER_SP_DOES_NOT_EXIST, ER_TABLE_EXISTS_ERROR, ER_TABLEACCESS_DENIED_ERROR,
    ER_TRG_ALREADY_EXISTS, ER_TRG_DOES_NOT_EXIST, ER_UNKNOWN_SEQUENCES,
};
use std::collections::BTreeMap;

/// Error codes with which a second execution shows that the first has succeeded.
const ALREADY_APPLIED_CODES: [u16; 12] = [
    ER_DB_CREATE_EXISTS,
    ER_TABLE_EXISTS_ERROR,
    ER_BAD_TABLE_ERROR,
    ER_NO_SUCH_TABLE,
    ER_FILE_NOT_FOUND,
    ER_TRG_ALREADY_EXISTS,
    ER_TRG_DOES_NOT_EXIST,
    ER_SP_ALREADY_EXISTS,
    ER_SP_DOES_NOT_EXIST,
    ER_EVENT_ALREADY_EXISTS,
    ER_EVENT_DOES_NOT_EXIST,
    ER_UNKNOWN_SEQUENCES,
];
/// Error codes that say nothing about an earlier execution, although a later one would get them too.
const ACCESS_DENIED_CODES: [u16; 2] = [ER_DBACCESS_DENIED_ERROR, ER_TABLEACCESS_DENIED_ERROR];

/// The checksum of a table's definition on each shard.
pub(crate) type Checksums = BTreeMap<ShardId, u32>;

/// What the catalog records of a job's progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JobProgress {
    pub position: PlanPosition,
    /// The progress of the current statement, or of the last one.
    pub shards: Vec<(ShardId, ShardProgress)>,
}

impl JobProgress {
    #[cfg(test)]
    pub(crate) fn at_start(plan: &SchemaPlan) -> Self {
        let shards = plan.scope.shards.iter();
        Self {
            position: PlanPosition::default(),
            shards: shards.map(|s| (*s, ShardProgress::Pending)).collect(),
        }
    }

    pub(crate) fn of(&self, shard: ShardId) -> &ShardProgress {
        let found = self.shards.iter().find(|(other, _)| *other == shard);
        found.map_or(&ShardProgress::Pending, |(_, progress)| progress)
    }

    pub(crate) fn in_doubt(&self) -> Vec<ShardId> {
        let shards = self.shards.iter();
        let sent = shards.filter(|(_, progress)| matches!(progress, ShardProgress::Sent { .. }));
        sent.map(|(shard, _)| *shard).collect()
    }

    fn has_done(&self) -> bool {
        self.shards.iter().any(|(_, p)| *p == ShardProgress::Done)
    }

    fn set(&mut self, shard: ShardId, progress: &ShardProgress) {
        for (_, known) in self.shards.iter_mut().filter(|(other, _)| *other == shard) {
            known.clone_from(progress);
        }
    }

    fn set_all(&mut self, progress: &ShardProgress) {
        for (_, known) in &mut self.shards {
            known.clone_from(progress);
        }
    }
}

/// Who runs a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobAttempt {
    /// The client that has started it.
    First,
    /// A client that has repeated its statement.
    Repeated,
    /// The job runner.
    Background,
}

/// What the driver must do next.
#[derive(Debug)]
pub(crate) enum NextAction<'p> {
    /// Runs a step that sends no statement.
    Perform(&'p Step),
    /// Connects to the shards that lack the statement, locks their tables, and takes the checksums.
    Prepare(&'p ShardStatement, Vec<ShardId>),
    /// Records these shards as sent, and sends them the statement.
    Send(&'p ShardStatement, Vec<ShardId>),
    /// Records that the job is being rolled back.
    TurnBack,
    /// Runs the inverse of a step. A statement's inverse runs on these shards.
    Undo(&'p Step, Vec<ShardId>),
    /// Removes the job, all of whose steps are taken back.
    Abandon,
    /// Pauses before the failed action is repeated.
    Wait,
    End(Ending),
}

/// How an attempt has ended.
#[derive(Debug, Clone)]
pub(crate) enum Ending {
    Completed,
    /// The client must write the rows.
    AwaitsRows,
    /// The job is gone, and everything is as before.
    RolledBack(DdlFailure),
    /// The job has failed for `cause`, and the job runner must complete its rollback.
    StillRollingBack {
        cause: DdlFailure,
        obstacle: DdlFailure,
    },
    /// The job runner must go on.
    Interrupted(DdlFailure),
    /// A person must remove the cause, or decide.
    Stuck(DdlFailure),
}

#[derive(Debug)]
enum Phase {
    /// The current step is to begin.
    Forward,
    /// The shards are ready for the current statement, and have these definitions.
    Prepared(Checksums),
    Turning,
    /// The steps below this index are still to be taken back.
    Backward(usize),
    Ended(Ending),
}

/// The state of one attempt to run a job.
#[derive(Debug)]
pub(crate) struct DdlMachine<'p> {
    plan: &'p SchemaPlan,
    attempt: JobAttempt,
    progress: JobProgress,
    phase: Phase,
    /// Why the job is being rolled back.
    cause: Option<DdlFailure>,
    /// The failure after which the machine pauses.
    waiting: Option<DdlFailure>,
    /// A person has asked for this attempt, and nothing was sent in it yet.
    may_resend: bool,
    has_rows: bool,
}

impl<'p> DdlMachine<'p> {
    pub(crate) fn new(plan: &'p SchemaPlan, progress: JobProgress, attempt: JobAttempt) -> Self {
        let mut machine = Self {
            plan,
            attempt,
            progress,
            phase: Phase::Forward,
            cause: None,
            waiting: None,
            may_resend: attempt != JobAttempt::First,
            has_rows: false,
        };
        if machine.progress.position.failure.is_some() {
            machine.phase = Phase::Backward(machine.begun_steps());
        }
        machine
    }

    pub(crate) fn progress(&self) -> &JobProgress {
        &self.progress
    }

    /// Notes that the client has written the rows.
    pub(crate) fn set_filled(&mut self) {
        self.has_rows = true;
    }

    /// Rolls the job back, unless it is too late. Returns false then.
    pub(crate) fn cancel(&mut self, why: DdlFailure) -> bool {
        if self.is_rolling_back() {
            return true;
        }
        let is_possible = self.can_roll_back();
        if is_possible {
            self.turn_back(why);
        }
        is_possible
    }

    pub(crate) fn is_rolling_back(&self) -> bool {
        self.progress.position.failure.is_some()
    }

    /// Returns true unless the job has passed its point of no return, or may have.
    pub(crate) fn can_roll_back(&self) -> bool {
        let step = self.progress.position.step;
        let point = self.plan.point_of_no_return();
        match self.plan.steps.get(step) {
            _ if step != point => step < point,
            Some(Step::Execute(_)) => !self.has_begun_statement(),
            Some(Step::DeleteRows) => false,
            // The catalog accepts either its proposal or the rollback.
            _ => true,
        }
    }

    /// Returns true if any shard has or may have applied a statement of the job.
    pub(crate) fn has_changed_shards(&self) -> bool {
        self.has_begun_statement() || self.done_steps().iter().any(|s| s.statement().is_some())
    }

    /// Returns true if the job cannot go on before a person has asked for that.
    pub(crate) fn needs_decision(&self) -> bool {
        let statement = self.current().and_then(Step::statement);
        statement.is_some_and(|s| s.resend != Resend::Safe) && !self.progress.in_doubt().is_empty()
    }

    fn has_begun_statement(&self) -> bool {
        self.progress.has_done() || !self.progress.in_doubt().is_empty()
    }

    fn current(&self) -> Option<&'p Step> {
        self.plan.steps.get(self.progress.position.step)
    }

    fn done_steps(&self) -> &'p [Step] {
        let steps = &self.plan.steps;
        steps.get(..self.progress.position.step).unwrap_or(steps)
    }

    /// Returns the number of steps that may have begun. Only a statement records the position before it does.
    fn begun_steps(&self) -> usize {
        let next = self.progress.position.step + 1;
        let later = self.plan.steps.iter().skip(next);
        let unrecorded = match self.attempt {
            JobAttempt::First => 0,
            _ => later.take_while(|step| step.statement().is_none()).count(),
        };
        (next + unrecorded).min(self.plan.point_of_no_return())
    }

    pub(crate) fn next(&self) -> NextAction<'p> {
        if self.waiting.is_some() {
            return NextAction::Wait;
        }
        match (&self.phase, self.current()) {
            (Phase::Ended(ending), _) => NextAction::End(ending.clone()),
            (Phase::Turning, _) => NextAction::TurnBack,
            (Phase::Backward(0), _) => NextAction::Abandon,
            (Phase::Backward(left), _) => self.undo(left - 1),
            (_, None) => NextAction::End(Ending::Completed),
            (Phase::Forward, Some(Step::Execute(statement))) => {
                NextAction::Prepare(statement, self.remaining(&statement.shards()))
            }
            (Phase::Prepared(_), Some(Step::Execute(statement))) => {
                let mut batches = statement.batches.iter().map(|batch| self.remaining(batch));
                let batch = batches.find(|batch| !batch.is_empty());
                NextAction::Send(statement, batch.unwrap_or_default())
            }
            (_, Some(Step::Fill)) if !self.has_rows && self.attempt == JobAttempt::First => {
                NextAction::End(Ending::AwaitsRows)
            }
            (_, Some(step)) => NextAction::Perform(step),
        }
    }

    fn remaining(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let is_left = |shard: &ShardId| *self.progress.of(*shard) != ShardProgress::Done;
        shards.iter().copied().filter(is_left).collect()
    }

    fn undo(&self, index: usize) -> NextAction<'p> {
        let Some(step) = self.plan.steps.get(index) else {
            return NextAction::Abandon;
        };
        let mut shards = step
            .statement()
            .map(ShardStatement::shards)
            .unwrap_or_default();
        // A shard that has rejected the statement may have another object of that name.
        if index == self.progress.position.step {
            shards.retain(|shard| {
                let progress = self.progress.of(*shard);
                matches!(progress, ShardProgress::Done | ShardProgress::Sent { .. })
            });
        }
        NextAction::Undo(step, shards)
    }

    /// Takes the result of [`NextAction::Perform`].
    pub(crate) fn performed(&mut self, result: DdlResult) {
        match result {
            // Only the session that has started the job can have written them.
            Ok(()) if self.current() == Some(&Step::Fill) && !self.has_rows => {
                self.fail(DdlError::JobCancelled.into())
            }
            Ok(()) => self.advance(),
            Err(failure) => self.fail(failure),
        }
    }

    fn advance(&mut self) {
        self.progress = self.progress_after_step();
        self.phase = Phase::Forward;
    }

    /// Returns the progress once the current step is complete.
    pub(crate) fn progress_after_step(&self) -> JobProgress {
        let is_statement = |step: Option<&Step>| step.and_then(Step::statement).is_some();
        let mut progress = self.progress.clone();
        progress.position.step += 1;
        if is_statement(self.plan.steps.get(progress.position.step)) {
            progress.set_all(&ShardProgress::Pending);
        } else if is_statement(self.current()) {
            progress.set_all(&ShardProgress::Done);
        }
        progress
    }

    /// Takes the result of [`NextAction::Prepare`], and resolves the shards in doubt where it can.
    pub(crate) fn prepared(&mut self, statement: &ShardStatement, result: DdlResult<Checksums>) {
        let checksums = match result {
            Ok(checksums) => checksums,
            Err(failure) => return self.fail(failure),
        };
        for shard in self.progress.in_doubt() {
            let ShardProgress::Sent { before, last } = self.progress.of(shard).clone() else {
                continue;
            };
            let compared = before.zip(checksums.get(&shard));
            match (compared, statement.resend) {
                (Some((before, now)), _) if before != *now => {
                    self.progress.set(shard, &ShardProgress::Done)
                }
                (Some(_), Resend::Safe) => self.progress.set(shard, &ShardProgress::Pending),
                (None, Resend::Safe) => {}
                (_, Resend::OnRequest) if self.may_resend => {}
                _ => return self.end(Ending::Stuck(DdlFailure::InDoubt(shard, last))),
            }
        }
        self.phase = Phase::Prepared(checksums);
        self.advance_if_applied(statement);
    }

    fn advance_if_applied(&mut self, statement: &ShardStatement) {
        if self.remaining(&statement.shards()).is_empty() {
            self.advance();
        }
    }

    fn sent(&self, shard: ShardId, last: &str) -> ShardProgress {
        let before = match &self.phase {
            Phase::Prepared(checksums) => checksums.get(&shard).copied(),
            _ => None,
        };
        let last = last.to_string();
        ShardProgress::Sent { last, before }
    }

    /// Returns the progress that must be recorded before these shards get the statement.
    pub(crate) fn progress_when_sent(&self, shards: &[ShardId]) -> JobProgress {
        let mut progress = self.progress.clone();
        for shard in shards {
            progress.set(*shard, &self.sent(*shard, "no response yet"));
        }
        progress
    }

    /// Takes the responses to [`NextAction::Send`], or the failure to record it.
    pub(crate) fn responded(
        &mut self,
        statement: &ShardStatement,
        responses: DdlResult<Vec<(ShardId, DdlResult)>>,
    ) {
        let responses = match responses {
            Ok(responses) => responses,
            Err(failure) => return self.fail(failure),
        };
        self.may_resend = false;
        let mut failures = Vec::new();
        for (shard, response) in responses {
            let progress = self.progress_after(statement, shard, &response);
            if progress != ShardProgress::Done {
                failures.extend(response.err());
            }
            self.progress.set(shard, &progress);
        }
        // A rejection makes waiting for the other shards pointless, unless their outcome decides whether the
        // job can be rolled back.
        let is_decided = self.can_roll_back() || self.progress.in_doubt().is_empty();
        failures.sort_by_key(|failure| (failure.kind() == FailureKind::Rejected) != is_decided);
        match failures.into_iter().next() {
            Some(failure) => self.fail(failure),
            None => self.advance_if_applied(statement),
        }
    }

    fn progress_after(
        &self,
        statement: &ShardStatement,
        shard: ShardId,
        response: &DdlResult,
    ) -> ShardProgress {
        let Err(failure) = response else {
            return ShardProgress::Done;
        };
        let was_sent = matches!(self.progress.of(shard), ShardProgress::Sent { .. });
        let has_code = |codes: &[u16]| failure.server_code().is_some_and(|c| codes.contains(&c));
        let is_repetition = was_sent
            && statement.evidence == AppliedEvidence::Error
            && has_code(&ALREADY_APPLIED_CODES);
        if is_repetition || has_code(statement.ignored_error.as_slice()) {
            return ShardProgress::Done;
        }
        // What fails for good now has also failed before; a lock timeout says nothing about that.
        let speaks_for_earlier =
            failure.kind() == FailureKind::Rejected && !has_code(&ACCESS_DENIED_CODES);
        if failure.is_definite() && (!was_sent || speaks_for_earlier) {
            ShardProgress::Failed(failure.to_string())
        } else {
            self.sent(shard, &failure.to_string())
        }
    }

    fn fail(&mut self, failure: DdlFailure) {
        let kind = failure.kind();
        let is_background = self.attempt == JobAttempt::Background;
        let is_worth_waiting = match kind {
            FailureKind::Rejected | FailureKind::Killed => false,
            // A timeout has used up the client's lock wait. A deadlock has not: MySQL aborts DDL that
            // waits for a backup's lock as soon as the backup blocks commits too.
            FailureKind::Busy => is_background || failure.server_code() == Some(ER_LOCK_DEADLOCK),
            // A rollback would need the same servers.
            FailureKind::Outage => is_background || self.has_changed_shards(),
        };
        if !is_worth_waiting && self.can_roll_back() {
            return self.turn_back(failure);
        }
        self.phase = Phase::Forward;
        match kind {
            FailureKind::Rejected => self.end(Ending::Stuck(failure)),
            FailureKind::Killed => self.give_up(failure),
            FailureKind::Busy | FailureKind::Outage => self.wait(failure),
        }
    }

    fn wait(&mut self, failure: DdlFailure) {
        // Whether a proposal has arrived shows only in a later catalog, from which the next attempt starts.
        if matches!(failure, DdlFailure::Meta(_) | DdlFailure::Shutdown) {
            return self.give_up(failure);
        }
        self.waiting = Some(failure);
    }

    /// Takes the result of [`NextAction::Wait`].
    pub(crate) fn waited(&mut self, tries_again: bool) {
        if let Some(failure) = self.waiting.take().filter(|_| !tries_again) {
            self.give_up(failure);
        }
    }

    /// Ends the attempt, and leaves the job to the job runner if that may go on.
    fn give_up(&mut self, obstacle: DdlFailure) {
        self.end(match self.phase {
            Phase::Backward(_) => Ending::StillRollingBack {
                cause: self.cause(),
                obstacle,
            },
            _ if self.needs_decision() => Ending::Stuck(obstacle),
            _ => Ending::Interrupted(obstacle),
        });
    }

    fn turn_back(&mut self, cause: DdlFailure) {
        self.progress.position.failure = Some(cause.to_string());
        self.cause = Some(cause);
        self.phase = Phase::Turning;
    }

    /// Takes the result of [`NextAction::TurnBack`].
    pub(crate) fn turned(&mut self, result: DdlResult) {
        match result {
            Ok(()) => self.phase = Phase::Backward(self.begun_steps()),
            Err(failure) => self.end(Ending::Interrupted(failure)),
        }
    }

    /// Takes the result of [`NextAction::Undo`] or [`NextAction::Abandon`].
    pub(crate) fn undone(&mut self, result: DdlResult) {
        match (result, &mut self.phase) {
            (Ok(()), Phase::Backward(left @ 1..)) => *left -= 1,
            (Ok(()), _) => self.end(Ending::RolledBack(self.cause())),
            (Err(failure), _) if failure.kind() == FailureKind::Rejected => {
                self.end(Ending::Stuck(failure))
            }
            (Err(failure), _) => self.wait(failure),
        }
    }

    fn cause(&self) -> DdlFailure {
        let recorded = self.progress.position.failure.clone().unwrap_or_default();
        let cause = self.cause.clone();
        cause.unwrap_or(DdlFailure::Earlier(recorded))
    }

    fn end(&mut self, ending: Ending) {
        self.phase = Phase::Ended(ending);
    }
}
