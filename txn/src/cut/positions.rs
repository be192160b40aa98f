//! Reads the binlog positions of all shards at a cut, for backups and restore points.

use super::connections::ShardConns;
use super::coordinator::{CutCoordinator, CutScope};
use super::error::CutError;
use super::membership::ProxyMembership;
use crate::TransactionConfig;
use catalog::{Capability, Catalog, ShardId};
use futures_util::future::try_join_all;
use meta_client::MetaService;
use peers::Peers;
use peers::call::{HeldCommits, TableBits};
use shard::commands::engine::NO_ARGUMENTS;
use shard::{EngineCommand, GtidSet, ServerConn, ShardDirectory, ShardError};
use sql::Flavor;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;

/// Maximum number of attempts per read; the first usually succeeds.
const ATTEMPTS: u32 = 8;
/// Delay between attempts, which gives recovery time to finish.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The state of all shards at a cut.
#[derive(Default)]
pub struct CutPositions {
    /// The GTIDs of the shards with a binlog.
    pub gtids: BTreeMap<ShardId, GtidSet>,
    /// The name of each other shard's exported snapshot, and the connection that keeps it alive.
    pub snapshots: BTreeMap<ShardId, (String, ServerConn)>,
}

/// Reads GTID sets at cuts, and keeps its connections between reads. Needs a local runtime.
pub struct PositionReader {
    cuts: Rc<CutCoordinator>,
    hold: Duration,
}

impl PositionReader {
    /// Creates a reader without connections.
    pub fn new(
        peers: Peers,
        shards: Arc<ShardDirectory>,
        meta: Arc<dyn MetaService>,
        config: TransactionConfig,
    ) -> Self {
        let membership = Arc::new(ProxyMembership::new(peers, shards, meta));
        Self {
            cuts: CutCoordinator::new(membership, &config),
            hold: config.snapshot_hold(),
        }
    }

    /// Returns the GTIDs of every shard's primary at one cut over all tables. As of these positions, a
    /// prepared branch has no commit decision, and a provisional branch has one.
    ///
    /// # Errors
    /// The reason why the last of a few attempts failed.
    pub async fn read(&mut self, catalog: &Catalog) -> Result<CutPositions, CutError> {
        self.cuts.close_idle();
        let mut retries = Backoff::fixed(RETRY_DELAY).attempts(ATTEMPTS);
        loop {
            let positions = self.attempt(catalog).await;
            if positions.is_ok() || !retries.wait().await {
                return positions;
            }
        }
    }

    async fn attempt(&self, catalog: &Catalog) -> Result<CutPositions, CutError> {
        let scope = CutScope {
            tables: TableBits::ALL,
            shards: catalog.shard_ids(),
            commits: HeldCommits::Distributed,
        };
        let mut conns = self.cuts.conns.take_all(catalog, &scope.shards).await?;
        let positions = self.read_at_cut(&scope, &mut conns).await;
        let (logged, exporting): (ShardConns, ShardConns) = conns
            .into_iter()
            .partition(|(_, conn)| conn.has(Capability::Binlog));
        self.cuts.conns.put_all(logged);
        let mut out = CutPositions::default();
        let mut exporting = exporting;
        for (shard, position) in scope.shards.into_iter().zip(positions?) {
            match exporting.remove(&shard) {
                Some(conn) => drop(out.snapshots.insert(shard, (position, conn))),
                None => drop(
                    out.gtids.insert(
                        shard,
                        position
                            .parse()
                            .map_err(|e| CutError::Shard(format!("{e}")))?,
                    ),
                ),
            }
        }
        Ok(out)
    }

    async fn read_at_cut(
        &self,
        scope: &CutScope,
        conns: &mut ShardConns,
    ) -> Result<Vec<String>, CutError> {
        let window = self.cuts.open(scope).await?;
        let reading = try_join_all(conns.values_mut().map(position));
        let positions = tokio::time::timeout(self.hold, reading).await;
        let positions = positions.map_err(|_| CutError::Expired)??;
        window.close().await?;
        Ok(positions)
    }
}

/// Returns all GTIDs that the server has logged; on MariaDB, the last one of each domain and server id.
/// Without a binlog, exports a snapshot and returns its name.
async fn position(conn: &mut ServerConn) -> Result<String, ShardError> {
    if !conn.has(Capability::Binlog) {
        return Ok(conn
            .engine_values(EngineCommand::ExportSnapshot, NO_ARGUMENTS)
            .await?
            .concat());
    }
    let sql = if Flavor::from_version(&conn.version).mariadb {
        "SELECT CONCAT(@@global.gtid_binlog_state) LIMIT 1"
    } else {
        "SELECT @@global.gtid_executed LIMIT 1"
    };
    Ok(conn.rows_of(sql).await?.concat().concat())
}
