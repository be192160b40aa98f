//! Provisions a MariaDB server from the dump of another instance's snapshot.

use super::attempt::Attempt;
use super::dump_target::{self, DumpWriter};
use crate::server::ReplicationConn;
use bulk::{BulkEngine, ClusterShards};
use catalog::Instance;
use catalog::reshard::ReshardLimits;
use dump::{ServerSnapshot, SnapshotConns, SnapshotError, SnapshotPurpose, StatementSink};
use futures_util::future::try_join_all;
use instance::InstanceError;
use jobs::JobError;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// The connections that copy rows from a replica, and from the primary.
const REPLICA_READERS: usize = 4;
const PRIMARY_READERS: usize = 2;
/// The pause after each statement while the primary is overloaded. The copy does not stop, because its open
/// snapshot burdens the primary too.
const OVERLOAD_PAUSE: Duration = Duration::from_secs(2);

/// Writes rows no faster than the donor can spare them.
struct ThrottledWriter<'a> {
    writer: DumpWriter<'a>,
    /// `None` for a replica, which serves no writes.
    throttle: Option<&'a BulkEngine>,
}

impl StatementSink for ThrottledWriter<'_> {
    async fn write(&mut self, object: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        if let Some(throttle) = self.throttle {
            throttle.yield_to_load(OVERLOAD_PAUSE).await;
        }
        self.writer.write(object, statement).await
    }
}

fn start_throttle(attempt: &Attempt<'_>, shards: ClusterShards) -> BulkEngine {
    let engine = BulkEngine::start(shards, vec![attempt.shard.id]);
    let defaults = ReshardLimits::default();
    // Such a commit would wait for this very replica.
    let commits_wait = attempt.catalog.setting("without_replica") == Some("wait");
    engine.set_limits(ReshardLimits {
        replica_lag_s_max: 0,
        commit_ms_max: if commits_wait {
            0
        } else {
            defaults.commit_ms_max
        },
        ..defaults
    });
    engine
}

/// Replaces the databases, accounts and GTID position of `server`, the locked target, with the donor's.
pub(super) async fn run(
    attempt: &Attempt<'_>,
    server: &mut ReplicationConn,
    donor: &Instance,
    shards: ClusterShards,
) -> Result<(), JobError> {
    let progress = attempt.progress;
    let is_primary = donor.id == attempt.shard.primary().id;
    let readers = if is_primary {
        PRIMARY_READERS
    } else {
        REPLICA_READERS
    };
    let login = shards.login(attempt.shard.id);
    let login = login.map_err(|error| JobError::Transient(error.to_string()))?;
    let packet_max = server.conn.query_first("SELECT @@max_allowed_packet").await;
    let packet_max: usize = packet_max.map_err(InstanceError::from)?.unwrap_or(1 << 20);

    // The snapshot comes first, so that a refusal leaves the target as it is.
    progress.set_stage(&format!("taking a snapshot of {}", donor.name));
    let conns = SnapshotConns {
        readers: try_join_all((0..readers).map(|_| attempt.connect(donor))).await?,
        locker: attempt.connect(donor).await?,
        login: &login.for_instance(&donor.host, donor.port),
    };
    let mut snapshot = ServerSnapshot::take(conns, SnapshotPurpose::Replica, packet_max).await?;
    let position = snapshot.position.clone();
    dump_target::clear(attempt, server).await?;

    progress.set_stage(&format!("copying {}", donor.name));
    progress.set_bytes(0, snapshot.estimated_bytes());
    let mut conns = dump_target::connect_writers(attempt, server, readers).await?;
    snapshot
        .dump_head(&mut DumpWriter { server, progress })
        .await?;
    let throttle = is_primary.then(|| start_throttle(attempt, shards));
    let mut writers = Vec::from_iter(conns.iter_mut().map(|server| ThrottledWriter {
        writer: DumpWriter { server, progress },
        throttle: throttle.as_ref(),
    }));
    dump_target::while_locked(server, snapshot.dump_rows(&mut writers)).await?;
    snapshot
        .dump_tail(&mut DumpWriter { server, progress })
        .await?;
    dump_target::set_position(server, &position).await?;
    tracing::info!(
        instance = attempt.target.name,
        donor = donor.name,
        "copied an instance"
    );
    Ok(())
}
