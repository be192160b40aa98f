//! The heartbeat: a marker row that is committed on a primary and then looked for on its replicas.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::Flavor;
use sql::literal::quote_string;

/// A committed change of the marker row.
#[derive(Debug, Clone)]
pub struct Heartbeat {
    number: u64,
    /// A position of the primary that includes the commit.
    gtids: String,
}

impl Heartbeat {
    /// The statement that commits a heartbeat, as the process list shows it. No client waits for it.
    pub const COMMIT: &str = "commit /* shardwright heartbeat */ and no chain no release";
}

/// What has become of a heartbeat on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatState {
    /// The replica has not reached its position yet.
    Pending,
    /// The replica has the row.
    Applied,
    /// The replica has passed its position without the row, so its GTIDs do not describe its data.
    Skipped,
}

impl ServerConn {
    /// Reserves this connection for heartbeats, which wait a second for any lock.
    pub async fn prepare_for_heartbeats(&mut self) -> Result<(), ShardError> {
        let sql = "SET autocommit = 0, lock_wait_timeout = 1, innodb_lock_wait_timeout = 1";
        self.run_unconfirmed(sql).await.map(drop)
    }

    /// Commits a heartbeat. Like any commit, it waits for a replica without a timeout.
    pub async fn commit_heartbeat(&mut self) -> Result<Heartbeat, ShardError> {
        let write = "INSERT INTO shardwright_sys.heartbeat VALUES (1, LAST_INSERT_ID(1)) \
            ON DUPLICATE KEY UPDATE beats = LAST_INSERT_ID(beats + 1)";
        // In one statement, a frozen primary would commit it after its failover, and need a rebuild.
        let written = self.run_unconfirmed(write).await?;
        self.run_unconfirmed(Heartbeat::COMMIT).await?;
        Ok(Heartbeat {
            number: written.ok.map_or(0, |ok| ok.last_insert_id),
            gtids: self.logged_gtids().await?,
        })
    }

    /// Looks for a heartbeat on a replica.
    pub async fn find_heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
    ) -> Result<HeartbeatState, ShardError> {
        let gtids = quote_string(&heartbeat.gtids.replace('\n', ""));
        // Unlike MariaDB's binlog state, these advance only once the transaction is visible.
        let has_position = if Flavor::from_version(&self.version).mariadb {
            format!("SELECT MASTER_GTID_WAIT({gtids}, 0) = 0")
        } else {
            format!("SELECT GTID_SUBSET({gtids}, @@global.gtid_executed)")
        };
        if self.run(&has_position).await?.number() != Some(1) {
            return Ok(HeartbeatState::Pending);
        }
        let found = self
            .run("SELECT beats FROM shardwright_sys.heartbeat")
            .await?;
        Ok(if found.number() >= Some(heartbeat.number) {
            HeartbeatState::Applied
        } else {
            HeartbeatState::Skipped
        })
    }
}
