//! Watches a steady shard with liveness checks between rounds of probes.
//!
//! The state machine never sees their results. Anything unusual ends the pause, and a full round follows.

use super::{IDLE_PAUSE, ShardMonitor};
use crate::observation::{FailoverPolicy, ReceiverState, ReplicaSet, ServerStatus};
use crate::server::Liveness;
use crate::topology::SyncPoint;
use catalog::{Catalog, Instance, InstanceId, Role, Shard};
use futures_util::future::join_all;
use shard::HealthStatus;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// How long all rounds must find a shard in order before it is steady.
pub(super) const STEADY_AFTER: Duration = Duration::from_secs(1);
/// The pause between the leader's rounds, which find changed settings and stalled commits.
const LEADER_PAUSE: Duration = Duration::from_millis(1_250);
/// The pause between the rounds of the oldest proxy, which sends the alerts about those.
const ALERTING_PAUSE: Duration = Duration::from_secs(30);
/// The pause between the rounds of other proxies, which only display those.
const OBSERVER_PAUSE: Duration = Duration::from_secs(60);
/// The leader pings the primary once between two rounds. The replicas reveal a crash sooner.
const PING_AFTER: Duration = Duration::from_millis(700);
/// How often other proxies check the replicas within `failover_after_ms`, to notice that they are cut off.
const OBSERVER_CHECKS: u32 = 3;
/// The longest interval between those checks.
const OBSERVER_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// What a liveness check asks of the primary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PrimaryCheck {
    Nothing,
    Ping,
    Position,
}

/// Returns true if all instances work, and no failure timer runs.
pub(super) fn is_in_order(set: &ReplicaSet<'_>) -> bool {
    let busy_position =
        |s: &ServerStatus| Some(s.source.as_ref()?.busy_receiver.as_ref()?.position);
    let works = |instance: &Instance| {
        let Some((status, earlier)) = set.status(instance).zip(set.earlier(instance)) else {
            return false;
        };
        let replicates = status.receiver() == ReceiverState::Running
            && status.source.as_ref().is_some_and(|s| s.is_applying)
            && busy_position(status).is_none_or(|at| Some(at) != busy_position(earlier));
        status.slow_commit.is_none() && (replicates || instance.id == set.shard.primary().id)
    };
    set.shard.instances().iter().all(works) && set.commit_interruption().is_none()
}

impl ShardMonitor {
    /// Returns when the next round is due. `catalog` and `shard` are those of the last round.
    pub(super) async fn watch_steady(
        &mut self,
        catalog: &Catalog,
        shard: &Shard,
        updates: &mut watch::Receiver<Arc<Catalog>>,
    ) {
        let began = Instant::now();
        let policy = FailoverPolicy::of(catalog);
        let is_responsible = catalog.failover_leader == 0 || self.monitor.leader(catalog).is_some();
        let is_leading = is_responsible && shard.is_managed();
        let mut pause = if is_leading {
            LEADER_PAUSE
        } else if self.monitor.peers.polling_proxy().is_none() {
            ALERTING_PAUSE
        } else {
            OBSERVER_PAUSE
        };
        let observer_interval = OBSERVER_INTERVAL_MAX.min(policy.failed_after / OBSERVER_CHECKS);
        let mut checked = began;
        let mut pinged = began;
        let has_changed = |now: &Arc<Catalog>| {
            !std::ptr::eq(Arc::as_ptr(now), catalog)
                && (now.failover_leader != catalog.failover_leader
                    || now.shards.get(&shard.id) != Some(shard)
                    || FailoverPolicy::of(now) != policy)
        };
        loop {
            let is_outdated = timeout(IDLE_PAUSE, updates.wait_for(has_changed))
                .await
                .is_ok();
            if is_outdated
                || began.elapsed() >= pause
                || self.monitor.topology.is_requested_since(began)
            {
                return;
            }
            let heartbeats = self.monitor.topology.heartbeats.report(self.id);
            if self.fails_health_check(shard) || heartbeats.interruption.is_some() {
                break;
            }
            let check = if self.monitor.topology.are_positions_tracked(self.id) {
                PrimaryCheck::Position
            } else if is_leading && pinged.elapsed() >= PING_AFTER {
                pinged = Instant::now();
                PrimaryCheck::Ping
            } else if is_leading || checked.elapsed() >= observer_interval {
                PrimaryCheck::Nothing
            } else {
                continue;
            };
            let epoch = updates.borrow().epoch;
            let point = SyncPoint {
                at: Instant::now(),
                epoch,
            };
            let Some(found) = self.check_liveness(shard, check, point.at).await else {
                break;
            };
            checked = point.at;
            self.last_contact = point.at;
            self.term_verified_at = point.at;
            supervisor::succeeded();
            // Lag is measured by rounds.
            if found.values().any(|liveness| liveness.is_lagging) {
                pause = LEADER_PAUSE;
            }
            let has_positions = found.values().all(|liveness| liveness.executed.is_some());
            if has_positions && self.publish_positions(shard, point, &found).is_none() {
                break;
            }
        }
        self.in_order_since = None;
    }

    fn fails_health_check(&self, shard: &Shard) -> bool {
        let handles = self.monitor.shards.all();
        let handle = handles.get(&shard.name);
        handle.is_some_and(|handle| handle.health.status() != HealthStatus::Up)
    }

    /// Returns `None` unless all instances pass.
    async fn check_liveness(
        &mut self,
        shard: &Shard,
        check: PrimaryCheck,
        began: Instant,
    ) -> Option<BTreeMap<InstanceId, Liveness>> {
        let with_position = check == PrimaryCheck::Position;
        let checks = self.links.iter_mut().map(async |(id, link)| {
            let role = if *id == shard.primary().id {
                Role::Primary
            } else {
                Role::Replica
            };
            if role == Role::Primary && check == PrimaryCheck::Nothing {
                return (*id, Some(Liveness::default()));
            }
            (*id, link.check_liveness(role, with_position).await)
        });
        let results = join_all(checks).await;
        let mut found = BTreeMap::new();
        for (id, result) in results {
            match result {
                Some(liveness) => {
                    found.insert(id, liveness);
                }
                None => self.seen.start_timer(id, began - self.started),
            }
        }
        (found.len() == self.links.len()).then_some(found)
    }

    /// Updates the replicas' progress in the report. Returns `None` if one may have errant transactions.
    fn publish_positions(
        &mut self,
        shard: &Shard,
        point: SyncPoint,
        found: &BTreeMap<InstanceId, Liveness>,
    ) -> Option<()> {
        let mut report = Arc::unwrap_or_clone(self.monitor.topology.report(self.id)?);
        let primary = shard.primary().id;
        let identity = report
            .instances
            .get(&primary)?
            .probe
            .as_ref()
            .ok()?
            .identity
            .clone();
        let position = found.get(&primary)?.executed.as_ref()?;
        self.positions.record(point, position);
        for replica in shard.replicas().iter().filter(|r| r.is_active()) {
            let executed = found.get(&replica.id)?.executed.as_ref()?;
            if !executed
                .minus(position)
                .without_server(&identity)
                .is_empty()
            {
                return None;
            }
            // A round has found that a replica without a lag must serve no reads.
            let seen = report.instances.get_mut(&replica.id)?;
            if seen.lag.is_some() {
                (seen.applied, seen.lag) = self.positions.progress(executed, point.at);
            }
        }
        self.monitor.topology.publish(self.id, Some(report));
        Some(())
    }
}
