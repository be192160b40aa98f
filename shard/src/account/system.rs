//! `shardwright_sys`: the proxy's own tables on each shard, which no client sees.

use super::{Manager, account};
use crate::account::AccountName;
use crate::error::ShardError;
use crate::login::Login;
use crate::verbs::branch::COMMIT_ROLE;
use sql::ident::quote_string;

/// What each version adds to the one before it. All may run again: two proxies may start at once.
const VERSIONS: [&[&str]; 5] = [
    &[
        // Home's decision on a transaction over several shards; whoever inserts first decides.
        "CREATE TABLE IF NOT EXISTS shardwright_sys.branch (
        gid BINARY(16) NOT NULL PRIMARY KEY,
        state ENUM('committed', 'aborted') NOT NULL,
        decided TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP
     ) ENGINE=InnoDB",
        // Empty: to read it begins a snapshot.
        "CREATE TABLE IF NOT EXISTS shardwright_sys.snapshot (n INT NOT NULL PRIMARY KEY) ENGINE=InnoDB",
    ],
    // How far redistributions are that read rows here.
    &["CREATE TABLE IF NOT EXISTS shardwright_sys.reshard (
        job BIGINT UNSIGNED NOT NULL,
        direction ENUM('there', 'back') NOT NULL,
        table_id BIGINT UNSIGNED NOT NULL,
        place MEDIUMTEXT NOT NULL,
        copied_rows BIGINT UNSIGNED NOT NULL,
        PRIMARY KEY (job, direction, table_id)
     ) ENGINE=InnoDB"],
    &[
        // Branches that have committed here and are undone if home has not.
        "CREATE TABLE IF NOT EXISTS shardwright_sys.provisional (
        gid BINARY(16) NOT NULL PRIMARY KEY,
        obstacle VARCHAR(500) NULL
     ) ENGINE=InnoDB",
        // Undo tables, and until when somebody relies on them.
        "CREATE TABLE IF NOT EXISTS shardwright_sys.imaged (
        images VARCHAR(64) NOT NULL PRIMARY KEY,
        needed_until TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP
     ) ENGINE=InnoDB",
    ],
    // The cluster that has the server.
    &["CREATE TABLE IF NOT EXISTS shardwright_sys.owner (
        one TINYINT NOT NULL PRIMARY KEY DEFAULT 1,
        cluster VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL
     ) ENGINE=InnoDB"],
    // The shard of it that the server is: replicas and copies say the same.
    &["CREATE TABLE IF NOT EXISTS shardwright_sys.place (
        one TINYINT NOT NULL PRIMARY KEY DEFAULT 1,
        shard INT UNSIGNED NOT NULL
     ) ENGINE=InnoDB"],
];
/// ER_NO_SUCH_TABLE, ER_BAD_DB_ERROR.
const MISSING: [u16; 2] = [1146, 1049];

/// The name of a lock of the proxies on a server, as an expression. Clients may ask for locks too, and must
/// not guess it: the name of the cluster is part of it, which is random and which no client can read.
pub fn lock_name(what: &str) -> String {
    let cluster = "COALESCE((SELECT MAX(cluster) FROM shardwright_sys.owner), '')";
    // Names have 64 characters at most, and MySQL has no MD5() any more.
    format!("LEFT(SHA2(CONCAT('shardwright_{what}_', {cluster}), 256), 60)")
}

/// Makes the proxy's own tables with the only account that there is.
pub async fn prepare_system(login: &Login) -> Result<(), ShardError> {
    Manager::connect(login).await?.prepare_system().await
}

impl Manager {
    /// Makes the proxy's own tables, or brings them to this version. A later version's are left as they are.
    pub async fn prepare_system(&mut self) -> Result<(), ShardError> {
        let sql = "SELECT COALESCE(MAX(version), 0) FROM shardwright_sys.version";
        let version = match self.column(sql).await {
            Ok(rows) => rows.first().and_then(|v| v.parse().ok()).unwrap_or(0),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => 0,
            Err(e) => return Err(e),
        };
        if version >= VERSIONS.len() {
            return Ok(());
        }
        let database = "CREATE DATABASE IF NOT EXISTS shardwright_sys CHARACTER SET utf8mb4";
        self.conn.run(database).await?;
        let versions = "CREATE TABLE IF NOT EXISTS shardwright_sys.version \
                        (version INT UNSIGNED NOT NULL PRIMARY KEY) ENGINE=InnoDB";
        self.conn.run(versions).await?;
        for (n, statements) in VERSIONS.iter().enumerate().skip(version) {
            for sql in *statements {
                self.conn.run(sql).await?;
            }
            let sql = format!(
                "INSERT IGNORE INTO shardwright_sys.version VALUES ({})",
                n + 1
            );
            self.conn.run(&sql).await?;
        }
        Ok(())
    }

    /// The name of the cluster that has the server; `None` if no cluster has it.
    pub async fn owner(&mut self) -> Result<Option<String>, ShardError> {
        let sql = "SELECT cluster FROM shardwright_sys.owner";
        match self.column(sql).await {
            Ok(rows) => Ok(rows.into_iter().next()),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// True if the server is this cluster's. One that no cluster has is this one's from now on. A cluster
    /// without a name yet may use any.
    pub async fn belongs_to(&mut self, cluster: &str) -> Result<bool, ShardError> {
        if cluster.is_empty() {
            return Ok(true);
        }
        if let Some(owner) = self.owner().await? {
            return Ok(owner == cluster);
        }
        let name = quote_string(cluster, false);
        let sql = format!("INSERT IGNORE INTO shardwright_sys.owner (cluster) VALUES ({name})");
        self.conn.run(&sql).await?;
        // Another cluster may have been faster.
        Ok(self.owner().await?.as_deref() == Some(cluster))
    }

    /// The number of the shard whose rows the server has; `None` if it has said of none yet.
    pub async fn place(&mut self) -> Result<Option<u32>, ShardError> {
        match self.column("SELECT shard FROM shardwright_sys.place").await {
            Ok(rows) => Ok(rows.first().and_then(|n| n.parse().ok())),
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// True if the server is this shard of its cluster. One that was none yet is this one from now on.
    pub async fn is_place_of(&mut self, shard: u32) -> Result<bool, ShardError> {
        if let Some(known) = self.place().await? {
            return Ok(known == shard);
        }
        let sql = format!("INSERT IGNORE INTO shardwright_sys.place (shard) VALUES ({shard})");
        self.conn.run(&sql).await?;
        Ok(self.place().await? == Some(shard))
    }

    /// Makes the server a cluster's, whosever it was.
    pub async fn take_for(&mut self, cluster: &str) -> Result<(), ShardError> {
        self.conn.run("DELETE FROM shardwright_sys.place").await?;
        if cluster.is_empty() {
            // It has no name yet, and takes the server when it has one.
            return self
                .conn
                .run("DELETE FROM shardwright_sys.owner")
                .await
                .map(drop);
        }
        let name = quote_string(cluster, false);
        let sql = format!("REPLACE INTO shardwright_sys.owner (cluster) VALUES ({name})");
        self.conn.run(&sql).await.map(drop)
    }

    /// The cluster has left the server, which may be another one's now.
    pub async fn leave_to_others(&mut self, cluster: &str) -> Result<(), ShardError> {
        let name = quote_string(cluster, false);
        if self.owner().await?.as_deref() == Some(cluster) {
            self.conn.run("DELETE FROM shardwright_sys.place").await?;
        }
        let sql = format!("DELETE FROM shardwright_sys.owner WHERE cluster = {name}");
        self.conn.run(&sql).await.map(drop)
    }

    /// The role by which clients' accounts write decisions.
    pub async fn prepare_commit_role(&mut self) -> Result<(), ShardError> {
        for sql in [
            format!("CREATE ROLE IF NOT EXISTS {COMMIT_ROLE}"),
            format!("GRANT INSERT ON shardwright_sys.branch TO {COMMIT_ROLE}"),
            format!("GRANT INSERT ON shardwright_sys.provisional TO {COMMIT_ROLE}"),
            format!("GRANT SELECT ON shardwright_sys.snapshot TO {COMMIT_ROLE}"),
        ] {
            self.conn.run(&sql).await?;
        }
        self.show_own_variables().await
    }

    /// Lets an account commit transactions over several shards; the process's own ends those of others too.
    pub(super) async fn may_commit(&mut self, name: AccountName) -> Result<(), ShardError> {
        let account = account(name);
        if name.id != super::AccountId::OWN {
            let sql = format!("GRANT {COMMIT_ROLE} TO {account}");
            return self.conn.run(&sql).await.map(drop);
        }
        for (privileges, table) in [
            ("SELECT, INSERT, DELETE", "branch"),
            ("SELECT", "provisional"),
        ] {
            let sql = format!("GRANT {privileges} ON shardwright_sys.{table} TO {account}");
            self.conn.run(&sql).await?;
        }
        if !self.mariadb {
            let sql = format!("GRANT XA_RECOVER_ADMIN ON *.* TO {account}");
            self.conn.run(&sql).await?;
        }
        Ok(())
    }
}
