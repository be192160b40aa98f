//! The server that receives one shard: the checks that protect other data, and its new identity.

use super::journal::{self, EntryKind};
use super::{base_of, handoff};
use crate::error::{BackupError, failed, refused};
use crate::restore_points::PointPlan;
use catalog::backup::BackupMethod;
use catalog::stream::CHUNK_TABLE;
use catalog::{Catalog, ShardId, State};
use dump::{account_names, user_databases};
use errors::number::{ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE};
use ha::server::ReplicationConn;
use instance::{InstanceConn, InstanceLogin};
use mysql_async::prelude::{FromValue, Queryable};
use shard::management_privileges::{PrivilegeShortfall, RESTORE};
use shard::{GtidSet, HeldPrivileges};
use sql::Flavor;
use sql::literal::quote_string;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The connection is idle while the other shards are restored. A server that annotates row events would log
/// the whole text of a BINLOG statement once for each statement in it.
const SESSION: &str = "SET NAMES utf8mb4, wait_timeout = 2147483, lock_wait_timeout = 60, sql_log_bin = 1 \
    /*M! , max_statement_time = 0, binlog_annotate_row_events = 0 */ \
    /*!80017 , information_schema_stats_expiry = 0, binlog_rows_query_log_events = 0 */";
/// Global variables, with their values during a restore. Events must not change rows meanwhile, MySQL
/// creates most functions only if it trusts their creator, and a connection gets its packet limit at login.
const GLOBALS: [(&str, &str); 3] = [
    ("max_allowed_packet", "1073741824"),
    ("event_scheduler", "OFF"),
    ("log_bin_trust_function_creators", "ON"),
];

pub(super) async fn connect(
    login: &InstanceLogin,
    host: &str,
    port: u16,
) -> Result<InstanceConn, BackupError> {
    let mut conn = log_in(login, host, port).await?;
    conn.run(SESSION).await?;
    Ok(conn)
}

pub(super) async fn log_in(
    login: &InstanceLogin,
    host: &str,
    port: u16,
) -> Result<InstanceConn, BackupError> {
    let connected =
        tokio::time::timeout(CONNECT_TIMEOUT, InstanceConn::connect(login, host, port)).await;
    let connected = connected.map_err(failed).and_then(|conn| Ok(conn?));
    connected.map_err(|error| error.on("cannot connect"))
}

/// Returns the first column of a query's first row; `None` without a row, or if the table is missing.
pub(super) async fn value<T: FromValue + Send + 'static>(
    conn: &mut InstanceConn,
    sql: &str,
) -> Result<Option<T>, BackupError> {
    match conn.conn.query_first::<(Option<T>,), _>(sql).await {
        Err(mysql_async::Error::Server(e))
            if [ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE].contains(&e.code) =>
        {
            Ok(None)
        }
        row => Ok(row?.and_then(|(value,)| value)),
    }
}

/// A server that has passed the checks.
pub(super) struct RestoreTarget {
    /// The shard and the address, for messages.
    pub label: String,
    pub conn: InstanceConn,
    pub login: InstanceLogin,
    pub address: (String, u16),
    /// The statement that reverts [`GLOBALS`].
    reset: Option<String>,
}

impl RestoreTarget {
    /// Connects to the server for a shard of `plan`, and checks that it may be overwritten.
    pub(super) async fn check(
        login: &InstanceLogin,
        address: &(String, u16),
        catalog: &Catalog,
        plan: &PointPlan<'_>,
        shard: ShardId,
    ) -> Result<Self, BackupError> {
        let mariadb = plan.manifest.mariadb;
        let chain = &plan.shards[&shard];
        let label = format!(
            "shard {} at {}:{}",
            catalog.shard_name(shard),
            address.0,
            address.1
        );
        let checked = async {
            let mut conn = log_in(login, &address.0, address.1).await?;
            if conn.mariadb != mariadb {
                return refused(format!(
                    "the backup needs a {} server",
                    if mariadb { "MariaDB" } else { "MySQL" }
                ));
            }
            // The session settings already need one of the privileges.
            check_privileges(&mut conn).await?;
            conn.run(SESSION).await?;
            let case: Option<u8> = value(&mut conn, "SELECT @@lower_case_table_names").await?;
            if case != Some(catalog.lower_case_names.into()) {
                return refused(format!(
                    "lower_case_table_names must be {}",
                    u8::from(catalog.lower_case_names)
                ));
            }
            let mut conn = ReplicationConn::new(conn).await?;
            let status = conn.status().await?;
            let is_replicating = status.source.is_some_and(|source| source.is_applying);
            if is_replicating || !status.is_writable {
                return refused("the server is a replica, or read-only");
            }
            match base_of(chain)?.method {
                BackupMethod::Logical => check_empty(&mut conn).await?,
                BackupMethod::Physical => check_extracted(&mut conn, chain.backup, shard).await?,
            }
            Ok(conn.into_inner())
        };
        Ok(Self {
            conn: checked.await.map_err(|error| error.on(&label))?,
            label,
            login: login.clone(),
            address: address.clone(),
            reset: None,
        })
    }

    /// Marks the server, records its own accounts, and sets [`GLOBALS`].
    pub(super) async fn begin(&mut self) -> Result<(), BackupError> {
        let conn = &mut self.conn;
        journal::create(conn).await?;
        if journal::read(conn, EntryKind::OwnAccount).await?.is_empty() {
            let accounts = account_names(conn).await?.into_iter();
            let own = accounts.map(|(_, name)| (name, String::new())).collect();
            journal::write(conn, EntryKind::OwnAccount, &own).await?;
        }
        // A restore that was killed has not reverted them.
        let mut before = journal::read(conn, EntryKind::Global).await?;
        for (name, _) in GLOBALS {
            let now: Option<String> =
                value(conn, &format!("SELECT CONCAT(@@global.{name})")).await?;
            if let Some(now) = now.filter(|now| now != "DISABLED") {
                before.entry(name.to_string()).or_insert(now);
            }
        }
        journal::write(conn, EntryKind::Global, &before).await?;
        let reverted = before
            .iter()
            .map(|(name, value)| format!("GLOBAL {name} = {value}"));
        self.reset = Some(format!("SET {}", Vec::from_iter(reverted).join(", ")));
        for (name, wanted) in GLOBALS
            .iter()
            .filter(|(name, _)| before.contains_key(*name))
        {
            conn.run(&format!("SET GLOBAL {name} = {wanted}")).await?;
        }
        Ok(())
    }

    /// Ends what a physical copy has inherited from its source.
    pub(super) async fn adopt_extracted_files(&mut self) -> Result<(), BackupError> {
        // The replay applies those that commit.
        self.conn.roll_back_prepared().await?;
        Ok(self.conn.run("RESET REPLICA ALL").await?)
    }

    /// Drops what an earlier restore has loaded.
    pub(super) async fn clear(&mut self) -> Result<(), BackupError> {
        let conn = &mut self.conn;
        journal::forget_progress(conn).await?;
        conn.run("SET SESSION foreign_key_checks = 0").await?;
        for database in user_databases(conn).await? {
            if database != journal::DATABASE {
                conn.run(&format!("DROP DATABASE {database}")).await?;
            }
        }
        Ok(())
    }

    /// Opens another connection.
    pub(super) async fn connect(&self) -> Result<InstanceConn, BackupError> {
        connect(&self.login, &self.address.0, self.address.1).await
    }

    /// Reverts the global variables, on a new connection because a failed restore leaves the others in use.
    pub(super) async fn reset_globals(&self) {
        let Some(reset) = &self.reset else { return };
        let done = async { self.connect().await?.run(reset).await.map_err(failed) };
        let done = tokio::time::timeout(2 * CONNECT_TIMEOUT, done).await;
        if let Err(error) = done.map_err(failed).and_then(|result| result) {
            tracing::warn!(server = self.label, %error, reset, "cannot revert global variables");
        }
    }

    /// Gives the server to the cluster of `state`. Returns a note about events that do not run.
    pub(super) async fn finish(&mut self, state: &State) -> Result<Option<String>, BackupError> {
        let conn = &mut self.conn;
        let cluster = quote_string(&state.catalog.cluster);
        conn.run("SET SESSION foreign_key_checks = 0").await?;
        for database in user_databases(conn).await? {
            if catalog::reshard::is_shadow_database(database.trim_matches('`')) {
                conn.run(&format!("DROP DATABASE {database}")).await?;
            }
        }
        for sql in [
            "DELETE FROM shardwright_sys.reshard",
            &format!("DROP TABLE IF EXISTS shardwright_sys.{CHUNK_TABLE}"),
            &format!("REPLACE INTO shardwright_sys.owner (cluster) VALUES ({cluster})"),
        ] {
            conn.run(sql).await?;
        }
        handoff::leave_state(conn, state).await?;
        let sql = "SELECT COALESCE(GROUP_CONCAT(EVENT_SCHEMA, '.', EVENT_NAME), '') AS names \
            FROM information_schema.EVENTS WHERE STATUS LIKE '%SIDE_DISABLED'";
        let names = value::<String>(conn, sql)
            .await?
            .filter(|names| !names.is_empty());
        let label = &self.label;
        Ok(names.map(|names| {
            format!("{label}: events from a replica are disabled; run ALTER EVENT ... ENABLE for {names}")
        }))
    }

    /// Removes the journal. From now on the server's data is protected from other restores.
    pub(super) async fn release(&mut self) -> Result<(), BackupError> {
        Ok(self
            .conn
            .run(&format!("DROP DATABASE {}", journal::DATABASE))
            .await?)
    }
}

/// Returns the transactions of an extracted MySQL clone.
pub(super) async fn clone_position(conn: &mut InstanceConn) -> Result<GtidSet, BackupError> {
    let purged: Option<String> = value(conn, "SELECT @@global.gtid_purged").await?;
    purged.unwrap_or_default().parse().map_err(failed)
}

async fn check_privileges(conn: &mut InstanceConn) -> Result<(), BackupError> {
    let version: Option<String> = value(conn, "SELECT VERSION()").await?;
    let flavor = Flavor::from_version(&version.unwrap_or_default());
    let grants: Vec<String> = conn.conn.query("SHOW GRANTS").await?;
    let held = HeldPrivileges::parse(&grants);
    match PrivilegeShortfall::of(&held, flavor, |feature| *feature == RESTORE) {
        Some(shortfall) => refused(format!("the account {shortfall}")),
        None => Ok(()),
    }
}

async fn check_empty(conn: &mut InstanceConn) -> Result<(), BackupError> {
    let mut databases = user_databases(conn).await?;
    if databases.iter().any(|name| name == journal::DATABASE) && !handoff::has_proxies(conn).await?
    {
        return Ok(());
    }
    // MariaDB's installer creates it.
    let test_table = "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'test' LIMIT 1";
    if value::<u8>(conn, test_table).await?.is_none() {
        databases.retain(|name| name != "`test`");
    }
    match databases.first() {
        Some(name) => refused(format!(
            "the server is not empty: it has the database {name}; use a new server"
        )),
        None => Ok(()),
    }
}

/// Checks that the server runs on the files of this copy, and has not logged anything since.
async fn check_extracted(
    conn: &mut InstanceConn,
    backup: &str,
    shard: ShardId,
) -> Result<(), BackupError> {
    let name: Option<String> =
        value(conn, "SELECT name FROM shardwright_sys.physical_backup").await?;
    let place: Option<u32> = value(conn, "SELECT shard FROM shardwright_sys.place").await?;
    let is_unchanged = if conn.mariadb {
        "SELECT 1 FROM DUAL WHERE @@global.gtid_binlog_pos = ''"
    } else {
        "SELECT 1 FROM DUAL WHERE GTID_SUBSET(@@global.gtid_executed, @@global.gtid_purged)"
    };
    let is_new =
        value::<u8>(conn, is_unchanged).await?.is_some() && !handoff::has_proxies(conn).await?;
    let has_begun = user_databases(conn)
        .await?
        .iter()
        .any(|name| name == journal::DATABASE);
    if name.as_deref() == Some(backup)
        && place.is_none_or(|id| id == shard.0)
        && is_new
        && !has_begun
    {
        return Ok(());
    }
    refused(format!(
        "{backup} is a physical backup, and the server was not just started on this shard's files of it: \
         see shardctl backup extract --help"
    ))
}

/// Fails if two addresses lead to one server.
pub(super) async fn check_distinct(targets: &mut [RestoreTarget]) -> Result<(), BackupError> {
    for target in targets {
        if value::<u8>(
            &mut target.conn,
            "SELECT GET_LOCK('shardwright_restore', 0)",
        )
        .await?
            != Some(1)
        {
            return refused(format!(
                "{}: the server is given for another shard or restore too",
                target.label
            ));
        }
    }
    Ok(())
}
