//! The failover state machine of one shard. No I/O.
//!
//! Its durable state is in the catalog and in the servers' term markers. From those it derives the next
//! step; the little that it remembers only saves repeating work.

mod acknowledgers;
mod action;
mod divergence;
mod primary_change;
mod rebuild;
mod repair;

pub use action::{NextStep, ServerAction};

use crate::diagnosis::{PrimaryDiagnosis, describe_failure, diagnose_primary};
use crate::failover_candidate::{failover_obstacle, members};
use crate::observation::{ReceiverState, ReplicaSet, StrandedCommits};
use catalog::InstanceId;
use catalog::replication::{LeaderStep, PrimaryChangePhase};
use shard::{GtidSet, TermMarker};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause before an action is repeated; it doubles up to the maximum.
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// The pause after an optional step was refused.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// An action on an instance.
pub type InstanceTask = (InstanceId, ServerAction);

/// Checks what holds for every step, whatever the servers report.
fn assert_invariants(shard: &catalog::Shard, step: &NextStep) {
    let phase = shard.replication.change.map(|change| change.phase);
    match step {
        NextStep::Run(tasks) => {
            for (instance, action) in tasks {
                if let ServerAction::Activate { term, .. } = action {
                    debug_assert!(
                        *instance == shard.primary().id && *term == shard.term,
                        "only the primary of the current term becomes writable"
                    );
                    debug_assert!(
                        matches!(phase, None | Some(PrimaryChangePhase::Promoting)),
                        "a primary that is being replaced does not become writable"
                    );
                }
            }
        }
        NextStep::Record(LeaderStep::BeginFailover(_), _) => {
            debug_assert!(phase.is_none(), "changes of the primary do not overlap");
        }
        NextStep::Record(
            LeaderStep::Promote {
                primary,
                acknowledgers,
            },
            _,
        ) => {
            debug_assert!(
                phase.is_some_and(|phase| phase != PrimaryChangePhase::Promoting),
                "a change starts at most one term"
            );
            debug_assert!(
                !acknowledgers.contains(primary),
                "a primary does not acknowledge its own commits"
            );
        }
        _ => {}
    }
}

/// Returns true if commits keep replicas from logging in, and the policy does not call for more waiting.
fn is_deadlocked(set: &ReplicaSet<'_>) -> bool {
    let blocks_logins = set
        .primary()
        .is_some_and(|primary| primary.stranded == StrandedCommits::BlockingLogins);
    let has_blocked_replica = set.reachable_replicas().any(|(replica, status)| {
        replica.is_active() && status.receiver() != ReceiverState::Running
    });
    blocks_logins && (has_blocked_replica || !set.policy.waits_for_replica)
}

/// Returns the tasks that get appliers past a partial XA transaction. Without a primary to fetch from, the
/// relay log cannot be discarded, but a single-threaded applier rolls that part back.
fn pass_partial_branches(set: &ReplicaSet<'_>) -> Vec<InstanceTask> {
    let stopped = members(set).into_iter().filter(|(replica, status)| {
        set.is_trusted(replica) && status.has_stopped_at_partial_branch()
    });
    Vec::from_iter(stopped.map(|(replica, _)| (replica.id, ServerAction::StartSerialApplier)))
}

/// Returns the step for a blocked failover: a replica whose applier has stopped may yet become a candidate.
fn resume_appliers(set: &ReplicaSet<'_>) -> NextStep {
    let stopped = members(set).into_iter().filter(|(replica, status)| {
        set.is_trusted(replica)
            && !status.can_apply_received()
            && status.receiver() != ReceiverState::Stopped
            && status
                .source
                .as_ref()
                .is_some_and(|source| source.applier_errno == 0)
    });
    let mut tasks =
        Vec::from_iter(stopped.map(|(replica, _)| (replica.id, ServerAction::StartApplier)));
    tasks.extend(pass_partial_branches(set));
    if tasks.is_empty() {
        NextStep::Idle
    } else {
        NextStep::Run(tasks)
    }
}

/// What the failover leader remembers about one shard. A new leader starts with the default.
#[derive(Debug, Default)]
pub struct FailoverMachine {
    term: u16,
    /// Replicas that cannot connect to the primary, because their account was dropped in this term.
    disconnected: BTreeSet<InstanceId>,
    /// The epoch and phase of the change in progress, and when this leader first saw that phase.
    phase: Option<((u64, PrimaryChangePhase), Duration)>,
    /// The actions that have succeeded or failed during that phase.
    attempts: BTreeMap<InstanceTask, bool>,
    /// For each recent action: when it was last run, and the pause before it runs again.
    retries: BTreeMap<InstanceTask, (Duration, Duration)>,
    /// For each replica that cannot resume replicating: how often its replication has been reset.
    resets: BTreeMap<InstanceId, u32>,
    /// Replicas that were rebuilt for such damage, and have not replicated since.
    rebuilt: BTreeSet<InstanceId>,
    /// Replicas that have applied no heartbeat since their last rebuild. Another one would not help.
    unproven: BTreeSet<InstanceId>,
    /// For each quarantined replica: its position when its errant transactions were saved.
    saved: BTreeMap<InstanceId, GtidSet>,
    /// Until when no optional step is tried.
    refused_until: Duration,
    /// The same for findings of divergence, which no other refusal may delay.
    divergence_refused_until: Duration,
    /// When the candidate of a switchover last applied a transaction.
    candidate_moved_at: Duration,
}

impl FailoverMachine {
    /// Returns the next step for the replica set.
    pub fn next(&mut self, set: &ReplicaSet<'_>) -> NextStep {
        let shard = set.shard;
        let now = set.now();
        if self.term != shard.term {
            *self = Self::default();
            self.term = shard.term;
        }
        let change = shard.replication.change;
        let phase = change.map(|c| (c.epoch, c.phase));
        if phase != self.phase.map(|(phase, _)| phase) {
            self.phase = phase.map(|phase| (phase, now));
            self.attempts.clear();
            self.retries.clear();
        }
        self.follow_damage(set);
        self.follow_rebuilds(set);
        if let Some(step) = self.next_divergence(set) {
            return step;
        }
        let step = match change {
            Some(change) => self.change_primary(set, change),
            None if shard.is_managed() => self.maintain(set),
            None => NextStep::Idle,
        };
        assert_invariants(shard, &step);
        self.retries.retain(|_, (at, pause)| now < *at + *pause * 4);
        match step {
            NextStep::Run(tasks) => self.without_paused(tasks, now),
            step => step,
        }
    }

    /// Records that an action was run at time `now`.
    pub fn record(&mut self, task: InstanceTask, succeeded: bool, now: Duration) {
        let pause = self.retries.get(&task).map(|(_, pause)| *pause * 2);
        let pause = pause.unwrap_or(RETRY_MIN).min(RETRY_MAX);
        self.retries.insert(task, (now, pause));
        self.attempts.insert(task, succeeded);
        match task {
            (_, ServerAction::Disconnect(replica)) => {
                self.disconnected.extend(succeeded.then_some(replica))
            }
            (replica, ServerAction::Attach { .. }) => {
                self.disconnected.remove(&replica);
                self.resets.entry(replica).and_modify(|count| *count += 1);
            }
            _ => {}
        }
    }

    /// Records that an [optional](LeaderStep::is_optional) step was refused at time `now`.
    pub fn record_refusal(&mut self, step: &LeaderStep, now: Duration) {
        if step.is_about_divergence() {
            self.divergence_refused_until = now + RETRY_MAX;
        } else {
            self.refused_until = now + REFUSAL_PAUSE;
        }
    }

    /// Returns true if the action has not been run recently, so that it deserves an audit record.
    pub fn is_first_attempt(&self, task: InstanceTask) -> bool {
        !self.retries.contains_key(&task)
    }

    fn without_paused(&self, mut tasks: Vec<InstanceTask>, now: Duration) -> NextStep {
        let is_paused = |task: &InstanceTask| {
            self.retries
                .get(task)
                .is_some_and(|(at, pause)| now < *at + *pause)
        };
        // The actions on one instance depend on each other.
        let paused: Vec<_> = tasks.iter().filter(|t| is_paused(t)).map(|t| t.0).collect();
        tasks.retain(|(instance, _)| !paused.contains(instance));
        if tasks.is_empty() {
            NextStep::Wait
        } else {
            NextStep::Run(tasks)
        }
    }

    /// The next step while no failover or switchover is in progress.
    fn maintain(&self, set: &ReplicaSet<'_>) -> NextStep {
        let shard = set.shard;
        let primary = set.shard.primary();
        let state = match diagnose_primary(set) {
            PrimaryDiagnosis::Suspect => return NextStep::Wait,
            PrimaryDiagnosis::Dead | PrimaryDiagnosis::Restarted => describe_failure(set),
            PrimaryDiagnosis::Working | PrimaryDiagnosis::Demoted => {
                return self.maintain_working(set);
            }
        };
        if failover_obstacle(set).is_some() {
            return resume_appliers(set);
        }
        let why = format!(
            "started a failover of shard {}: {} {state}",
            shard.name, primary.name
        );
        NextStep::Record(LeaderStep::BeginFailover(set.now_ms), why)
    }

    fn maintain_working(&self, set: &ReplicaSet<'_>) -> NextStep {
        let shard = set.shard;
        let Some(primary) = set.primary() else {
            return NextStep::Wait;
        };
        if primary.marker != TermMarker::Primary(shard.term) || !primary.is_writable {
            return self.activate(set);
        }
        if !shard.replication.is_marked {
            return NextStep::Record(LeaderStep::Marked, String::new());
        }
        if is_deadlocked(set) {
            // That releases the commits without their clients. The primary is then activated again.
            // Without SUPER this hangs too, and the primary counts as dead.
            let demote = ServerAction::Demote(TermMarker::Demoted(shard.term));
            return NextStep::Run(vec![(shard.primary().id, demote)]);
        }
        let wanted = acknowledgers::wanted(set);
        let record = self.next_membership(set);
        if let Some((step, why)) = record.or_else(|| self.next_acknowledgers(set, &wanted)) {
            return NextStep::Record(step, why);
        }
        if let Some(step) = self.next_optional_step(set) {
            return step;
        }
        // Repairs come last, because they may clear a marker.
        let mut tasks = self.acknowledgement_tasks(set, &wanted);
        tasks.extend(self.repairs(set, &wanted));
        if !tasks.is_empty() {
            return NextStep::Run(tasks);
        }
        let is_settled = |r: &catalog::Instance| {
            r.acknowledges == wanted.contains(&r.id) && (!r.acknowledges || set.is_confirmed(r))
        };
        if shard.replicas().iter().all(is_settled) && set.earlier(shard.primary()).is_some() {
            NextStep::Idle
        } else {
            NextStep::Wait
        }
    }

    fn next_optional_step(&self, set: &ReplicaSet<'_>) -> Option<NextStep> {
        if set.now() < self.refused_until {
            return None;
        }
        if !set.primary()?.is_durable && !set.shard.replication.lacks_durability {
            let why = format!(
                "{} does not flush every commit, so it needs its replicas after a restart",
                set.shard.primary().name
            );
            return Some(NextStep::Record(LeaderStep::LacksDurability, why));
        }
        self.next_rebuild_step(set)
    }

    /// Makes the catalog's primary accept writes.
    fn activate(&self, set: &ReplicaSet<'_>) -> NextStep {
        let shard = set.shard;
        let waits = set.policy.waits_for_replica && shard.replication.is_marked;
        let requires_ack = waits || shard.acknowledgers().next().is_some();
        let activate = ServerAction::Activate {
            term: shard.term,
            requires_ack,
        };
        NextStep::Run(vec![(shard.primary().id, activate)])
    }
}
