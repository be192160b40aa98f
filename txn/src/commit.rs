//! COMMIT over several shards, as a state machine: it says what is sent, and is given the answers.

use catalog::ShardId;

/// A branch when COMMIT comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Branch {
    /// Where it is.
    pub shard: ShardId,
    /// It may have changed rows. One that has not need not be prepared.
    pub wrote: bool,
}

/// What is sent next; the answers of all go to [`Commit::next`] together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitStep {
    /// All commit, without a decision: at most one of them has changed anything.
    CommitAlone(Vec<ShardId>),
    /// These prepare, all at once.
    Prepare(Vec<ShardId>),
    /// Home commits, and the decision with it.
    Decide,
    /// Home's answer did not come: the decision is looked up, or made, over another connection.
    Ask,
    /// These commit what they have prepared, or have not changed; all at once.
    Commit(Vec<ShardId>),
    /// These roll back, all at once.
    RollBack(Vec<ShardId>),
    /// It is over.
    Done(CommitVerdict),
}

/// What a branch answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchAnswer {
    /// Done.
    Done,
    /// The server refused, and nothing of the branch is committed by that.
    Refused(String),
    /// No answer came, or one that says nothing for sure.
    Lost(String),
    /// To [`CommitStep::Ask`]: home has committed.
    Committed,
    /// To [`CommitStep::Ask`]: home has not, and cannot any more.
    Aborted,
}

/// What became of the transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitVerdict {
    /// It is committed. Branches named here have not said so yet: recovery commits them.
    Committed {
        /// Their shards.
        late: Vec<ShardId>,
    },
    /// Nothing of it stays; why.
    RolledBack(String),
    /// Home did not say; recovery ends it either way, on all shards alike.
    InDoubt(String),
    /// The only shard that was changed did not say: it is there or not, and nothing of it is elsewhere.
    Unknown {
        /// The shard.
        shard: ShardId,
        /// What happened.
        why: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// Which has changed something.
    Alone(Option<ShardId>),
    Preparing,
    Deciding,
    Asking(String),
    Committing,
    RollingBack(String),
}

/// A COMMIT that is on its way.
#[derive(Debug, Clone)]
pub struct Commit {
    home: ShardId,
    /// Branches beside home.
    others: Vec<Branch>,
    state: State,
}

impl Commit {
    /// Begins; what is sent first.
    pub fn begin(home: Branch, others: Vec<Branch>) -> (Self, CommitStep) {
        let changed = others.iter().filter(|b| b.wrote).map(|b| b.shard);
        let changed: Vec<ShardId> = changed.collect();
        let (state, step) = match (&changed[..], home.wrote) {
            (&[], wrote) => (State::Alone(wrote.then_some(home.shard)), None),
            (&[alone], false) => (State::Alone(Some(alone)), None),
            _ => (State::Preparing, Some(CommitStep::Prepare(changed))),
        };
        let all = || others.iter().chain([&home]).map(|b| b.shard).collect();
        let step = step.unwrap_or_else(|| CommitStep::CommitAlone(all()));
        let commit = Self {
            home: home.shard,
            others,
            state,
        };
        (commit, step)
    }

    /// Takes the answers to the last step.
    pub fn next(&mut self, answers: &[(ShardId, BranchAnswer)]) -> CommitStep {
        let failed = answers.iter().find_map(|(_, answer)| match answer {
            BranchAnswer::Refused(why) | BranchAnswer::Lost(why) => Some(why.clone()),
            _ => None,
        });
        match (self.state.clone(), failed) {
            (State::Alone(changed), _) => CommitStep::Done(alone(changed, answers)),
            (State::Preparing, None) => {
                self.state = State::Deciding;
                CommitStep::Decide
            }
            // Whatever was prepared by now, home has no decision and is rolled back.
            (State::Preparing, Some(why)) => self.roll_back(why, true),
            (State::Deciding, None) => self.commit(),
            (State::Deciding, Some(why)) => {
                let refused =
                    |(_, a): &(ShardId, BranchAnswer)| matches!(a, BranchAnswer::Refused(_));
                if answers.iter().all(refused) {
                    return self.roll_back(why, true);
                }
                self.state = State::Asking(why);
                CommitStep::Ask
            }
            (State::Asking(why), _) => match answers.first().map(|(_, answer)| answer) {
                Some(BranchAnswer::Committed) => self.commit(),
                Some(BranchAnswer::Aborted) => self.roll_back(why, false),
                _ => CommitStep::Done(CommitVerdict::InDoubt(why)),
            },
            (State::Committing, _) => {
                let late = answers.iter().filter(|(_, a)| *a != BranchAnswer::Done);
                let late = late.map(|(shard, _)| *shard).collect();
                CommitStep::Done(CommitVerdict::Committed { late })
            }
            (State::RollingBack(why), _) => CommitStep::Done(CommitVerdict::RolledBack(why)),
        }
    }

    fn commit(&mut self) -> CommitStep {
        self.state = State::Committing;
        match self.others.is_empty() {
            true => CommitStep::Done(CommitVerdict::Committed { late: Vec::new() }),
            false => CommitStep::Commit(self.others.iter().map(|b| b.shard).collect()),
        }
    }

    fn roll_back(&mut self, why: String, home_too: bool) -> CommitStep {
        self.state = State::RollingBack(why);
        let mut all: Vec<ShardId> = self.others.iter().map(|b| b.shard).collect();
        if home_too {
            all.push(self.home);
        }
        CommitStep::RollBack(all)
    }
}

/// What became of a transaction that changed one shard at most: what that one says.
fn alone(changed: Option<ShardId>, answers: &[(ShardId, BranchAnswer)]) -> CommitVerdict {
    let said = answers.iter().find(|(shard, _)| Some(*shard) == changed);
    match said {
        Some((_, BranchAnswer::Refused(why))) => CommitVerdict::RolledBack(why.clone()),
        Some((shard, BranchAnswer::Lost(why))) => CommitVerdict::Unknown {
            shard: *shard,
            why: why.clone(),
        },
        _ => CommitVerdict::Committed { late: Vec::new() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BranchAnswer::*;

    const HOME: ShardId = ShardId(1);
    const READ: ShardId = ShardId(2);
    const WROTE: ShardId = ShardId(3);

    fn begin() -> (Commit, CommitStep) {
        Commit::begin(of(HOME, true), vec![of(READ, false), of(WROTE, true)])
    }

    fn of(shard: ShardId, wrote: bool) -> Branch {
        Branch { shard, wrote }
    }

    fn lost() -> BranchAnswer {
        Lost("gone".to_string())
    }

    #[test]
    fn home_decides_after_the_others_are_prepared() {
        let (mut commit, step) = begin();
        assert_eq!(step, CommitStep::Prepare(vec![WROTE]));
        assert_eq!(commit.next(&[(WROTE, Done)]), CommitStep::Decide);
        assert_eq!(
            commit.next(&[(HOME, Done)]),
            CommitStep::Commit(vec![READ, WROTE])
        );
        let done = commit.next(&[(READ, Done), (WROTE, lost())]);
        let late = vec![WROTE];
        assert_eq!(done, CommitStep::Done(CommitVerdict::Committed { late }));
    }

    #[test]
    fn nothing_stays_if_one_cannot_prepare() {
        let (mut commit, _) = begin();
        let all = vec![READ, WROTE, HOME];
        assert_eq!(commit.next(&[(WROTE, lost())]), CommitStep::RollBack(all));
        assert!(!matches!(commit.state, State::Deciding | State::Asking(_)));
        let done = commit.next(&[(READ, Done), (WROTE, lost()), (HOME, Done)]);
        assert_eq!(
            done,
            CommitStep::Done(CommitVerdict::RolledBack("gone".to_string()))
        );
    }

    #[test]
    fn who_does_not_know_asks_home() {
        for (answer, expected) in [
            (Committed, CommitStep::Commit(vec![READ, WROTE])),
            (Aborted, CommitStep::RollBack(vec![READ, WROTE])),
            (
                lost(),
                CommitStep::Done(CommitVerdict::InDoubt("gone".to_string())),
            ),
        ] {
            let (mut commit, _) = begin();
            commit.next(&[(WROTE, Done)]);
            assert_eq!(commit.next(&[(HOME, lost())]), CommitStep::Ask);
            assert_eq!(commit.next(&[(HOME, answer)]), expected);
        }
    }

    #[test]
    fn one_that_changed_alone_needs_no_decision() {
        let why = || "gone".to_string();
        for (home, other) in [(true, false), (false, true), (false, false)] {
            let (commit, step) = Commit::begin(of(HOME, home), vec![of(WROTE, other)]);
            assert_eq!(step, CommitStep::CommitAlone(vec![WROTE, HOME]));
            let lost = commit.clone().next(&[(WROTE, lost()), (HOME, Done)]);
            let shard = WROTE;
            let expected = match other {
                true => CommitVerdict::Unknown { shard, why: why() },
                false => CommitVerdict::Committed { late: vec![] },
            };
            assert_eq!(lost, CommitStep::Done(expected));
            let refused = commit
                .clone()
                .next(&[(WROTE, Done), (HOME, Refused(why()))]);
            let expected = match home {
                true => CommitVerdict::RolledBack(why()),
                false => CommitVerdict::Committed { late: vec![] },
            };
            assert_eq!(refused, CommitStep::Done(expected));
        }
    }

    #[test]
    fn a_refusal_by_home_needs_no_question() {
        let (mut commit, _) = begin();
        commit.next(&[(WROTE, Done)]);
        let step = commit.next(&[(HOME, Refused("full".to_string()))]);
        assert_eq!(step, CommitStep::RollBack(vec![READ, WROTE, HOME]));
    }
}
