//! The loop of one shard: probe, publish, and act if this proxy is the failover leader.

mod errant_transactions;
mod stalls;
mod steady;

use super::errant_binlog::ErrantBinlog;
use super::link::{Link, within};
use super::{AUDIT_USER, Monitor};
use crate::machine::{FailoverMachine, InstanceTask, NextStep, ServerAction};
use crate::observation::{FailoverPolicy, Observations, ProbeFailure, ReceiverState, ReplicaSet};
use crate::server::ReplicationLogin;
use crate::throttle::Throttle;
use crate::topology::{PositionHistory, SyncPoint};
use catalog::replication::{LeaderCommand, LeaderStep, PrimaryChangePhase};
use catalog::{Catalog, Change, Command, InstanceId, Shard, ShardId};
use futures_util::future::join_all;
use instance::InstanceError;
use meta_client::MetaError;
use meta_client::clock::now_ms;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The pause between rounds: normally, while something is pending, and while statements are buffered.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
const PENDING_PAUSE: Duration = Duration::from_millis(100);
const CHANGE_PAUSE: Duration = Duration::from_millis(10);
/// Timeout for one action on a server.
const ACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a leader may reach no instance of a shard before it lets another proxy try.
const RESIGN_AFTER: Duration = Duration::from_secs(10);
/// The least time that the metadata service gets to confirm a term before statements are buffered.
const CONFIRMATION_WAIT_MIN: Duration = Duration::from_millis(250);

pub(super) struct ShardMonitor {
    monitor: Arc<Monitor>,
    id: ShardId,
    started: Instant,
    links: BTreeMap<InstanceId, Link>,
    seen: Observations,
    positions: PositionHistory,
    throttle: Throttle,
    machine: FailoverMachine,
    saving: errant_transactions::Saving,
    /// The leader and the shard's term and version in the last round.
    last_round: (u64, u16, u64),
    /// When this proxy last reached an instance, or was not the leader.
    last_contact: Instant,
    /// The start of the last round or check that ruled out a failover unknown to this proxy.
    term_verified_at: Instant,
    /// Since when every round has found nothing wrong and nothing to do.
    in_order_since: Option<Instant>,
}

impl ShardMonitor {
    pub(super) fn new(monitor: Arc<Monitor>, id: ShardId) -> Self {
        Self {
            monitor,
            id,
            started: Instant::now(),
            links: BTreeMap::new(),
            seen: Observations::default(),
            positions: PositionHistory::default(),
            throttle: Throttle::default(),
            machine: FailoverMachine::default(),
            saving: errant_transactions::Saving::default(),
            last_round: (0, 0, 0),
            last_contact: Instant::now(),
            term_verified_at: Instant::now(),
            in_order_since: None,
        }
    }

    pub(super) async fn run(mut self) {
        let mut updates = self.monitor.meta.watch();
        loop {
            let catalog = updates.borrow_and_update().clone();
            let pause = match catalog.shards.get(&self.id) {
                Some(shard) => self.round(&catalog, shard).await,
                None => IDLE_PAUSE,
            };
            supervisor::succeeded();
            let is_steady = self
                .in_order_since
                .is_some_and(|since| since.elapsed() >= steady::STEADY_AFTER);
            if let Some(shard) = catalog.shards.get(&self.id).filter(|_| is_steady) {
                self.watch_steady(&catalog, shard, &mut updates).await;
                continue;
            }
            let version = |c: &Catalog| c.shards.get(&self.id).map(|s| s.replication.version);
            let changed = updates.wait_for(|now| version(now) != version(&catalog));
            let _ = timeout(pause, changed).await;
        }
    }

    /// Runs one round, and returns the pause before the next.
    async fn round(&mut self, catalog: &Catalog, shard: &Shard) -> Duration {
        self.follow_catalog(catalog, shard);
        let leader = self.monitor.leader(catalog);
        if let Some(leader) = leader.filter(|_| shard.is_managed()) {
            self.lock_servers(catalog, leader).await;
        } else {
            self.links
                .values_mut()
                .for_each(|link| link.lock_refusal = None);
        }
        let point = SyncPoint {
            at: Instant::now(),
            epoch: catalog.epoch,
        };
        let policy = FailoverPolicy::of(catalog);
        self.probe(shard, &policy, point.at).await;
        let set = ReplicaSet {
            shard,
            policy: &policy,
            seen: &self.seen,
            now_ms: now_ms(),
        };
        let mut report = self.positions.report(&set, point);
        report.throttle = self.throttle.adjust(&set);
        let has_problems = !report.problems.is_empty();
        self.monitor.publish(shard, report);
        let step = self.machine.next(&set);
        let has_contact = shard.instances().iter().any(|i| set.status(i).is_some());
        let is_term_witnessed = is_term_witnessed(&set);
        let is_in_order = matches!(step, NextStep::Idle)
            && !has_problems
            && is_term_witnessed
            && steady::is_in_order(&set);
        self.in_order_since = is_in_order.then_some(self.in_order_since.unwrap_or(point.at));
        if leader.is_some() && shard.is_managed() {
            let stalls = stalls::Stalls::of(&set);
            let unsaved = self
                .machine
                .next_to_save(&set)
                .and_then(|replica| ErrantBinlog::of(&set, replica));
            self.end_stalls(shard, stalls).await;
            self.save_errant_transactions(shard, unsaved);
        }
        if has_contact || leader.is_none() {
            self.last_contact = point.at;
        }
        let is_term_valid = is_term_witnessed || self.confirm_term(shard, &policy).await;
        self.set_term_in_doubt(shard, !is_term_valid);
        if is_term_valid {
            self.term_verified_at = point.at;
        }
        let change = shard.replication.change;
        let is_buffering = change.is_some_and(|c| c.phase > PrimaryChangePhase::Preparing);
        match (leader, step) {
            (Some(leader), _) if self.last_contact.elapsed() > RESIGN_AFTER => {
                self.monitor.set_leader(0, leader).await;
                IDLE_PAUSE
            }
            (_, NextStep::Idle) => IDLE_PAUSE,
            (None, _) => {
                if has_contact {
                    self.monitor.take_over(catalog).await;
                }
                IDLE_PAUSE
            }
            (_, NextStep::Wait) if is_buffering => CHANGE_PAUSE,
            (_, NextStep::Wait) => PENDING_PAUSE,
            (Some(leader), step) => self.take_step(catalog, shard, leader, &policy, step).await,
        }
    }

    fn follow_catalog(&mut self, catalog: &Catalog, shard: &Shard) {
        let now = (
            catalog.failover_leader,
            shard.term,
            shard.replication.version,
        );
        let before = std::mem::replace(&mut self.last_round, now);
        if before != now {
            self.seen.invalidate();
        }
        if before.0 != now.0 {
            self.machine = FailoverMachine::default();
        }
        let primary = shard.primary().id;
        if before.1 != now.1 {
            self.positions = PositionHistory::default();
            self.seen.restart_timers(None);
        } else if shard
            .replication
            .change
            .is_some_and(|c| c.to == Some(primary))
        {
            self.seen.restart_timers(Some(primary));
        }
        self.links
            .retain(|id, link| shard.instance(*id).is_some_and(|i| link.leads_to(i)));
        for instance in shard.instances() {
            self.links
                .entry(instance.id)
                .or_insert_with(|| Link::new(instance));
        }
    }

    async fn probe(&mut self, shard: &Shard, policy: &FailoverPolicy, began: Instant) {
        let heartbeats = self.monitor.topology.heartbeats.report(self.id);
        self.seen.record_heartbeats(shard, heartbeats);
        let login = &(self.monitor.logins)(&shard.name);
        let probes = self.links.iter_mut().map(async |(id, link)| match login {
            Ok(login) => (*id, link.probe(login).await),
            Err(why) => (*id, Err((ProbeFailure::Rejected, why.to_string()))),
        });
        let probes = join_all(probes).await.into_iter().collect();
        self.seen
            .record(shard, policy, probes, began - self.started);
    }

    /// Takes the leader lock of each connected server, then confirms that this proxy is still the leader.
    async fn lock_servers(&mut self, catalog: &Catalog, leader: u64) {
        let unlocked = self
            .links
            .values_mut()
            .filter(|link| link.locked_for != leader);
        let locking = unlocked.map(async |link| link.lock(&catalog.cluster).await.then_some(link));
        let locked = Vec::from_iter(join_all(locking).await.into_iter().flatten());
        if locked.is_empty() {
            return;
        }
        // Whatever was seen before may have been changed by another leader.
        self.seen.invalidate();
        let confirmed = self.monitor.confirmed_catalog().await;
        if confirmed.is_some_and(|c| c.failover_leader == leader) {
            locked.into_iter().for_each(|link| link.locked_for = leader);
        }
    }

    /// Returns true if the metadata service confirms the shard's term. Once a failover has had the time to
    /// happen, the term is in doubt while the response is awaited.
    async fn confirm_term(&self, shard: &Shard, policy: &FailoverPolicy) -> bool {
        let remaining = policy
            .failed_after
            .saturating_sub(self.term_verified_at.elapsed());
        let mut request = std::pin::pin!(self.monitor.confirmed_catalog());
        let in_time = timeout(remaining.max(CONFIRMATION_WAIT_MIN), &mut request).await;
        let confirmed = match in_time {
            Ok(confirmed) => confirmed,
            Err(_) => {
                self.set_term_in_doubt(shard, true);
                request.await
            }
        };
        confirmed.is_some_and(|c| c.shards.get(&self.id).is_some_and(|s| s.term == shard.term))
    }

    /// Stops this proxy from using a primary that may have been replaced without its knowledge, or resumes.
    fn set_term_in_doubt(&self, shard: &Shard, is_in_doubt: bool) {
        if let Some(handle) = self
            .monitor
            .shards
            .all()
            .get(&shard.name)
            .filter(|h| h.is_current(shard))
        {
            handle.login.term.set_in_doubt(is_in_doubt);
        }
    }

    async fn take_step(
        &mut self,
        catalog: &Catalog,
        shard: &Shard,
        leader: u64,
        policy: &FailoverPolicy,
        step: NextStep,
    ) -> Duration {
        // A server that has just reconnected may still be changed by an earlier leader.
        let is_unlocked = |link: &Link| {
            link.server.is_some() && link.locked_for != leader && link.lock_refusal.is_none()
        };
        if self.links.values().any(is_unlocked) {
            return CHANGE_PAUSE;
        }
        let (step, why) = match step {
            NextStep::Idle | NextStep::Wait => return PENDING_PAUSE,
            NextStep::Run(tasks) => {
                self.run_tasks(shard, policy, &tasks).await;
                return Duration::ZERO;
            }
            NextStep::Record(step, why) => (step, why),
            NextStep::Drain {
                limit,
                then,
                is_required,
            } => match self.monitor.drain(self.id, catalog.epoch, limit).await {
                Err(why) if is_required => {
                    let text = format!("gave up the switchover of shard {}: {why}", shard.name);
                    (LeaderStep::Finish(Some(why)), text)
                }
                _ => (then, String::new()),
            },
        };
        if !why.is_empty() {
            tracing::warn!(shard = shard.name, "{why}");
        }
        let command = Command::Leader(LeaderCommand::Step {
            leader,
            shard: self.id,
            version: shard.replication.version,
            step: step.clone(),
            why,
        });
        let proposed = self.monitor.meta.propose_as(AUDIT_USER, command, None);
        let error = match timeout(ACTION_TIMEOUT, proposed).await {
            Ok(Ok(_)) => return IDLE_PAUSE,
            Ok(Err(refusal @ MetaError::Rejected(_))) if step.is_optional() => {
                self.machine.record_refusal(&step, self.started.elapsed());
                refusal.to_string()
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the metadata service does not respond".to_string(),
        };
        tracing::warn!(shard = shard.name, %error, "cannot record a replication step");
        IDLE_PAUSE
    }

    /// Runs the actions of different instances in parallel.
    async fn run_tasks(&mut self, shard: &Shard, policy: &FailoverPolicy, tasks: &[InstanceTask]) {
        self.seen.invalidate();
        let mut logins = BTreeMap::new();
        for (replica, _) in tasks
            .iter()
            .filter(|t| matches!(t.1, ServerAction::Attach { .. }))
        {
            logins.extend(
                self.admit(shard, *replica)
                    .await
                    .map(|login| (*replica, login)),
            );
        }
        let runs = self.links.iter_mut().map(async |(id, link)| {
            let mut results = Vec::new();
            for task in tasks.iter().filter(|task| task.0 == *id) {
                let result = match link.locked_server() {
                    Some(server) => {
                        within(ACTION_TIMEOUT, server.act(task.1, policy, logins.get(id))).await
                    }
                    None => Err(InstanceError::Timeout),
                };
                // A connection without the lock has sent nothing, and must stay open to get it.
                if matches!(result, Err(InstanceError::Timeout)) && link.locked_for != 0 {
                    link.close();
                }
                let has_failed = result.is_err();
                results.push((*task, result));
                if has_failed {
                    break;
                }
            }
            results
        });
        for (task, result) in join_all(runs).await.into_iter().flatten() {
            self.report(shard, task, &result);
            self.machine
                .record(task, result.is_ok(), self.started.elapsed());
        }
    }

    async fn admit(&mut self, shard: &Shard, replica: InstanceId) -> Option<ReplicationLogin> {
        let link = self.links.get_mut(&shard.primary().id)?;
        let admitted = within(
            ACTION_TIMEOUT,
            link.locked_server()?.admit(shard.primary(), replica),
        )
        .await;
        let failed = |error: &InstanceError| {
            tracing::warn!(shard = shard.name, %error, "cannot create a replication account");
            link.close();
        };
        admitted.inspect_err(failed).ok()
    }

    fn report(&self, shard: &Shard, task: InstanceTask, result: &Result<(), InstanceError>) {
        let instance = shard.instance(task.0).map_or("?", |i| &i.name);
        if let Err(error) = result {
            return tracing::warn!(instance, action = ?task.1, %error, "cannot change an instance");
        }
        tracing::info!(instance, action = ?task.1, "changed an instance");
        // A failover has records of its own, and a repair that does not last must not flood the log.
        let is_news = shard.replication.change.is_none() && self.machine.is_first_attempt(task);
        if let Some(what) = task.1.audit_text().filter(|_| is_news) {
            self.audit(instance, what);
        }
    }

    fn audit(&self, instance: &str, what: &str) {
        let record = Change::RecordAction(format!("instance {instance}: {what}"));
        tokio::spawn(timeout(
            ACTION_TIMEOUT,
            self.monitor.meta.submit(AUDIT_USER, record, None),
        ));
    }
}

/// Returns true unless a failover may have happened that this proxy has not heard of. Every automatic one
/// first stops all acknowledging replicas. A primary that does not respond serves no stale rows either.
fn is_term_witnessed(set: &ReplicaSet<'_>) -> bool {
    let shard = set.shard;
    let primary = set.shard.primary();
    let mut acknowledgers = set.reachable_replicas().filter(|(r, _)| r.acknowledges);
    acknowledgers
        .any(|(_, s)| s.source_if(primary).is_some() && s.receiver() == ReceiverState::Running)
        || shard.acknowledgers().next().is_none()
        || shard.replication.change.is_some()
        || set.reported(primary).is_none()
}
