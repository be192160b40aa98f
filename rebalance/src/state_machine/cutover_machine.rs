//! The state machine of one cutover attempt: buffer statements, rename the tables or move the rows, and
//! commit to the catalog. A failure before the commit is reverted; nothing is reverted after it.
//!
//! A proposal without a reply may still arrive at any time. So the proposals that end buffering are bound to
//! an epoch: a late one must not end the buffering of a later attempt that has already swapped the tables.

use crate::ReshardError;
use catalog::reshard::ReshardMethod;
use catalog::{Catalog, JobId, Rejected, Reshard, ReshardStep};
use meta_client::MetaError;

/// Limit on the retries of a proposal that keeps losing to other catalog changes.
const TRIES_MAX: u32 = 100;

/// A step that runs while statements are buffered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Wait until every proxy has reached this epoch and no statement or transaction uses the tables.
    Drain(u64),
    /// Cut deregistered proxies off from the shards.
    Fence,
    /// Rename the serving tables away.
    RenameAway,
    /// Apply the final changes to the shadow tables.
    CatchUp,
    /// Rename the shadow tables into place.
    RenameIn,
    /// Row move: wait until no committed change to the tables can still be undone.
    Settle,
    /// Row move: insert the rows on their new shards and delete them from the old ones, without committing.
    MoveRows,
    /// Row move: commit on every shard.
    CommitRows,
}

/// An instruction to the driver; all except `End` expect a [`Reply`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Submit a proposal, and reply once the local catalog reflects the metadata service's decision.
    Propose {
        /// The proposed step.
        step: ReshardStep,
        /// If set, the only epoch at which the step may be applied.
        epoch: Option<u64>,
    },
    /// Run a stage, within the time that statements may be buffered.
    Run(Stage),
    /// Stop all of the attempt's work on the shards.
    Abort {
        /// True if tables may have been renamed and need [`revert_renames`](super::revert_renames), or if
        /// rows may have been moved.
        needs_revert: bool,
    },
    /// The attempt is over.
    End(CutoverVerdict),
}

/// The result of a [`Task`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The task succeeded.
    Done,
    /// The catalog is at another epoch, possibly because this very proposal was delivered twice.
    Stale,
    /// A proposal was refused, or another task failed and may be partly done.
    Failed(ReshardError),
    /// A proposal may have been applied, or may be applied later.
    Unknown(ReshardError),
}

impl From<MetaError> for Reply {
    fn from(error: MetaError) -> Self {
        match error {
            MetaError::Rejected(Rejected::Epoch { .. }) => Reply::Stale,
            MetaError::Rejected(_) => Reply::Failed(error.into()),
            _ => Reply::Unknown(error.into()),
        }
    }
}

/// The outcome of a cutover attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CutoverVerdict {
    /// The former shadow tables now serve.
    Committed,
    /// Nothing has changed, and statements run again.
    Aborted(ReshardError),
    /// Statements may still be buffered; the job continues from its state in the catalog.
    Interrupted(ReshardError),
}

#[derive(Debug, Clone)]
enum State {
    Buffering,
    Running(Stage),
    Committing {
        tries: u32,
    },
    /// The outcome of the commit is unknown, and nothing may be done until it is known.
    Resolving,
    Aborting(ReshardError),
    Releasing {
        why: ReshardError,
        tries: u32,
    },
}

/// A cutover attempt in progress.
#[derive(Debug, Clone)]
pub struct CutoverMachine {
    job: JobId,
    driver: u64,
    /// True if the new tables were serving when the attempt began.
    is_rollback: bool,
    /// False for a shard removal, which renames no tables.
    has_shadow_tables: bool,
    method: ReshardMethod,
    /// The step that ends buffering if the attempt is aborted.
    release_step: ReshardStep,
    state: State,
}

impl CutoverMachine {
    /// Starts an attempt for a job whose shadow tables are complete.
    pub fn begin(id: JobId, job: &Reshard) -> (CutoverMachine, Task) {
        let step = ReshardStep::StartBuffering;
        let epoch = None;
        let task = Task::Propose { step, epoch };
        (Self::of(id, job, State::Buffering), task)
    }

    /// Aborts the attempt that left the job's statements buffered.
    pub fn recover(id: JobId, job: &Reshard) -> (CutoverMachine, Task) {
        let why = ReshardError::new("a cutover attempt was interrupted");
        let mut machine = Self::of(id, job, State::Buffering);
        let task = machine.abort(why);
        (machine, task)
    }

    fn of(id: JobId, job: &Reshard, state: State) -> CutoverMachine {
        CutoverMachine {
            job: id,
            driver: job.driver,
            is_rollback: job.phase.is_cut_over(),
            has_shadow_tables: job.spec.leaves.is_empty(),
            method: job.spec.method,
            release_step: ReshardStep::StopBuffering,
            state,
        }
    }

    /// Returns the next task, given the previous task's reply, the latest local catalog and the time in
    /// milliseconds since the Unix epoch.
    pub fn next(&mut self, reply: Reply, catalog: &Catalog, now_ms: u64) -> Task {
        use Reply::{Done, Failed, Stale, Unknown};
        let job = catalog
            .reshards
            .get(&self.job)
            .filter(|j| j.driver == self.driver);
        let Some(job) = job else {
            return interrupted(ReshardError::new("another proxy has taken over the job"));
        };
        let has_committed = job.phase.is_cut_over() != self.is_rollback;
        match (self.state.clone(), reply) {
            (State::Committing { .. } | State::Resolving, _) if has_committed => {
                Task::End(CutoverVerdict::Committed)
            }
            (State::Buffering, Done) => self.run(Stage::Drain(catalog.epoch)),
            (State::Running(stage), Done) => match self.stage_after(stage) {
                Some(next) => self.run(next),
                None => self.commit(job, catalog.epoch, now_ms, 0),
            },
            (State::Running(_) | State::Committing { .. }, Failed(why)) => self.abort(why),
            (State::Committing { tries }, Stale) if tries < TRIES_MAX => {
                self.commit(job, catalog.epoch, now_ms, tries)
            }
            (State::Committing { .. }, _) | (State::Resolving, Unknown(_)) => self.resolve(),
            (State::Resolving, Done) => self.abort(ReshardError::new(
                "the metadata service did not commit the cutover",
            )),
            (State::Aborting(why), Done) => self.release(job, catalog.epoch, why, 0),
            (State::Releasing { why, .. }, Done) => Task::End(CutoverVerdict::Aborted(why)),
            (State::Releasing { why, tries }, Stale) if tries < TRIES_MAX => {
                self.release(job, catalog.epoch, why, tries)
            }
            (_, Failed(why) | Unknown(why)) => interrupted(why),
            (_, Stale) => interrupted(ReshardError::new("too many concurrent catalog changes")),
        }
    }

    fn stage_after(&self, stage: Stage) -> Option<Stage> {
        use ReshardMethod::{RowMove, TableSwap};
        match (stage, self.method) {
            (Stage::Drain(_), _) => self.has_shadow_tables.then_some(Stage::Fence),
            (Stage::Fence, TableSwap) => Some(Stage::RenameAway),
            (Stage::Fence, RowMove) => Some(Stage::Settle),
            (Stage::RenameAway | Stage::Settle, _) => Some(Stage::CatchUp),
            (Stage::CatchUp, TableSwap) => Some(Stage::RenameIn),
            (Stage::CatchUp, RowMove) => Some(Stage::MoveRows),
            (Stage::MoveRows, _) => Some(Stage::CommitRows),
            (Stage::RenameIn | Stage::CommitRows, _) => None,
        }
    }

    /// True if the serving tables are unchanged until the end of this stage.
    fn precedes_changes(&self, stage: Stage) -> bool {
        match stage {
            Stage::Drain(_) | Stage::Fence | Stage::Settle | Stage::MoveRows => true,
            Stage::CatchUp => self.method == ReshardMethod::RowMove,
            Stage::RenameAway | Stage::RenameIn | Stage::CommitRows => false,
        }
    }

    fn run(&mut self, stage: Stage) -> Task {
        debug_assert!(
            matches!(self.state, State::Buffering | State::Running(_)),
            "no stage runs after a commit or an abort has begun"
        );
        debug_assert!(
            self.has_shadow_tables || self.precedes_changes(stage),
            "a shard removal changes no tables"
        );
        self.state = State::Running(stage);
        Task::Run(stage)
    }

    fn commit(&mut self, job: &Reshard, epoch: u64, at_ms: u64, tries: u32) -> Task {
        debug_assert!(
            match self.state {
                State::Running(stage) => self.stage_after(stage).is_none(),
                State::Committing { .. } => true,
                _ => false,
            },
            "the commit follows the last stage"
        );
        // The commit is bound to the epoch, so no cutover follows an acknowledged pause.
        if job.spec.limits.paused {
            return self.abort(ReshardError::new(
                "the job was paused before the cutover was committed",
            ));
        }
        self.state = State::Committing { tries: tries + 1 };
        let step = ReshardStep::Cutover { at_ms };
        let epoch = Some(epoch);
        Task::Propose { step, epoch }
    }

    /// Proposes a no-op that advances the epoch, so that a commit still in flight becomes stale.
    fn resolve(&mut self) -> Task {
        debug_assert!(
            matches!(self.state, State::Committing { .. } | State::Resolving),
            "only a proposed commit can be in doubt"
        );
        self.state = State::Resolving;
        let by = self.driver;
        let instead_of = self.driver;
        let step = ReshardStep::TakeOver { by, instead_of };
        let epoch = None;
        Task::Propose { step, epoch }
    }

    fn abort(&mut self, why: ReshardError) -> Task {
        let has_changed_tables =
            !matches!(self.state, State::Running(stage) if self.precedes_changes(stage));
        self.state = State::Aborting(why);
        let needs_revert = has_changed_tables && self.has_shadow_tables;
        if needs_revert && self.method == ReshardMethod::RowMove {
            self.release_step = ReshardStep::StopBufferingAfterRevert;
        }
        Task::Abort { needs_revert }
    }

    fn release(&mut self, job: &Reshard, epoch: u64, why: ReshardError, tries: u32) -> Task {
        debug_assert!(
            matches!(self.state, State::Aborting(_) | State::Releasing { .. }),
            "statements stay buffered until the attempt is reverted"
        );
        if !job.phase.is_buffering() {
            return Task::End(CutoverVerdict::Aborted(why));
        }
        let tries = tries + 1;
        self.state = State::Releasing { why, tries };
        let step = self.release_step.clone();
        let epoch = Some(epoch);
        Task::Propose { step, epoch }
    }
}

fn interrupted(why: ReshardError) -> Task {
    Task::End(CutoverVerdict::Interrupted(why))
}
