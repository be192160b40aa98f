//! The driver: one task for each shard with replicas probes its instances and, on the failover leader, runs
//! the steps of the state machine.

mod binlog_gap;
mod drain;
mod errant_binlog;
mod heartbeat;
mod leadership;
mod link;
mod shard_monitor;
mod verification_schedule;

use crate::topology::{ShardReport, Topology};
use catalog::{Shard, ShardId};
use instance::LoginSource;
use meta_client::MetaService;
use peers::Peers;
use shard::ShardDirectory;
use shard_monitor::ShardMonitor;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The user under which the failover leader's changes appear in the audit log.
const AUDIT_USER: &str = "failover leader";

/// The replication monitor of one process.
pub struct Monitor {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The other proxies, whose sessions a switchover waits for.
    pub peers: Peers,
    /// The identity under which this process may become the failover leader.
    pub incarnation: jobs::IncarnationSource,
    /// The management accounts.
    pub logins: LoginSource,
    /// This process's handles of the primaries.
    pub shards: Arc<ShardDirectory>,
    /// Where the results are published.
    pub topology: Arc<Topology>,
    /// Returns the lag from which a replica is reported; zero for none.
    pub lag_threshold: Box<dyn Fn() -> Duration + Send + Sync>,
}

impl Monitor {
    /// Starts the monitor on a thread of its own, so that no other work delays a failover.
    pub fn start(self) -> std::io::Result<()> {
        let this = Arc::new(self);
        let thread = std::thread::Builder::new().name("ha".to_string());
        let run = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            match builder.enable_all().build_local(Default::default()) {
                Ok(runtime) => runtime.block_on(this.follow_catalog()),
                Err(error) => tracing::error!(%error, "cannot start the replication monitor"),
            }
        };
        thread.spawn(run).map(drop)
    }

    /// Publishes a shard's report, and logs at once that a failover is blocked; the alert takes longer.
    fn publish(&self, shard: &Shard, mut report: ShardReport) {
        report.add_lagging_replicas((self.lag_threshold)());
        let before = self.topology.report(shard.id);
        let is_news = before.is_none_or(|r| r.blocked_failover().is_none());
        if let Some(why) = report.blocked_failover().filter(|_| is_news) {
            tracing::error!(shard = shard.name, "{why}");
        }
        self.topology.publish(shard.id, Some(report));
    }

    async fn follow_catalog(self: Arc<Self>) {
        let monitor = self.clone();
        supervisor::spawn_local("failover_leader_check", async move || {
            monitor.watch_leader().await
        });
        let monitor = self.clone();
        supervisor::spawn_local("verification_schedule", async move || {
            monitor.schedule_verifications().await
        });
        let mut updates = self.meta.watch();
        let mut tasks = BTreeMap::<ShardId, JoinHandle<()>>::new();
        loop {
            let catalog = updates.borrow_and_update().clone();
            let has_replicas = |id: &ShardId| {
                catalog
                    .shards
                    .get(id)
                    .is_some_and(|s| !s.replicas().is_empty())
            };
            for (id, task) in tasks.iter().filter(|(id, _)| !has_replicas(id)) {
                task.abort();
                self.topology.publish(*id, None);
                self.topology.heartbeats.remove(*id);
            }
            tasks.retain(|id, _| has_replicas(id));
            for id in catalog.shard_ids().into_iter().filter(has_replicas) {
                let monitor = self.clone();
                let run = async move || {
                    let probing = ShardMonitor::new(monitor.clone(), id).run();
                    tokio::join!(
                        probing,
                        heartbeat::run(&monitor, id),
                        binlog_gap::run(&monitor, id)
                    );
                };
                let start = || supervisor::spawn_local("replication_monitor", run);
                tasks.entry(id).or_insert_with(start);
            }
            if updates.changed().await.is_err() {
                return;
            }
        }
    }
}
