//! Commits heartbeats on a shard's primary and follows them to its replicas. The failover leader always
//! does; the other proxies do while one proxy's heartbeats do not commit.

mod reader;
mod writer;

use super::Monitor;
use crate::observation::{CommitInterruption, HeartbeatReport};
use catalog::replication::{PrimaryChangeKind, PrimaryChangePhase};
use catalog::{Catalog, InstanceId, Shard, ShardId};
use futures_util::future::join_all;
use peers::call::{CommitOutage, HeartbeatRequest};
use reader::HeartbeatReader;
use shard::{ConnClass, Heartbeat, Login, ServerConn, ShardError, ShardHandle};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use writer::{HeartbeatWriter, WriteOutcome};

/// The pause between heartbeats: normally, after one that did not commit, and before a switchover.
const INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SWITCHOVER_INTERVAL: Duration = Duration::from_millis(100);

async fn connect(login: &Login) -> Result<ServerConn, ShardError> {
    ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await
}

/// Runs until it is dropped.
pub(super) async fn run(monitor: &Monitor, id: ShardId) {
    let mut updates = monitor.meta.watch();
    let mut prober = Prober::default();
    loop {
        let catalog = updates.borrow_and_update().clone();
        let pause = match catalog.shards.get(&id) {
            Some(shard) => prober.round(monitor, &catalog, shard).await,
            None => INTERVAL,
        };
        let version = |catalog: &Catalog| {
            catalog
                .shards
                .get(&id)
                .map(|shard| shard.replication.version)
        };
        let _ = timeout(
            pause,
            updates.wait_for(|now| version(now) != version(&catalog)),
        )
        .await;
    }
}

/// The heartbeats of one term.
#[derive(Default)]
struct Prober {
    writer: HeartbeatWriter,
    readers: BTreeMap<InstanceId, HeartbeatReader>,
    report: HeartbeatReport,
    /// The latest heartbeat that began under the report's version.
    latest: Option<Heartbeat>,
    interrupted_at: Option<Instant>,
    failed_at: Option<Instant>,
}

/// Returns true unless the primary refuses commits on purpose.
fn should_commit(shard: &Shard) -> bool {
    shard.replication.is_marked
        && shard
            .replication
            .change
            .is_none_or(|change| match change.kind {
                PrimaryChangeKind::Switchover { .. } => {
                    change.phase == PrimaryChangePhase::Preparing
                }
                _ => change.phase != PrimaryChangePhase::Promoting,
            })
}

impl Prober {
    /// Returns the pause before the next round.
    async fn round(&mut self, monitor: &Monitor, catalog: &Catalog, shard: &Shard) -> Duration {
        let board = &monitor.topology.heartbeats;
        let is_wanted = monitor.leader(catalog).is_some() || board.is_requested(shard.id);
        let handle = monitor.shards.shard_or_external(&shard.name);
        let handle =
            handle.filter(|handle| is_wanted && handle.is_current(shard) && should_commit(shard));
        if handle.is_none() || self.report.term != shard.term {
            *self = Self::default();
            self.report.term = shard.term;
            board.publish(shard.id, &self.report, None);
        }
        let Some(handle) = handle else {
            return RETRY_INTERVAL;
        };
        if self.report.version != shard.replication.version {
            self.report.version = shard.replication.version;
            self.latest = None;
            self.readers.values_mut().for_each(HeartbeatReader::restart);
        }
        self.write(monitor, shard, &handle).await;
        let duration = self.failed_at.map(|at| at.elapsed());
        self.read(monitor, shard, &handle.login).await;
        let reached = self.report.replicas.keys().copied().collect();
        let own_outage = duration.map(|duration| CommitOutage { duration, reached });
        self.report.outage.take_if(|_| own_outage.is_none());
        board.publish(shard.id, &self.report, own_outage.clone());
        if self.report.interruption.is_some() {
            self.report.outage = common_outage(monitor, shard).await;
            board.publish(shard.id, &self.report, own_outage);
            RETRY_INTERVAL
        } else if shard.replication.change.is_some() {
            SWITCHOVER_INTERVAL
        } else {
            INTERVAL
        }
    }

    async fn write(&mut self, monitor: &Monitor, shard: &Shard, handle: &ShardHandle) {
        let began = Instant::now();
        let probes = monitor.topology.report(shard.id).unwrap_or_default();
        let probe = probes
            .instances
            .get(&shard.primary().id)
            .map(|seen| &seen.probe);
        let failed_at = self.failed_at.take();
        let why = match self.writer.write(handle, self.report.version, probe).await {
            WriteOutcome::Committed { heartbeat, version } => {
                self.latest = Some(heartbeat).filter(|_| version == self.report.version);
                let Some(exhaustion) = self.writer.exhaustion() else {
                    self.interrupted_at = None;
                    self.report.interruption = None;
                    return;
                };
                exhaustion.to_string()
            }
            WriteOutcome::Delayed(why) => why,
            WriteOutcome::Failed(why) => {
                self.failed_at = failed_at.or(Some(began));
                why
            }
        };
        let duration = self.interrupted_at.get_or_insert(began).elapsed();
        self.report.interruption = Some(CommitInterruption {
            duration,
            why,
            has_failed: self.failed_at.is_some(),
        });
    }

    async fn read(&mut self, monitor: &Monitor, shard: &Shard, login: &Login) {
        let probes = monitor.topology.report(shard.id).unwrap_or_default();
        let mut readers = std::mem::take(&mut self.readers);
        for replica in shard
            .replicas()
            .iter()
            .filter(|replica| replica.is_active())
        {
            if probes
                .instances
                .get(&replica.id)
                .is_some_and(|seen| seen.probe.is_ok())
            {
                self.readers
                    .insert(replica.id, readers.remove(&replica.id).unwrap_or_default());
            }
        }
        // An old connection does not show that a replica would accept logins.
        let reconnects = self.failed_at.is_some() || shard.replication.change.is_some();
        let latest = self.latest.as_ref();
        let reads = self.readers.iter_mut().map(async |(id, reader)| {
            if reconnects {
                reader.disconnect().await;
            }
            let login = login.for_replica(shard.instance(*id)?);
            Some((*id, reader.read(&login, latest).await?))
        });
        self.report.replicas = join_all(reads).await.into_iter().flatten().collect();
    }
}

/// Returns `None` unless every proxy says that its heartbeats fail. One that is silent may be committing.
async fn common_outage(monitor: &Monitor, shard: &Shard) -> Option<CommitOutage> {
    let request = HeartbeatRequest {
        shard: shard.id,
        term: shard.term,
    };
    let replies = monitor.peers.call_all(request).await;
    let mut common: Option<CommitOutage> = None;
    for reply in replies
        .per_proxy
        .into_iter()
        .filter(|reply| !reply.proxy.resharding_worker)
    {
        let outage = reply.result.ok()??;
        let common = common.get_or_insert_with(|| outage.clone());
        common.duration = common.duration.min(outage.duration);
        common.reached.retain(|id| outage.reached.contains(id));
    }
    common.filter(|_| replies.stale.is_none())
}
