//! One attempt to switch: the tables are held, their copies change names, and the catalog says so. Whatever
//! goes wrong before that last step is undone, and nothing after it.
//!
//! A proposal to which no answer came may still arrive, at any time. So those that end a hold are bound to
//! an epoch: a late one must not end the hold of a later attempt, whose copies have each other's names.

use crate::Trouble;
use catalog::{Catalog, JobId, Rejected, Reshard, ReshardStep};
use meta_client::MetaError;

/// How often a step is proposed while changes of other things come first.
const TRIES_MAX: u32 = 100;

/// What is done while statements wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Every proxy works by this epoch or a later one, and no statement or transaction uses the tables.
    Drain(u64),
    /// Proxies that are registered no more can do nothing on the shards.
    Fence,
    /// The serving copies give up the tables' names.
    RenameAway,
    /// The next copies get the last changes.
    CatchUp,
    /// The next copies take the names.
    RenameIn,
}

/// What the driver is to do; all but the last have a [`Reply`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Ask the metadata service; the reply is given once the catalog at hand shows what the service has said.
    Propose {
        /// For what.
        step: ReshardStep,
        /// The only epoch at which it may happen.
        epoch: Option<u64>,
    },
    /// Do this, for no longer than statements may wait.
    Run(Stage),
    /// End all work of the attempt on the shards.
    LetGo {
        /// Copies may have other names, and must [get theirs back](super::put_back()).
        put_back: bool,
    },
    /// The attempt is over.
    End(SwitchVerdict),
}

/// What became of a [`Task`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// It is done.
    Done,
    /// The catalog is at another epoch. That can be the work of this very proposal, if it was sent twice.
    Stale,
    /// A proposal was refused; of other work, a part may be done.
    Failed(Trouble),
    /// A proposal may have happened, or happen yet.
    Unknown(Trouble),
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

/// How an attempt has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchVerdict {
    /// The other copies serve.
    Switched,
    /// All is as before, and statements go on.
    GivenUp(Trouble),
    /// The tables may be held still: the job goes on by what the catalog says.
    Interrupted(Trouble),
}

#[derive(Debug, Clone)]
enum State {
    Holding,
    Running(Stage),
    Switching {
        tries: u32,
    },
    /// Whether the last step has happened is not known, and nothing may be done before it is.
    Asking,
    LettingGo(Trouble),
    Releasing {
        why: Trouble,
        tries: u32,
    },
}

/// An attempt on its way.
#[derive(Debug, Clone)]
pub struct Switch {
    job: JobId,
    driver: u64,
    /// The new copies served when it began.
    goes_back: bool,
    /// No copy changes its name for a shard that leaves.
    has_copies: bool,
    state: State,
}

impl Switch {
    /// Begins one for a job whose next copies are complete.
    pub fn begin(id: JobId, job: &Reshard) -> (Switch, Task) {
        let (step, epoch) = (ReshardStep::Hold, None);
        let task = Task::Propose { step, epoch };
        (Self::of(id, job, State::Holding), task)
    }

    /// Gives up the one that has left the tables of a job held.
    pub fn recover(id: JobId, job: &Reshard) -> (Switch, Task) {
        let why = Trouble::new("an attempt to switch was interrupted");
        let task = Task::LetGo { put_back: true };
        (Self::of(id, job, State::LettingGo(why)), task)
    }

    fn of(id: JobId, job: &Reshard, state: State) -> Switch {
        Switch {
            job: id,
            driver: job.driver,
            goes_back: job.phase.is_switched(),
            has_copies: job.asked.leaves.is_empty(),
            state,
        }
    }

    /// The task behind the one that has this reply, by the newest catalog at hand and the time in
    /// milliseconds since 1970.
    pub fn next(&mut self, reply: Reply, catalog: &Catalog, now_ms: u64) -> Task {
        use Reply::{Done, Failed, Stale, Unknown};
        let job = catalog
            .reshards
            .get(&self.job)
            .filter(|j| j.driver == self.driver);
        let Some(job) = job else {
            return interrupted(Trouble::new("another proxy has taken the job over"));
        };
        let has_switched = job.phase.is_switched() != self.goes_back;
        let at = (&**job, catalog.epoch);
        match (self.state.clone(), reply) {
            (State::Switching { .. } | State::Asking, _) if has_switched => {
                Task::End(SwitchVerdict::Switched)
            }
            (State::Holding, Done) => self.run(Stage::Drain(catalog.epoch)),
            (State::Running(stage), Done) => match self.behind(stage) {
                Some(next) => self.run(next),
                None => self.switch(at, now_ms, 0),
            },
            (State::Running(Stage::Drain(_) | Stage::Fence), Failed(why)) => {
                self.let_go(why, false)
            }
            (State::Running(_) | State::Switching { .. }, Failed(why)) => self.let_go(why, true),
            (State::Switching { tries }, Stale) if tries < TRIES_MAX => {
                self.switch(at, now_ms, tries)
            }
            (State::Switching { .. }, _) | (State::Asking, Unknown(_)) => self.ask(),
            (State::Asking, Done) => self.let_go(
                Trouble::new("the metadata service did not take the last step"),
                true,
            ),
            (State::LettingGo(why), Done) => self.release(at, why, 0),
            (State::Releasing { why, .. }, Done) => Task::End(SwitchVerdict::GivenUp(why)),
            (State::Releasing { why, tries }, Stale) if tries < TRIES_MAX => {
                self.release(at, why, tries)
            }
            (_, Failed(why) | Unknown(why)) => interrupted(why),
            (_, Stale) => interrupted(Trouble::new("others keep changing the catalog")),
        }
    }

    fn behind(&self, stage: Stage) -> Option<Stage> {
        match stage {
            Stage::Drain(_) => self.has_copies.then_some(Stage::Fence),
            Stage::Fence => Some(Stage::RenameAway),
            Stage::RenameAway => Some(Stage::CatchUp),
            Stage::CatchUp => Some(Stage::RenameIn),
            Stage::RenameIn => None,
        }
    }

    fn run(&mut self, stage: Stage) -> Task {
        self.state = State::Running(stage);
        Task::Run(stage)
    }

    fn switch(&mut self, (job, epoch): (&Reshard, u64), at_ms: u64, tries: u32) -> Task {
        // With the epoch, no switch follows a pause that was acknowledged.
        if job.asked.limits.paused {
            return self.let_go(Trouble::new("it was paused before the last step"), true);
        }
        self.state = State::Switching { tries: tries + 1 };
        let (step, epoch) = (ReshardStep::Switch { at_ms }, Some(epoch));
        Task::Propose { step, epoch }
    }

    /// By a change that changes nothing: a last step that is still on its way finds another epoch behind it.
    fn ask(&mut self) -> Task {
        self.state = State::Asking;
        let (by, instead_of) = (self.driver, self.driver);
        let (step, epoch) = (ReshardStep::Drive { by, instead_of }, None);
        Task::Propose { step, epoch }
    }

    fn let_go(&mut self, why: Trouble, has_renamed: bool) -> Task {
        self.state = State::LettingGo(why);
        let put_back = has_renamed && self.has_copies;
        Task::LetGo { put_back }
    }

    fn release(&mut self, (job, epoch): (&Reshard, u64), why: Trouble, tries: u32) -> Task {
        if !job.phase.is_held() {
            return Task::End(SwitchVerdict::GivenUp(why));
        }
        let tries = tries + 1;
        self.state = State::Releasing { why, tries };
        let (step, epoch) = (ReshardStep::Release, Some(epoch));
        Task::Propose { step, epoch }
    }
}

fn interrupted(why: Trouble) -> Task {
    Task::End(SwitchVerdict::Interrupted(why))
}
