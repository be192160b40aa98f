//! The connections to a primary and to one of its replicas.

use bulk::ClusterShards;
use catalog::replication::VerificationJob;
use catalog::{Instance, ShardId};
use shard::{ConnClass, GtidSet, ServerConn, ShardError};
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;

/// Both servers must show values alike. Locks must cover gaps, and yield to applications soon.
const SESSION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
    SET time_zone = '+00:00', sql_mode = '', autocommit = 1, innodb_lock_wait_timeout = 1, \
    lock_wait_timeout = 10";
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(50);

/// Open connections to both servers.
pub(super) struct PairConns {
    pub primary: ServerConn,
    pub replica: ServerConn,
}

impl PairConns {
    /// Waits until the replica has applied what the primary has committed by now; false after `limit`.
    pub(super) async fn catch_up(&mut self, limit: Duration) -> Result<bool, ShardError> {
        let position = executed(&mut self.primary).await?;
        let mut polls = Backoff::doubling(POLL_MIN, POLL_MAX).within(limit);
        while !applied(&mut self.replica).await?.contains(&position) {
            if !polls.wait().await {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

async fn gtids(conn: &mut ServerConn, mariadb_variable: &str) -> Result<GtidSet, ShardError> {
    let sql = format!(
        "SELECT /*M! @@global.{mariadb_variable}, */ /*!80000 @@global.gtid_executed, */ 0"
    );
    let rows = conn.rows_of(&sql).await?;
    let gtids = rows.first().and_then(|row| row.first()?.parse().ok());
    gtids.ok_or_else(|| conn.broken("a malformed GTID set"))
}

async fn executed(primary: &mut ServerConn) -> Result<GtidSet, ShardError> {
    gtids(primary, "gtid_binlog_pos").await
}

/// MariaDB's binlog has a transaction before its rows are visible, but its applier's position only after.
async fn applied(replica: &mut ServerConn) -> Result<GtidSet, ShardError> {
    gtids(replica, "gtid_slave_pos").await
}

/// Opens the connections when they are needed.
pub(super) struct ServerPair<'p> {
    shards: &'p ClusterShards,
    shard: ShardId,
    replica: &'p Instance,
    conns: Option<PairConns>,
}

impl<'p> ServerPair<'p> {
    pub(super) fn new(shards: &'p ClusterShards, job: &VerificationJob<'p>) -> Self {
        Self {
            shards,
            shard: job.shard.id,
            replica: job.replica,
            conns: None,
        }
    }

    pub(super) async fn conns(&mut self) -> Result<&mut PairConns, ShardError> {
        Ok(match &mut self.conns {
            Some(conns) => conns,
            closed => {
                let login = self.shards.login(self.shard)?;
                let login = login.for_instance(&self.replica.host, self.replica.port);
                let mut conns = PairConns {
                    primary: self.shards.connect(self.shard).await?,
                    replica: ServerConn::connect(&login, ConnClass::default(), Rc::default(), 1)
                        .await?,
                };
                for statement in SESSION.split("; ") {
                    conns.primary.run(statement).await?;
                    conns.replica.run(statement).await?;
                }
                closed.insert(conns)
            }
        })
    }

    /// Opens another connection to the primary.
    pub(super) async fn connect_to_primary(&self) -> Result<ServerConn, ShardError> {
        self.shards.connect(self.shard).await
    }

    /// Closes the connections, which releases their locks.
    pub(super) fn close(&mut self) {
        self.conns = None;
    }
}
