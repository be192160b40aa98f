//! The phases of a failover and of a switchover.

use super::{FailoverMachine, NextStep, ServerAction};
use crate::diagnosis::{PrimaryDiagnosis, describe_failure, diagnose_primary};
use crate::failover_candidate::{members, risk_of_loss, select_candidate};
use crate::observation::{ReceiverState, ReplicaSet, ServerStatus};
use catalog::replication::{LeaderStep, PrimaryChange, PrimaryChangeKind, PrimaryChangePhase};
use catalog::{Instance, InstanceId};
use shard::{HeartbeatState, TermMarker};
use std::cmp::Reverse;
use std::time::Duration;

/// How long a switchover waits for a replica to catch up, before it buffers any statement.
const PREPARE_LIMIT: Duration = Duration::from_secs(600);
/// How long that replica may apply nothing.
const STANDSTILL_LIMIT: Duration = Duration::from_secs(30);
/// How long a switchover waits for a moment without any lag, which sustained load may never offer.
const EXACT_LIMIT: Duration = Duration::from_secs(1);
/// How long transactions that are open on other shards may still join the old primary.
const JOIN_LIMIT: Duration = Duration::from_millis(500);
/// How long a server may fail to do what a phase needs.
const ACTION_LIMIT: Duration = Duration::from_secs(30);

impl FailoverMachine {
    /// Returns the next step of the change in progress.
    pub(super) fn change_primary(
        &mut self,
        set: &ReplicaSet<'_>,
        change: PrimaryChange,
    ) -> NextStep {
        let step = match (change.phase, change.kind) {
            (PrimaryChangePhase::Promoting, _) => self.promote(set, change),
            (_, PrimaryChangeKind::Switchover { force }) => self.switch_over(set, change, force),
            _ => self.fail_over(set, change),
        };
        step.unwrap_or_else(|why| {
            let text = format!(
                "gave up the {} of shard {}: {why}",
                change.kind.name(),
                set.shard.name
            );
            NextStep::Record(LeaderStep::Finish(Some(why)), text)
        })
    }

    fn phase_age(&self, set: &ReplicaSet<'_>) -> Duration {
        let began = self.phase.map_or(set.now(), |(_, began)| began);
        set.now().saturating_sub(began)
    }

    /// Returns `step`, or fails with `why` once the phase has taken longer than `limit`.
    fn within(
        &self,
        set: &ReplicaSet<'_>,
        limit: Duration,
        step: NextStep,
        why: &str,
    ) -> Result<NextStep, String> {
        if self.phase_age(set) > limit {
            return Err(format!("{why} within {} ms", limit.as_millis()));
        }
        Ok(step)
    }

    fn fail_over(&self, set: &ReplicaSet<'_>, change: PrimaryChange) -> Result<NextStep, String> {
        let accept_data_loss = change.kind.accepts_data_loss();
        let primary = set.shard.primary();
        if matches!(
            diagnose_primary(set),
            PrimaryDiagnosis::Working | PrimaryDiagnosis::Demoted
        ) {
            return Err(format!(
                "primary {} responds; use shardctl shard switchover",
                primary.name
            ));
        }
        if let Some(why) = risk_of_loss(set).filter(|_| !accept_data_loss) {
            return Err(format!(
                "{why}; --accept-data-loss promotes a replica anyway"
            ));
        }
        // Without acknowledgements the old primary commits nothing more, and the positions are final.
        let receiving = members(set)
            .into_iter()
            .filter(|(_, s)| s.receiver() != ReceiverState::Stopped);
        let mut tasks = Vec::from_iter(receiving.map(|(r, _)| (r.id, ServerAction::StopReceiver)));
        if set
            .primary()
            .is_some_and(|p| p.is_writable || p.waiting_commits > 0)
        {
            tasks.push((primary.id, ServerAction::Demote(TermMarker::None)));
        }
        if !tasks.is_empty() {
            return self.within(
                set,
                ACTION_LIMIT,
                NextStep::Run(tasks),
                "replication did not stop",
            );
        }
        let mut starts = super::pass_partial_branches(set);
        starts.retain(|task| !self.attempts.contains_key(task));
        if !starts.is_empty() {
            return Ok(NextStep::Run(starts));
        }
        let candidate = select_candidate(set, change.to)?;
        let Some(status) = set
            .status(candidate)
            .filter(|s| s.executed.contains(&s.received))
        else {
            // No limit: giving up would leave the shard without a primary.
            return Ok(NextStep::Wait);
        };
        let is_lossless_replacement = !accept_data_loss && candidate.id != primary.id;
        let note = self
            .note_failed_primary(set)
            .filter(|_| is_lossless_replacement);
        Ok(note.unwrap_or_else(|| new_term(set, candidate, status)))
    }

    fn switch_over(
        &mut self,
        set: &ReplicaSet<'_>,
        change: PrimaryChange,
        force: bool,
    ) -> Result<NextStep, String> {
        let shard = set.shard;
        let primary = set.shard.primary();
        let (PrimaryDiagnosis::Working | PrimaryDiagnosis::Demoted) = diagnose_primary(set) else {
            let why = format!(
                "primary {} {}, which needs a failover",
                primary.name,
                describe_failure(set)
            );
            let is_brief = set.primary().is_none() && !set.has_failed(primary);
            return if is_brief {
                Ok(NextStep::Wait)
            } else {
                Err(why)
            };
        };
        let candidate = change.to.and_then(|id| shard.instance(id));
        let (
            PrimaryChangePhase::Draining
            | PrimaryChangePhase::Blocking
            | PrimaryChangePhase::Fencing,
            Some(to),
        ) = (change.phase, candidate)
        else {
            return self.prepare_switchover(set, candidate);
        };
        if !set.is_trusted(to) || set.was_binlog_reset() {
            return Err(format!(
                "{} has diverged; see shardctl instance list",
                to.name
            ));
        }
        let drain = |limit, phase, is_required| NextStep::Drain {
            limit,
            then: LeaderStep::Advance(phase, to.id),
            is_required,
        };
        match change.phase {
            PrimaryChangePhase::Draining => {
                Ok(drain(JOIN_LIMIT, PrimaryChangePhase::Blocking, false))
            }
            PrimaryChangePhase::Blocking => {
                Ok(drain(set.policy.drain, PrimaryChangePhase::Fencing, !force))
            }
            _ => self.hand_over(set, to),
        }
    }

    fn prepare_switchover(
        &mut self,
        set: &ReplicaSet<'_>,
        wanted: Option<&Instance>,
    ) -> Result<NextStep, String> {
        let primary = set.shard.primary();
        let is_eligible = |(r, status): &(&Instance, &ServerStatus)| {
            let is_allowed = wanted.map_or(!set.is_evacuated(r), |wanted| wanted.id == r.id);
            is_allowed && set.is_trusted(r) && status.replicates_from(primary)
        };
        let eligible = set.reachable_replicas().filter(is_eligible);
        let rank = |(replica, status): &(&Instance, &ServerStatus)| {
            let is_preferred = set.is_close(replica) && replica.zone == primary.zone;
            (!is_preferred, Reverse(status.executed.count()), replica.id)
        };
        let Some((best, status)) = eligible.min_by_key(rank) else {
            let which = wanted.map_or("no replica".to_string(), |r| {
                format!("{} no longer", r.name)
            });
            return self.within(
                set,
                set.policy.failed_after,
                NextStep::Wait,
                &format!("{which} replicated"),
            );
        };
        self.await_candidate(set, best, status)
    }

    /// Begins to drain once the candidate has almost caught up, and has applied a new heartbeat.
    fn await_candidate(
        &mut self,
        set: &ReplicaSet<'_>,
        best: &Instance,
        status: &ServerStatus,
    ) -> Result<NextStep, String> {
        let primary = set.shard.primary();
        let heartbeat = set.heartbeat_on(best);
        let is_current = set
            .earlier(primary)
            .is_some_and(|p| status.executed.contains(&p.executed));
        let is_ready = is_current || (set.is_close(best) && self.phase_age(set) > EXACT_LIMIT);
        if set
            .earlier(best)
            .is_some_and(|before| before.executed != status.executed)
        {
            self.candidate_moved_at = set.now();
        }
        let is_clean = set.errant(best).map(|errant| errant.is_empty());
        if !is_ready || is_clean != Some(true) || heartbeat != Some(HeartbeatState::Applied) {
            let is_moving = set.now() < self.candidate_moved_at + STANDSTILL_LIMIT;
            // Commits that lack an acknowledgement need the repairs that a switchover suspends.
            let has_acknowledger = set
                .primary()
                .is_some_and(|p| !p.requires_ack || p.ack_clients > 0);
            let is_promising = is_moving
                && is_clean != Some(false)
                && has_acknowledger
                && (heartbeat.is_some() || !is_ready);
            let limit = if is_promising {
                PREPARE_LIMIT
            } else {
                STANDSTILL_LIMIT
            };
            let why = match set.commit_interruption() {
                Some(found) => format!("no heartbeat could be committed ({})", found.why),
                None if is_ready && heartbeat.is_none() => {
                    format!("the proxy's account could not read on {}", best.name)
                }
                None => format!("{} did not catch up", best.name),
            };
            return self.within(set, limit, NextStep::Wait, &why);
        }
        let step = LeaderStep::Advance(PrimaryChangePhase::Draining, best.id);
        Ok(NextStep::Record(step, String::new()))
    }

    /// Demotes the working primary, and promotes `to` once it has applied all of its transactions.
    fn hand_over(&self, set: &ReplicaSet<'_>, to: &Instance) -> Result<NextStep, String> {
        debug_assert!(
            set.shard
                .replication
                .change
                .is_some_and(|change| change.phase == PrimaryChangePhase::Fencing),
            "sessions are drained before the primary is demoted"
        );
        let primary = set.shard.primary();
        let limit = set.policy.drain;
        let marker = TermMarker::Demoted(set.shard.term);
        let demote = (primary.id, ServerAction::Demote(marker));
        let is_demoted = |p: &&ServerStatus| p.marker == marker && p.is_protected;
        let Some(last) = set
            .primary()
            .filter(is_demoted)
            .filter(|_| self.attempts.get(&demote) == Some(&true))
        else {
            let why = format!("{} did not become read-only", primary.name);
            return self.within(set, limit, NextStep::Run(vec![demote]), &why);
        };
        match set
            .status(to)
            .filter(|s| s.executed.contains(&last.executed))
        {
            Some(status) => Ok(new_term(set, to, status)),
            None => self.within(
                set,
                limit,
                NextStep::Wait,
                &format!("{} did not catch up", to.name),
            ),
        }
    }

    /// Configures the primary that the catalog already names, and its acknowledging replicas.
    fn promote(&mut self, set: &ReplicaSet<'_>, change: PrimaryChange) -> Result<NextStep, String> {
        let shard = set.shard;
        let primary = set.shard.primary();
        let failed = format!("the new primary {} could not be configured", primary.name);
        let Some(status) = set.primary() else {
            let step = without_new_primary(set);
            let step = step.ok_or_else(|| format!("the new primary {} failed", primary.name))?;
            return self.within(set, ACTION_LIMIT, step, &failed);
        };
        let prepare = (primary.id, ServerAction::PrepareForPromotion);
        let is_active = status.marker == TermMarker::Primary(shard.term) && status.is_writable;
        if is_active {
            let why = format!(
                "completed the {} of shard {}: {} is the primary",
                change.kind.name(),
                shard.name,
                primary.name
            );
            return Ok(NextStep::Record(LeaderStep::Finish(None), why));
        }
        if self.attempts.get(&prepare) != Some(&true) {
            return self.within(set, ACTION_LIMIT, NextStep::Run(vec![prepare]), &failed);
        }
        let outsiders = shard.replicas().iter().filter(|r| !r.acknowledges);
        self.disconnected.extend(outsiders.map(|r| r.id));
        // If one member has everything, the shard is protected from its first commit on.
        let mut statuses = shard.acknowledgers().filter_map(|r| set.status(r));
        let is_covered = statuses.any(|s| s.executed.contains(&status.executed));
        let confirm = is_covered.then_some(ServerAction::Mark(TermMarker::Replica(shard.term)));
        let mut attach = Vec::new();
        for replica in shard.acknowledgers() {
            let task = (replica.id, ServerAction::Attach { acknowledge: true });
            // One attempt each: a replica that fails is repaired or replaced after the promotion.
            if !self.attempts.contains_key(&task) {
                attach.push(task);
                attach.extend(confirm.map(|action| (replica.id, action)));
            }
        }
        let step = if attach.is_empty() {
            self.activate(set)
        } else {
            NextStep::Run(attach)
        };
        self.within(set, ACTION_LIMIT, step, &failed)
    }
}

/// Returns the step for a new primary that does not respond, or `None` to leave it to the next failover.
///
/// That failover needs confirmed members. One that still has its marker of the previous term has acknowledged
/// nothing since, so it can be confirmed as long as some member is known to have all earlier commits.
fn without_new_primary(set: &ReplicaSet<'_>) -> Option<NextStep> {
    let term = set.shard.term;
    let previous = set.shard.term.wrapping_sub(1);
    if !set.has_failed(set.shard.primary()) {
        return Some(NextStep::Wait);
    }
    let marked = |markers: [TermMarker; 2]| {
        let members = set.reachable_replicas().filter(|(r, _)| r.acknowledges);
        members.filter(move |(_, status)| markers.contains(&status.marker))
    };
    marked([TermMarker::Demoted(previous), TermMarker::Replica(term)]).next()?;
    let untouched = marked([TermMarker::Demoted(previous), TermMarker::Replica(previous)]);
    let tasks = Vec::from_iter(
        untouched.map(|(r, _)| (r.id, ServerAction::Mark(TermMarker::Replica(term)))),
    );
    (!tasks.is_empty()).then_some(NextStep::Run(tasks))
}

/// Returns the step that makes an instance the primary.
fn new_term(set: &ReplicaSet<'_>, to: &Instance, status: &ServerStatus) -> NextStep {
    let shard = set.shard;
    let old = set.shard.primary();
    let mut others = members(set);
    others.extend(set.primary().map(|status| (old, status)));
    others.retain(|(i, s)| {
        i.id != to.id && set.is_trusted(i) && status.executed.contains(&s.executed)
    });
    others.retain(|(i, s)| set.status(i).is_some() && !s.cannot_write_relay_log());
    others.retain(|(_, s)| !s.lacks_own_commits(status));
    let others = Vec::from_iter(others.into_iter().map(|(instance, _)| instance));
    let mut acknowledgers = set.select_acknowledgers(to, &others);
    // Statements wait while the acknowledgers are attached, and a busy applier is slow to stop.
    let is_close = |id: &InstanceId| shard.instance(*id).is_some_and(|i| set.is_close(i));
    if acknowledgers.iter().any(is_close) {
        acknowledgers.retain(is_close);
    }
    let step = LeaderStep::Promote {
        primary: to.id,
        acknowledgers,
    };
    let position = status.executed.position();
    let what = if to.id == old.id {
        format!("kept the restarted {} as", to.name)
    } else {
        format!("promoted {} to", to.name)
    };
    let why = format!("{what} primary of shard {} at GTID {position}", shard.name);
    NextStep::Record(step, why)
}
