//! `shardwright_sys`: the proxy's system tables on each shard, hidden from clients.

use super::{ManagementConn, account};
use crate::account::AccountName;
use crate::commands::engine::EngineCommand;
use crate::commands::xa::COMMIT_ROLE;
use crate::conn::ServerConn;
use crate::error::ShardError;
use crate::login::Login;
use catalog::Capability;
use errors::number::{ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE};
use sql::literal::quote_string;

/// The version of the system tables. Recorded last, so that an interrupted creation is resumed.
const VERSION: u32 = 6;
/// The system tables. Creating them is idempotent, because two proxies may start at once.
const TABLES: [&str; 8] = [
    // The coordinator's decision on a distributed transaction; the first insert wins.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.branch (
        gid BINARY(16) NOT NULL PRIMARY KEY,
        state ENUM('committed', 'aborted') NOT NULL,
        decided TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP
     ) ENGINE=InnoDB",
    // Always empty; reading it starts a snapshot.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.snapshot (n INT NOT NULL PRIMARY KEY) ENGINE=InnoDB",
    // Checkpoints of resharding jobs that read rows from this shard.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.reshard (
        job BIGINT UNSIGNED NOT NULL,
        direction ENUM('there', 'back') NOT NULL,
        table_id BIGINT UNSIGNED NOT NULL,
        place MEDIUMTEXT NOT NULL,
        copied_rows BIGINT UNSIGNED NOT NULL,
        PRIMARY KEY (job, direction, table_id)
     ) ENGINE=InnoDB",
    // Provisional commits: branches that are compensated if the coordinator did not commit.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.provisional (
        gid BINARY(16) NOT NULL PRIMARY KEY,
        obstacle VARCHAR(500) NULL
     ) ENGINE=InnoDB",
    // Undo tables, and the time until which each is needed.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.imaged (
        images VARCHAR(64) NOT NULL PRIMARY KEY,
        needed_until TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP
     ) ENGINE=InnoDB",
    // The cluster that owns the server.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.owner (
        one TINYINT NOT NULL PRIMARY KEY DEFAULT 1,
        cluster VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL
     ) ENGINE=InnoDB",
    // The server's shard number in that cluster; replicas and clones carry the same value.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.place (
        one TINYINT NOT NULL PRIMARY KEY DEFAULT 1,
        shard INT UNSIGNED NOT NULL
     ) ENGINE=InnoDB",
    "CREATE TABLE IF NOT EXISTS shardwright_sys.version (version INT UNSIGNED NOT NULL PRIMARY KEY) \
     ENGINE=InnoDB",
];
/// The markers of the change stream, on servers with a binlog. Empty unless the stream has been on.
const MARKER_TABLE: &str = "CREATE TABLE IF NOT EXISTS shardwright_sys.stream_marker (
        id BINARY(16) NOT NULL,
        kind TINYINT UNSIGNED NOT NULL,
        step INT UNSIGNED NOT NULL,
        participants VARBINARY(16384) NOT NULL,
        PRIMARY KEY (id, kind)
     ) ENGINE=InnoDB STATS_AUTO_RECALC=0";
/// How many changes a cluster's embedded metadata service is known to have applied.
const METADATA_TABLE: &str = "CREATE TABLE IF NOT EXISTS shardwright_sys.metadata_changes (
        cluster VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
        applied BIGINT UNSIGNED NOT NULL
     ) ENGINE=InnoDB STATS_AUTO_RECALC=0";
/// The last occurrence of each interpreted event that a proxy has claimed. Times are Unix seconds.
const EVENT_TABLE: &str = "CREATE TABLE IF NOT EXISTS shardwright_sys.event_run (
        event_schema VARBINARY(256) NOT NULL,
        event_name VARBINARY(256) NOT NULL,
        claimed BIGINT NOT NULL,
        is_running BOOLEAN NOT NULL,
        execute_at BIGINT NOT NULL,
        failed_at BIGINT NOT NULL DEFAULT 0,
        failure VARBINARY(2000) NOT NULL DEFAULT '',
        PRIMARY KEY (event_schema, event_name)
     ) ENGINE=InnoDB";
/// What a shard with replicas needs, on servers with a binlog.
const REPLICATION: [&str; 2] = [
    // The marker row, which counts the probe commits.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.heartbeat (
        one TINYINT NOT NULL PRIMARY KEY,
        beats BIGINT UNSIGNED NOT NULL
    ) ENGINE=InnoDB STATS_AUTO_RECALC=0",
    // The events that are enabled on the primary. A replica gives all events the same status.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.enabled_event (
        event_schema VARBINARY(256) NOT NULL,
        event_name VARBINARY(256) NOT NULL,
        is_scheduled BOOLEAN NOT NULL,
        PRIMARY KEY (event_schema, event_name)
    ) ENGINE=InnoDB",
];

/// What validates reads in mode `compensating`, which only MariaDB has.
const READ_VALIDATION: [&str; 2] = [
    // The set of changed tables. Older proxies do not fill it, so the default is all tables.
    "ALTER TABLE shardwright_sys.provisional
        ADD COLUMN IF NOT EXISTS table_bits BIGINT UNSIGNED NOT NULL DEFAULT 18446744073709551615",
    // Recent compensations. `ended` is set, in UTC, after the compensation has committed.
    "CREATE TABLE IF NOT EXISTS shardwright_sys.compensated (
        gid BINARY(16) NOT NULL PRIMARY KEY,
        table_bits BIGINT UNSIGNED NOT NULL,
        ended DATETIME(6) NOT NULL DEFAULT '9999-12-31',
        KEY ended (ended, table_bits)
    ) ENGINE=InnoDB",
];

const MISSING: [u16; 2] = [ER_NO_SUCH_TABLE, ER_BAD_DB_ERROR];

/// Returns an SQL expression for the name of an internal named lock. Clients can take named locks too and
/// must not guess it, so it includes the cluster name, which is random and unreadable to clients.
pub fn lock_name(what: &str) -> String {
    let cluster = "COALESCE((SELECT MAX(cluster) FROM shardwright_sys.owner), '')";
    // Lock names are limited to 64 characters, and MySQL has removed MD5().
    format!("LEFT(SHA2(CONCAT('shardwright_{what}_', {cluster}), 256), 60)")
}

/// Returns an SQL expression for the named lock which shows that a connection grants the lock-check bypass
/// (`txn::undo`). `connection_id` is an SQL expression too.
pub fn bypass_lock_name(connection_id: &str) -> String {
    format!("CONCAT('shardwright_bypass_', {connection_id})")
}

/// Creates the system tables, for setups with a single shard account.
pub async fn prepare_system(login: &Login) -> Result<(), ShardError> {
    ManagementConn::connect(login).await?.prepare_system().await
}

impl ManagementConn {
    /// Creates the system tables unless they exist. Tables of a newer version are left unchanged.
    pub async fn prepare_system(&mut self) -> Result<(), ShardError> {
        let sql = "SELECT COALESCE(MAX(version), 0) FROM shardwright_sys.version";
        let version = match self.column(sql).await {
            Ok(rows) => rows.first().and_then(|v| v.parse().ok()).unwrap_or(0),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => 0,
            Err(e) => return Err(e),
        };
        if version >= VERSION {
            return Ok(());
        }
        // A former primary gets the upgrade by replication. Its own would be an errant transaction.
        if version > 0 && self.require_writable().await.is_err() {
            return Ok(());
        }
        let database = "CREATE DATABASE IF NOT EXISTS shardwright_sys CHARACTER SET utf8mb4";
        self.conn.run(database).await?;
        let has_binlog = self.conn.has(Capability::Binlog);
        let markers = REPLICATION
            .into_iter()
            .chain([MARKER_TABLE])
            .filter(|_| has_binlog);
        let can_compensate = self.conn.can_compensate();
        let validation = READ_VALIDATION.into_iter().filter(|_| can_compensate);
        let events = self
            .conn
            .has(Capability::StoredObjects)
            .then_some(EVENT_TABLE);
        let metadata = self
            .conn
            .has(Capability::NativeSql)
            .then_some(METADATA_TABLE);
        for sql in TABLES
            .into_iter()
            .chain(markers)
            .chain(validation)
            .chain(events)
            .chain(metadata)
        {
            self.conn.run(sql).await?;
        }
        let sql = format!("INSERT IGNORE INTO shardwright_sys.version VALUES ({VERSION})");
        self.conn.run(&sql).await.map(drop)
    }

    /// Returns the name of the cluster that owns the server, or `None` if it is unclaimed.
    pub async fn owner(&mut self) -> Result<Option<String>, ShardError> {
        let sql = "SELECT cluster FROM shardwright_sys.owner";
        match self.column(sql).await {
            Ok(rows) => Ok(rows.into_iter().next()),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns true if `cluster` owns the server, claiming the server first if it is unclaimed. A cluster
    /// that has no name yet may use any server.
    pub async fn belongs_to(&mut self, cluster: &str) -> Result<bool, ShardError> {
        if cluster.is_empty() {
            return Ok(true);
        }
        if let Some(owner) = self.owner().await? {
            return Ok(owner == cluster);
        }
        let name = quote_string(cluster);
        let sql = format!("INSERT IGNORE INTO shardwright_sys.owner (cluster) VALUES ({name})");
        self.conn.run(&sql).await?;
        // Another cluster may have claimed it first.
        Ok(self.owner().await?.as_deref() == Some(cluster))
    }

    /// Returns the shard number recorded on the server, or `None` if there is none yet.
    pub async fn shard_number(&mut self) -> Result<Option<u32>, ShardError> {
        match self.column("SELECT shard FROM shardwright_sys.place").await {
            Ok(rows) => Ok(rows.first().and_then(|n| n.parse().ok())),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns true if the server is recorded as `shard`, recording that first if it has no shard number.
    pub async fn claim_shard_number(&mut self, shard: u32) -> Result<bool, ShardError> {
        if let Some(known) = self.shard_number().await? {
            return Ok(known == shard);
        }
        let sql = format!("INSERT IGNORE INTO shardwright_sys.place (shard) VALUES ({shard})");
        self.conn.run(&sql).await?;
        Ok(self.shard_number().await? == Some(shard))
    }

    /// Assigns the server to `cluster`, regardless of its previous owner.
    pub async fn force_owner(&mut self, cluster: &str) -> Result<(), ShardError> {
        self.conn.run("DELETE FROM shardwright_sys.place").await?;
        if cluster.is_empty() {
            // The cluster has no name yet; it claims the server once it has one.
            return self
                .conn
                .run("DELETE FROM shardwright_sys.owner")
                .await
                .map(drop);
        }
        let name = quote_string(cluster);
        let sql = format!("REPLACE INTO shardwright_sys.owner (cluster) VALUES ({name})");
        self.conn.run(&sql).await.map(drop)
    }

    /// Releases `cluster`'s ownership of the server, so that another cluster can claim it.
    pub async fn release_ownership(&mut self, cluster: &str) -> Result<(), ShardError> {
        let name = quote_string(cluster);
        if self.owner().await?.as_deref() == Some(cluster) {
            self.conn.run("DELETE FROM shardwright_sys.place").await?;
        }
        let sql = format!("DELETE FROM shardwright_sys.owner WHERE cluster = {name}");
        self.conn.run(&sql).await.map(drop)
    }

    /// Returns the number of [`Self::record_metadata_changes`]; 0 if there is none.
    pub async fn metadata_changes(&mut self, cluster: &str) -> Result<u64, ShardError> {
        if !self.conn.has(Capability::NativeSql) {
            return Ok(0);
        }
        let name = quote_string(cluster);
        let sql =
            format!("SELECT applied FROM shardwright_sys.metadata_changes WHERE cluster = {name}");
        let rows = self.column(&sql).await?;
        Ok(rows.first().and_then(|n| n.parse().ok()).unwrap_or(0))
    }

    /// Records that the metadata of `cluster` has applied at least this many changes.
    pub async fn record_metadata_changes(
        &mut self,
        cluster: &str,
        applied: u64,
    ) -> Result<(), ShardError> {
        let name = quote_string(cluster);
        let sql = format!(
            "INSERT INTO shardwright_sys.metadata_changes VALUES ({name}, {applied}) \
             ON DUPLICATE KEY UPDATE applied = GREATEST(applied, {applied})"
        );
        self.conn.run_write(&sql).await.map(drop)
    }

    /// Returns the metadata that a restore has left for the cluster's first proxy; `None` if there is none.
    pub async fn restored_state(&mut self) -> Result<Option<String>, ShardError> {
        match self
            .column("SELECT piece FROM shardwright_sys.restored_state ORDER BY n")
            .await
        {
            Ok(pieces) => Ok(Some(pieces.concat())),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Drops the table that [`Self::restored_state`] reads.
    pub async fn drop_restored_state(&mut self) -> Result<(), ShardError> {
        let sql = "DROP TABLE IF EXISTS shardwright_sys.restored_state";
        self.conn.run_write(sql).await.map(drop)
    }

    /// Creates the role through which client accounts write commit decisions.
    pub async fn prepare_commit_role(&mut self) -> Result<(), ShardError> {
        if !self.conn.has(Capability::Grants) {
            return Ok(());
        }
        self.conn.await_replica().await?;
        for sql in [
            format!("CREATE ROLE IF NOT EXISTS {COMMIT_ROLE}"),
            format!("GRANT INSERT ON shardwright_sys.branch TO {COMMIT_ROLE}"),
            format!("GRANT INSERT ON shardwright_sys.provisional TO {COMMIT_ROLE}"),
            format!("GRANT INSERT ON shardwright_sys.stream_marker TO {COMMIT_ROLE}"),
            format!("GRANT SELECT ON shardwright_sys.snapshot TO {COMMIT_ROLE}"),
        ] {
            self.conn.run(&sql).await?;
        }
        self.create_user_variables_view().await
    }

    /// Lets an account commit distributed transactions. The internal account may also recover those of
    /// others.
    pub(super) async fn grant_commit_privileges(
        &mut self,
        name: AccountName,
    ) -> Result<(), ShardError> {
        let account = account(name);
        if name.id != super::AccountId::OWN {
            return self.grant_role(COMMIT_ROLE, &account).await;
        }
        for (privileges, table) in [
            ("SELECT, INSERT, DELETE", "branch"),
            ("SELECT", "provisional"),
            // For statements on a PostgreSQL shard's system tables that are not translated.
            ("CREATE TEMPORARY TABLES", "*"),
        ] {
            let sql = format!("GRANT {privileges} ON shardwright_sys.{table} TO {account}");
            self.conn.run(&sql).await?;
        }
        if self.conn.has(Capability::Binlog) {
            let sql =
                format!("GRANT SELECT, INSERT, UPDATE ON shardwright_sys.heartbeat TO {account}");
            self.conn.run(&sql).await?;
        }
        if self.conn.has(Capability::NativeSql) {
            let table = "shardwright_sys.metadata_changes";
            let sql = format!("GRANT SELECT, INSERT, UPDATE ON {table} TO {account}");
            self.conn.run(&sql).await?;
        }
        if self.conn.can_compensate() {
            let sql = format!("GRANT SELECT, UPDATE ON shardwright_sys.compensated TO {account}");
            self.conn.run(&sql).await?;
            // For the times that MariaDB does not log by itself.
            let sql = format!("GRANT INSERT ON shardwright_sys.stream_marker TO {account}");
            self.conn.run(&sql).await?;
        }
        if !self.mariadb {
            let sql = format!("GRANT XA_RECOVER_ADMIN ON *.* TO {account}");
            self.conn.run(&sql).await?;
        }
        Ok(())
    }
}

impl ServerConn {
    /// Like [`lock_name`]. An external server has no system tables, and no clients of the cluster.
    fn internal_lock_name(&self, what: &str) -> String {
        if self.is_external {
            quote_string(what)
        } else {
            lock_name(what)
        }
    }

    /// Acquires the internal named lock `what` of this shard within `wait_s` seconds, until the connection
    /// closes.
    pub async fn get_internal_lock(&mut self, what: &str, wait_s: u64) -> Result<bool, ShardError> {
        let sql = format!(
            "SELECT GET_LOCK({}, {wait_s})",
            self.internal_lock_name(what)
        );
        let response = self
            .run_system(&sql, EngineCommand::Lock, &[what, &wait_s.to_string()])
            .await?;
        Ok(response.number() == Some(1))
    }

    /// Releases a lock of [`Self::get_internal_lock`].
    pub async fn release_internal_lock(&mut self, what: &str) -> Result<(), ShardError> {
        let sql = format!("DO RELEASE_LOCK({})", self.internal_lock_name(what));
        self.run_system(&sql, EngineCommand::Unlock, &[what])
            .await
            .map(drop)
    }

    /// Returns the threads that hold any of these locks of [`Self::get_internal_lock`].
    pub async fn internal_lock_holders(
        &mut self,
        locks: &[String],
    ) -> Result<Vec<u64>, ShardError> {
        let holders = locks
            .iter()
            .map(|what| format!("IS_USED_LOCK({})", self.internal_lock_name(what)));
        let sql = format!("SELECT {}", Vec::from_iter(holders).join(", "));
        let rows = self
            .system_rows(&sql, EngineCommand::LockHolders, locks)
            .await?;
        Ok(rows
            .iter()
            .flatten()
            .filter_map(|thread| thread.parse().ok())
            .collect())
    }
}
