//! Two-phase commit as a pure state machine: it returns the next request and consumes the responses.
//! Participants that commit provisionally are compensated if the coordinator does not commit.

use catalog::ShardId;

/// The state of a transaction branch at COMMIT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Branch {
    /// The branch's shard.
    pub shard: ShardId,
    /// What the transaction has done there.
    pub work: BranchWork,
    /// How the branch is prepared, if it is a participant that has written.
    pub preparation: Preparation,
}

/// How a participant awaits the coordinator's decision. One transaction may use both ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preparation {
    /// XA PREPARE: the changes stay invisible until the branch is committed.
    Xa,
    /// A provisional commit: the changes are visible, and only compensation removes them.
    Provisional,
}

/// What a branch has done, which decides its part in the commit protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BranchWork {
    /// Only reads without locks. Losing the branch does not affect the transaction.
    Read,
    /// No changes, but locks on which the other branches' changes may depend. The branch is confirmed before
    /// the commit point, and ends after it.
    Locked,
    /// Statements that may have changed rows.
    Wrote,
}

/// The next request of the commit protocol. Pass all of its responses to [`Commit::next`] together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitStep {
    /// Commit these branches in one phase, without a decision record: at most one of them has written.
    CommitOnePhase(Vec<ShardId>),
    /// Prepare these participants in parallel, each by its [`Preparation`].
    Prepare(Vec<ShardId>),
    /// Ask these branches, in parallel, whether they are still open on their shards' primaries.
    Confirm(Vec<ShardId>),
    /// Commit the coordinator's branch together with the decision record.
    Decide,
    /// The coordinator's response was lost. Read the decision, or record an abort, over another connection.
    QueryDecision,
    /// Commit these prepared or read-only branches in parallel.
    Commit(Vec<ShardId>),
    /// Roll back these branches in parallel.
    RollBack(Vec<ShardId>),
    /// Undo the provisional commits on these shards, over other connections. Finding none is a success.
    Compensate(Vec<ShardId>),
    /// The protocol has finished.
    Done(CommitVerdict),
}

/// A branch's response to a [`CommitStep`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchResponse {
    /// The request succeeded.
    Done,
    /// The server returned an error; the request committed nothing.
    Refused(String),
    /// The response was lost or is inconclusive.
    Lost(String),
    /// For [`CommitStep::QueryDecision`]: the coordinator has committed.
    Committed,
    /// For [`CommitStep::QueryDecision`]: the coordinator has not committed and no longer can.
    Aborted,
}

/// The outcome of a distributed COMMIT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitVerdict {
    /// The transaction is committed.
    Committed {
        /// Shards that have not confirmed the commit yet. Recovery commits their branches.
        late: Vec<ShardId>,
    },
    /// The transaction is rolled back, for this reason, and none of its changes is visible. A provisional
    /// commit whose request is still in flight may yet arrive; recovery undoes it.
    RolledBack(String),
    /// The transaction is aborted, but provisional commits may be visible until recovery has undone them.
    CompensationPending {
        /// Why the transaction was aborted.
        cause: String,
        /// Why the compensation failed.
        why: String,
    },
    /// The coordinator's decision is unknown. Recovery will commit or roll back all branches alike.
    InDoubt(String),
    /// The only shard that was written did not respond, so it may or may not have committed. No other shard
    /// has changes.
    Unknown {
        /// The shard that did not respond.
        shard: ShardId,
        /// The error message.
        why: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Preparing,
    Confirming,
    OnePhase,
    /// The branches that only hold locks are ending, after a one-phase commit with this outcome.
    Releasing(CommitVerdict),
    Deciding,
    QueryingDecision(String),
    Committing,
    RollingBack(String),
    Compensating(String),
}

/// The state machine of one distributed COMMIT.
#[derive(Debug, Clone)]
pub struct Commit {
    coordinator: Branch,
    /// All branches except the coordinator's.
    participants: Vec<Branch>,
    /// The participants that were asked to commit provisionally and have not refused.
    provisional: Vec<ShardId>,
    state: State,
}

impl Commit {
    /// Starts a commit and returns the state machine with its first step.
    pub fn begin(coordinator: Branch, participants: Vec<Branch>) -> (Self, CommitStep) {
        debug_assert!(
            participants
                .iter()
                .all(|branch| branch.shard != coordinator.shard),
            "the coordinator is not a participant"
        );
        let mut commit = Self {
            coordinator,
            participants,
            provisional: Vec::new(),
            state: State::Preparing,
        };
        let step = if commit.is_two_phase() {
            commit.prepare()
        } else {
            commit.confirm()
        };
        (commit, step)
    }

    /// Returns true if several branches have written, so that the commit needs a decision record.
    fn is_two_phase(&self) -> bool {
        self.writers().nth(1).is_some()
    }

    /// Returns true if a participant has, or may have, committed provisionally.
    pub fn has_provisional(&self) -> bool {
        !self.provisional.is_empty()
    }

    /// Returns the participants that have, or may have, committed provisionally.
    pub fn provisional(&self) -> &[ShardId] {
        &self.provisional
    }

    /// Returns true if the current step needs a permit of the [commit gate](crate::commit_gate), which is
    /// then held until the verdict: a consistent snapshot must not see the changes of only some shards.
    pub fn needs_gate(&self) -> bool {
        match self.state {
            State::Preparing => self.has_provisional(),
            // The wait for a snapshot must not fall between the confirmation and the decision.
            State::Confirming | State::Deciding => self.is_two_phase(),
            _ => false,
        }
    }

    /// Returns true if the current step prepares or commits, and rows stay locked until a later step.
    pub fn keeps_locks(&self) -> bool {
        match self.state {
            State::Preparing | State::Deciding => true,
            State::OnePhase => !self.lock_holders().is_empty(),
            _ => false,
        }
    }

    /// Consumes the responses to the previous step and returns the next step.
    pub fn next(&mut self, responses: &[(ShardId, BranchResponse)]) -> CommitStep {
        let failed = responses.iter().find_map(|(_, response)| match response {
            BranchResponse::Refused(why) | BranchResponse::Lost(why) => Some(why.clone()),
            _ => None,
        });
        match (self.state.clone(), failed) {
            (State::Preparing, None) => self.confirm(),
            (State::Confirming, None) => self.reach_commit_point(),
            // Some participants may be prepared, but the coordinator has no decision and rolls back.
            (State::Preparing, Some(why)) => {
                for (shard, response) in responses {
                    if matches!(response, BranchResponse::Refused(_)) {
                        self.provisional.retain(|other| other != shard);
                    }
                }
                self.roll_back(why, Some(self.coordinator.shard))
            }
            (State::Confirming, Some(why)) => self.roll_back(why, Some(self.coordinator.shard)),
            (State::OnePhase, _) => {
                let writer = self.writers().next();
                self.release(one_phase_verdict(writer, responses))
            }
            (State::Releasing(verdict), _) => CommitStep::Done(verdict),
            (State::Deciding, None) => self.commit(),
            (State::Deciding, Some(why)) => {
                let refused =
                    |(_, a): &(ShardId, BranchResponse)| matches!(a, BranchResponse::Refused(_));
                if responses.iter().all(refused) {
                    return self.roll_back(why, Some(self.coordinator.shard));
                }
                self.state = State::QueryingDecision(why);
                CommitStep::QueryDecision
            }
            (State::QueryingDecision(why), _) => {
                match responses.first().map(|(_, response)| response) {
                    Some(BranchResponse::Committed) => self.commit(),
                    Some(BranchResponse::Aborted) => self.roll_back(why, None),
                    _ => CommitStep::Done(CommitVerdict::InDoubt(why)),
                }
            }
            (State::Committing, _) => {
                let late = responses.iter().filter(|(_, a)| *a != BranchResponse::Done);
                let late = late.map(|(shard, _)| *shard).collect();
                CommitStep::Done(CommitVerdict::Committed { late })
            }
            (State::RollingBack(cause), _) => self.compensate(cause),
            (State::Compensating(cause), None) => {
                CommitStep::Done(CommitVerdict::RolledBack(cause))
            }
            (State::Compensating(cause), Some(why)) => {
                CommitStep::Done(CommitVerdict::CompensationPending { cause, why })
            }
        }
    }

    fn branches(&self) -> impl Iterator<Item = &Branch> {
        self.participants.iter().chain([&self.coordinator])
    }

    fn writers(&self) -> impl Iterator<Item = ShardId> {
        let writers = self.branches().filter(|b| b.work == BranchWork::Wrote);
        writers.map(|b| b.shard)
    }

    fn participants_that(&self, work: BranchWork) -> Vec<ShardId> {
        let found = self.participants.iter().filter(|b| b.work == work);
        found.map(|b| b.shard).collect()
    }

    /// Returns the branches that only hold locks, except a coordinator that its decision record confirms.
    fn lock_holders(&self) -> Vec<ShardId> {
        let mut holders = self.participants_that(BranchWork::Locked);
        if self.coordinator.work == BranchWork::Locked && !self.is_two_phase() {
            holders.push(self.coordinator.shard);
        }
        holders
    }

    /// Returns the participants that still have a transaction to commit or roll back.
    fn unfinished_participants(&self) -> Vec<ShardId> {
        let shards = self.participants.iter().map(|b| b.shard);
        shards.filter(|s| !self.provisional.contains(s)).collect()
    }

    fn prepare(&mut self) -> CommitStep {
        for branch in &self.participants {
            if branch.work == BranchWork::Wrote && branch.preparation == Preparation::Provisional {
                self.provisional.push(branch.shard);
            }
        }
        CommitStep::Prepare(self.participants_that(BranchWork::Wrote))
    }

    /// Confirms the locks. This is the last step before the commit point: a later loss goes unnoticed.
    fn confirm(&mut self) -> CommitStep {
        let holders = self.lock_holders();
        if holders.is_empty() {
            return self.reach_commit_point();
        }
        self.state = State::Confirming;
        CommitStep::Confirm(holders)
    }

    fn reach_commit_point(&mut self) -> CommitStep {
        debug_assert!(
            self.state == State::Confirming || self.lock_holders().is_empty(),
            "locks are confirmed before the commit point"
        );
        debug_assert!(
            self.is_two_phase() || !self.has_provisional(),
            "a provisional commit needs a decision record"
        );
        if self.is_two_phase() {
            self.state = State::Deciding;
            return CommitStep::Decide;
        }
        self.state = State::OnePhase;
        let others = self.branches().filter(|b| b.work != BranchWork::Locked);
        CommitStep::CommitOnePhase(others.map(|b| b.shard).collect())
    }

    /// Releases the locks last, so that their next holder sees the changes of a one-phase commit.
    fn release(&mut self, verdict: CommitVerdict) -> CommitStep {
        debug_assert!(
            !self.is_two_phase(),
            "a one-phase commit has at most one writer"
        );
        let holders = self.lock_holders();
        if holders.is_empty() {
            return CommitStep::Done(verdict);
        }
        self.state = State::Releasing(verdict);
        CommitStep::Commit(holders)
    }

    fn commit(&mut self) -> CommitStep {
        debug_assert!(
            matches!(self.state, State::Deciding | State::QueryingDecision(_)),
            "participants commit only after the decision"
        );
        self.state = State::Committing;
        let unfinished = self.unfinished_participants();
        if unfinished.is_empty() {
            CommitStep::Done(CommitVerdict::Committed { late: Vec::new() })
        } else {
            CommitStep::Commit(unfinished)
        }
    }

    fn roll_back(&mut self, why: String, open_coordinator: Option<ShardId>) -> CommitStep {
        debug_assert!(
            !matches!(
                self.state,
                State::OnePhase | State::Releasing(_) | State::Committing
            ),
            "nothing is rolled back after the commit point"
        );
        self.state = State::RollingBack(why);
        let mut all = self.unfinished_participants();
        all.extend(open_coordinator);
        CommitStep::RollBack(all)
    }

    /// Compensates after the rollback, so that the other branches hold no locks while the undo waits.
    fn compensate(&mut self, cause: String) -> CommitStep {
        debug_assert!(
            matches!(self.state, State::RollingBack(_)),
            "only an aborted transaction is compensated"
        );
        if !self.has_provisional() {
            return CommitStep::Done(CommitVerdict::RolledBack(cause));
        }
        self.state = State::Compensating(cause);
        CommitStep::Compensate(self.provisional.clone())
    }
}

/// Returns the outcome of a one-phase commit, which is that of the only shard that has written.
fn one_phase_verdict(
    changed: Option<ShardId>,
    responses: &[(ShardId, BranchResponse)],
) -> CommitVerdict {
    let response = responses.iter().find(|(shard, _)| Some(*shard) == changed);
    match response {
        Some((_, BranchResponse::Refused(why))) => CommitVerdict::RolledBack(why.clone()),
        Some((shard, BranchResponse::Lost(why))) => CommitVerdict::Unknown {
            shard: *shard,
            why: why.clone(),
        },
        _ => CommitVerdict::Committed { late: Vec::new() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BranchResponse::*;

    const COORDINATOR: ShardId = ShardId(1);
    const READ: ShardId = ShardId(2);
    const WROTE: ShardId = ShardId(3);

    fn begin() -> (Commit, CommitStep) {
        Commit::begin(
            of(COORDINATOR, BranchWork::Wrote),
            vec![of(READ, BranchWork::Read), of(WROTE, BranchWork::Wrote)],
        )
    }

    fn of(shard: ShardId, work: BranchWork) -> Branch {
        Branch {
            shard,
            work,
            preparation: Preparation::Xa,
        }
    }

    fn lost() -> BranchResponse {
        Lost("gone".to_string())
    }

    #[test]
    fn coordinator_decides_after_participants_are_prepared() {
        let (mut commit, step) = begin();
        assert_eq!(step, CommitStep::Prepare(vec![WROTE]));
        assert_eq!(commit.next(&[(WROTE, Done)]), CommitStep::Decide);
        assert_eq!(
            commit.next(&[(COORDINATOR, Done)]),
            CommitStep::Commit(vec![READ, WROTE])
        );
        let done = commit.next(&[(READ, Done), (WROTE, lost())]);
        let late = vec![WROTE];
        assert_eq!(done, CommitStep::Done(CommitVerdict::Committed { late }));
    }

    #[test]
    fn locks_are_kept_until_the_decision() {
        let (mut commit, _) = begin();
        assert!(commit.keeps_locks());
        commit.next(&[(WROTE, Done)]);
        assert!(commit.keeps_locks());
        commit.next(&[(COORDINATOR, Done)]);
        assert!(!commit.keeps_locks());
    }

    #[test]
    fn failed_prepare_rolls_back_all_branches() {
        let (mut commit, _) = begin();
        let all = vec![READ, WROTE, COORDINATOR];
        assert_eq!(commit.next(&[(WROTE, lost())]), CommitStep::RollBack(all));
        assert!(!matches!(
            commit.state,
            State::Deciding | State::QueryingDecision(_)
        ));
        let done = commit.next(&[(READ, Done), (WROTE, lost()), (COORDINATOR, Done)]);
        assert_eq!(
            done,
            CommitStep::Done(CommitVerdict::RolledBack("gone".to_string()))
        );
    }

    #[test]
    fn provisional_commit_is_compensated_unless_it_was_refused() {
        let participant = Branch {
            preparation: Preparation::Provisional,
            ..of(WROTE, BranchWork::Wrote)
        };
        let (mut commit, _) = Commit::begin(of(COORDINATOR, BranchWork::Wrote), vec![participant]);
        let refused = commit.clone().next(&[(WROTE, Refused("full".to_string()))]);
        assert_eq!(refused, CommitStep::RollBack(vec![WROTE, COORDINATOR]));
        assert_eq!(
            commit.next(&[(WROTE, lost())]),
            CommitStep::RollBack(vec![COORDINATOR])
        );
        assert_eq!(
            commit.next(&[(COORDINATOR, Done)]),
            CommitStep::Compensate(vec![WROTE])
        );
    }

    #[test]
    fn lost_response_queries_the_decision() {
        for (response, expected) in [
            (Committed, CommitStep::Commit(vec![READ, WROTE])),
            (Aborted, CommitStep::RollBack(vec![READ, WROTE])),
            (
                lost(),
                CommitStep::Done(CommitVerdict::InDoubt("gone".to_string())),
            ),
        ] {
            let (mut commit, _) = begin();
            commit.next(&[(WROTE, Done)]);
            assert_eq!(
                commit.next(&[(COORDINATOR, lost())]),
                CommitStep::QueryDecision
            );
            assert_eq!(commit.next(&[(COORDINATOR, response)]), expected);
        }
    }

    #[test]
    fn single_writer_commits_in_one_phase() {
        let why = || "gone".to_string();
        for (coordinator, other) in [
            (BranchWork::Wrote, BranchWork::Read),
            (BranchWork::Read, BranchWork::Wrote),
            (BranchWork::Read, BranchWork::Read),
        ] {
            let (commit, step) =
                Commit::begin(of(COORDINATOR, coordinator), vec![of(WROTE, other)]);
            assert_eq!(step, CommitStep::CommitOnePhase(vec![WROTE, COORDINATOR]));
            let lost = commit.clone().next(&[(WROTE, lost()), (COORDINATOR, Done)]);
            let shard = WROTE;
            let expected = if other == BranchWork::Wrote {
                CommitVerdict::Unknown { shard, why: why() }
            } else {
                CommitVerdict::Committed { late: vec![] }
            };
            assert_eq!(lost, CommitStep::Done(expected));
            let refused = commit
                .clone()
                .next(&[(WROTE, Done), (COORDINATOR, Refused(why()))]);
            let expected = if coordinator == BranchWork::Wrote {
                CommitVerdict::RolledBack(why())
            } else {
                CommitVerdict::Committed { late: vec![] }
            };
            assert_eq!(refused, CommitStep::Done(expected));
        }
    }

    #[test]
    fn coordinator_error_rolls_back_without_a_query() {
        let (mut commit, _) = begin();
        commit.next(&[(WROTE, Done)]);
        let step = commit.next(&[(COORDINATOR, Refused("full".to_string()))]);
        assert_eq!(step, CommitStep::RollBack(vec![READ, WROTE, COORDINATOR]));
    }
}
