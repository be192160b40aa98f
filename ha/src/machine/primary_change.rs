//! The phases of a failover and of a switchover.

use super::{FailoverMachine, NextStep, ServerAction};
use crate::diagnosis::{
    PrimaryDiagnosis, diagnose_primary, members, risk_of_loss, select_candidate,
};
use crate::observation::{ReceiverState, ReplicaSet, ServerStatus};
use catalog::Instance;
use catalog::replication::{LeaderStep, PrimaryChange, PrimaryChangeKind, PrimaryChangePhase};
use shard::TermMarker;
use std::time::Duration;

/// How long a switchover waits for a replica to catch up, before it buffers any statement.
const PREPARE_LIMIT: Duration = Duration::from_secs(30);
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
            (_, PrimaryChangeKind::Failover { accept_data_loss }) => {
                self.fail_over(set, change, accept_data_loss)
            }
            (_, PrimaryChangeKind::Automatic { .. }) => self.fail_over(set, change, false),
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

    /// Returns `step`, or fails with `why` once the phase has taken longer than `limit`.
    fn within(
        &self,
        set: &ReplicaSet<'_>,
        limit: Duration,
        step: NextStep,
        why: &str,
    ) -> Result<NextStep, String> {
        let began = self.phase.map_or(set.now(), |(_, began)| began);
        if set.now().saturating_sub(began) > limit {
            return Err(format!("{why} within {} ms", limit.as_millis()));
        }
        Ok(step)
    }

    fn fail_over(
        &self,
        set: &ReplicaSet<'_>,
        change: PrimaryChange,
        accept_data_loss: bool,
    ) -> Result<NextStep, String> {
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
        let candidate = select_candidate(set, change.to)?;
        let Some(status) = set
            .status(candidate)
            .filter(|s| s.executed.contains(&s.received))
        else {
            // No limit: giving up would leave the shard without a primary.
            return Ok(NextStep::Wait);
        };
        Ok(new_term(set, (candidate, status)))
    }

    fn switch_over(
        &self,
        set: &ReplicaSet<'_>,
        change: PrimaryChange,
        force: bool,
    ) -> Result<NextStep, String> {
        let (shard, primary) = (set.shard, set.shard.primary());
        let (PrimaryDiagnosis::Working | PrimaryDiagnosis::Demoted) = diagnose_primary(set) else {
            let why = format!("primary {} does not respond or has restarted", primary.name);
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
        &self,
        set: &ReplicaSet<'_>,
        wanted: Option<&Instance>,
    ) -> Result<NextStep, String> {
        let primary = set.shard.primary();
        let is_eligible = |(r, status): &(&Instance, &ServerStatus)| {
            let is_allowed = wanted.map_or(!set.is_evacuated(r), |wanted| wanted.id == r.id);
            is_allowed && r.is_active() && status.replicates_from(primary)
        };
        let eligible = set.reachable_replicas().filter(is_eligible);
        let Some((best, status)) = eligible.min_by_key(|(r, _)| (r.zone != primary.zone, r.id))
        else {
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
        let is_current = set
            .earlier(primary)
            .is_some_and(|p| status.executed.contains(&p.executed));
        if !is_current || set.errant(best).is_none_or(|errant| !errant.is_empty()) {
            let why = format!("{} did not catch up", best.name);
            return self.within(set, PREPARE_LIMIT, NextStep::Wait, &why);
        }
        let step = LeaderStep::Advance(PrimaryChangePhase::Draining, best.id);
        Ok(NextStep::Record(step, String::new()))
    }

    /// Demotes the working primary, and promotes `to` once it has applied all of its transactions.
    fn hand_over(&self, set: &ReplicaSet<'_>, to: &Instance) -> Result<NextStep, String> {
        let (primary, limit) = (set.shard.primary(), set.policy.drain);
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
            Some(status) => Ok(new_term(set, (to, status))),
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
        let (shard, primary) = (set.shard, set.shard.primary());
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
    let (term, previous) = (set.shard.term, set.shard.term.wrapping_sub(1));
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
fn new_term(set: &ReplicaSet<'_>, (to, status): (&Instance, &ServerStatus)) -> NextStep {
    let (shard, old) = (set.shard, set.shard.primary());
    let mut others = members(set);
    others.extend(set.primary().map(|status| (old, status)));
    others.retain(|(i, s)| i.id != to.id && i.is_active() && status.executed.contains(&s.executed));
    let others = Vec::from_iter(others.into_iter().map(|(instance, _)| instance));
    let step = LeaderStep::Promote {
        primary: to.id,
        acknowledgers: set.select_acknowledgers(to, &others),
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
