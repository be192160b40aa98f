//! Creates and drops undo tables and their triggers on a shard. Every operation is safe to interrupt at any
//! point and to start from several proxies at once.

use super::foreign_key_locks::ForeignKeyTrigger;
use super::lock_bypass::LockBypass;
use super::name::{
    EVENTS, PROVISIONAL, SCHEMA, lock_table_of, revoke_on_system_tables, table_hash, trigger,
    undo_table,
};
use super::user_triggers::WRAPPER_KINDS;
use super::{IsStable, NotUndoable, UndoTable, foreign_key_triggers, retention, table_metadata};
use catalog::TableName;
use shard::account::lock_name;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_qualified, quote_string};
use std::time::Duration;

/// The named lock that serializes creating and dropping undo tables and triggers on a server.
const LOCK: &str = "undo";
/// Timeout for taking that lock.
const LOCK_S: u32 = 5;
/// How often a transaction that waits for the lock checks whether it blocks the holder.
const CHECKS_PER_S: u32 = 10;
/// The transaction yields once the holder has waited this long for the table, well before the holder times
/// out.
const YIELD_AFTER_MS: u32 = 200;

/// The result of enabling or disabling a table's undo log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UndoSetup {
    /// The change is in effect.
    Ready,
    /// Changes to the table cannot be undone.
    Unsupported(NotUndoable),
    /// The shard has no such table.
    Missing,
    /// The server refused, with this message.
    Refused(String),
    /// The table is in use, or another proxy holds the setup lock. A retry may succeed. Holds the reason.
    Busy(String),
}

/// Creates a table's undo table and triggers where missing, and retains them for `retention` from now.
pub async fn enable_undo_log(
    conn: &mut ServerConn,
    table: &TableName,
    retention: Duration,
    is_stable: IsStable<'_>,
) -> Result<UndoSetup, ShardError> {
    let is_locked = lock(conn).await?;
    enable_under_lock(conn, is_locked, table, retention, is_stable).await
}

/// Like [`enable_undo_log`], for a transaction that may already have used the table. It does not wait for a
/// session that is creating the triggers and waiting for the table: with a stream of such transactions, the
/// triggers would never be created.
pub async fn enable_undo_log_or_yield(
    conn: &mut ServerConn,
    table: &TableName,
    retention: Duration,
    is_stable: IsStable<'_>,
) -> Result<UndoSetup, ShardError> {
    let name = lock_name(LOCK);
    let try_lock = format!("SELECT GET_LOCK({name}, 1 / {CHECKS_PER_S})");
    // The names of a table's triggers end with the same hash.
    let holder_waits = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK({name}) AND STATE = \
         'Waiting for table metadata lock' AND TIME_MS > {YIELD_AFTER_MS} AND INFO LIKE '%{:016x}%'",
        table_hash(table)
    );
    let mut is_locked = false;
    for _ in 0..LOCK_S * CHECKS_PER_S {
        is_locked = conn.run(&try_lock).await?.number() == Some(1);
        if is_locked || conn.run(&holder_waits).await?.number() != Some(0) {
            break;
        }
    }
    enable_under_lock(conn, is_locked, table, retention, is_stable).await
}

async fn enable_under_lock(
    conn: &mut ServerConn,
    is_locked: bool,
    table: &TableName,
    retention: Duration,
    is_stable: IsStable<'_>,
) -> Result<UndoSetup, ShardError> {
    if !is_locked {
        return Ok(UndoSetup::Busy(
            "another proxy is creating or dropping undo triggers".into(),
        ));
    }
    let done = match create(conn, table, is_stable).await {
        Ok(UndoSetup::Ready) => retention::note(conn, table, retention)
            .await
            .map(|()| UndoSetup::Ready),
        other => other,
    };
    unlock(conn).await?;
    classify_error(done)
}

/// Returns true if a table's undo log is complete, and retained for so long that a proxy may rely on it. This
/// takes no lock and writes nothing, so any number of sessions can do it after a restart or a failover.
pub async fn is_undo_log_ready(
    conn: &mut ServerConn,
    table: &TableName,
    retention: Duration,
    is_stable: IsStable<'_>,
) -> Result<bool, ShardError> {
    let check = async {
        if !retention::is_fresh(conn, table, retention).await? {
            return Ok(false);
        }
        match survey(conn, table).await? {
            Ok(found) if found.is_logging() => {
                foreign_key_triggers::are_current(conn, &found.undo, found.for_keys, is_stable)
                    .await
            }
            _ => Ok(false),
        }
    };
    match check.await {
        // The setup classifies the error if it recurs.
        Err(ShardError::Server { .. }) => Ok(false),
        other => other,
    }
}

/// What a table's undo log needs on a shard, and what exists of it.
struct Survey {
    undo: UndoTable,
    /// True if the undo table exists and matches the table.
    fits: bool,
    /// Names of the table's own undo triggers that exist.
    existing: Vec<String>,
    /// Name and CREATE statement of those that it needs.
    wanted: Vec<(String, String)>,
    for_keys: Vec<ForeignKeyTrigger>,
}

impl Survey {
    fn is_logging(&self) -> bool {
        self.fits
            && self
                .wanted
                .iter()
                .all(|(name, _)| self.existing.contains(name))
    }
}

/// Reads the state of a table's undo log, or why it can have none.
async fn survey(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Result<Survey, UndoSetup>, ShardError> {
    let mut undo = match read(conn, table).await? {
        None => return Ok(Err(UndoSetup::Missing)),
        Some(Err(why)) => return Ok(Err(UndoSetup::Unsupported(why))),
        Some(Ok(undo)) => undo,
    };
    let fits = comment(conn, table).await? == Some(undo.comment());
    // Existing triggers contain the stored secret, so a new one is generated only with new triggers.
    let stored = stored_bypass(conn, &undo).await?;
    undo.bypass = stored.or_else(|| LockBypass::new().filter(|_| !fits));
    let existing = triggers(conn, table, &[&WRAPPER_KINDS[..], &EVENTS].concat()).await?;
    let isolation = texts(conn, "SHOW VARIABLES LIKE 'innodb_snapshot_isolation'").await?;
    let wanted = undo.triggers(!isolation.is_empty());
    let for_keys = foreign_key_triggers::wanted(conn, &undo, !isolation.is_empty()).await?;
    let survey = |for_keys| Survey {
        undo,
        fits,
        existing,
        wanted,
        for_keys,
    };
    Ok(for_keys.map(survey).map_err(UndoSetup::Unsupported))
}

async fn create(
    conn: &mut ServerConn,
    table: &TableName,
    is_stable: IsStable<'_>,
) -> Result<UndoSetup, ShardError> {
    let found = match survey(conn, table).await? {
        Ok(found) => found,
        Err(outcome) => return Ok(outcome),
    };
    let is_logging = found.is_logging();
    let Survey {
        undo,
        fits,
        existing,
        wanted,
        for_keys,
    } = found;
    if is_logging {
        foreign_key_triggers::create(conn, &undo, for_keys, is_stable).await?;
        return Ok(UndoSetup::Ready);
    }
    if statement_based(conn).await? {
        let why = "binlog_format is STATEMENT, with which replicas would record a different undo log; set \
            it to ROW or MIXED";
        return Ok(UndoSetup::Refused(why.into()));
    }
    // An existing undo table belongs to a different table definition.
    if !fits && let Some(why) = remove(conn, table).await? {
        return Ok(UndoSetup::Busy(why));
    }
    let tables = undo.create_lock_table().into_iter().chain([undo.create()]);
    for sql in tables.chain(undo.grant()) {
        conn.run_write(&sql).await?;
    }
    for (name, sql) in wanted {
        if fits && existing.contains(&name) {
            continue;
        }
        // A trigger with this name may be on a table that previously had this table's name. A trigger on this
        // table is replaced atomically instead, because others rely on it.
        if !existing.contains(&name) {
            let name = quote_qualified(&table.database, &name);
            conn.run_write(&format!("DROP TRIGGER IF EXISTS {name}"))
                .await?;
        }
        conn.run_write(&sql).await?;
    }
    foreign_key_triggers::create(conn, &undo, for_keys, is_stable).await?;
    Ok(UndoSetup::Ready)
}

async fn statement_based(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let sql = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format')";
    let values = texts(conn, sql).await?;
    let has = |value: &str| values.iter().flatten().any(|v| v == value);
    Ok(has("STATEMENT") && has("ON"))
}

/// Drops a table's undo table and triggers, if any, before a schema change. This includes its triggers that
/// serve other tables.
pub async fn disable_undo_log(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<UndoSetup, ShardError> {
    if !lock(conn).await? {
        return Ok(UndoSetup::Busy(
            "another proxy is creating or dropping undo triggers".into(),
        ));
    }
    let done = match remove(conn, table).await {
        Ok(None) => foreign_key_triggers::drop_from(conn, table)
            .await
            .map(|()| None),
        other => other,
    };
    unlock(conn).await?;
    classify_error(done.map(|busy| busy.map_or(UndoSetup::Ready, UndoSetup::Busy)))
}

/// Drops a table's triggers, so that logging stops, and then its undo table and lock table. If some undo log
/// entries may still be needed, returns the reason instead, and their rows stay locked.
pub(super) async fn remove(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Option<String>, ShardError> {
    let log_table = undo_table(table);
    if comment(conn, table).await?.is_none() {
        // Triggers outlive an undo table that was dropped directly on the server.
        if !triggers(conn, table, &EVENTS).await?.is_empty() {
            withdraw(conn, table).await?;
        }
        drop_triggers(conn, table, &[&WRAPPER_KINDS[..], &EVENTS].concat()).await?;
        return Ok(None);
    }
    let sql = format!(
        "SELECT COUNT(*) FROM (SELECT 1 FROM {PROVISIONAL} AS p JOIN {log_table} AS k ON k.undo_gid = p.gid \
         LIMIT 1) AS needed"
    );
    let in_doubt = || {
        Ok(Some(
            "a transaction that changed the table is in doubt".into(),
        ))
    };
    if conn.run(&sql).await?.number() != Some(0) {
        return in_doubt();
    }
    withdraw(conn, table).await?;
    drop_triggers(conn, table, &EVENTS).await?;
    // Check again: DROP TRIGGER has waited for open transactions.
    if conn.run(&sql).await?.number() != Some(0) {
        return in_doubt();
    }
    // Drop the wrapper triggers only now, because an undo needs them.
    drop_triggers(conn, table, &WRAPPER_KINDS).await?;
    foreign_key_triggers::drop_serving(conn, table).await?;
    foreign_key_triggers::revoke_on(conn, table).await?;
    foreign_key_triggers::revoke(conn, &revoke_on_system_tables(table)).await?;
    let lock_table = lock_table_of(&log_table);
    let sql = format!("DROP TABLE IF EXISTS {lock_table}, {log_table}");
    conn.run_write(&sql).await?;
    Ok(None)
}

/// Stops other tables' triggers and other sessions from relying on a table's undo triggers.
async fn withdraw(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    retention::forget(conn, table).await?;
    foreign_key_triggers::refuse_cascades(conn, table).await
}

async fn drop_triggers(
    conn: &mut ServerConn,
    table: &TableName,
    kinds: &[&str],
) -> Result<(), ShardError> {
    for trigger in triggers(conn, table, kinds).await? {
        let name = quote_qualified(&table.database, &trigger);
        conn.run_write(&format!("DROP TRIGGER IF EXISTS {name}"))
            .await?;
    }
    Ok(())
}

pub(super) async fn lock(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let sql = format!("SELECT GET_LOCK({}, {LOCK_S})", lock_name(LOCK));
    Ok(conn.run(&sql).await?.number() == Some(1))
}

pub(super) async fn unlock(conn: &mut ServerConn) -> Result<(), ShardError> {
    let sql = format!("DO RELEASE_LOCK({})", lock_name(LOCK));
    conn.run(&sql).await.map(drop)
}

/// Converts server errors: lock wait timeouts and deadlocks are transient, all others are permanent.
fn classify_error(done: Result<UndoSetup, ShardError>) -> Result<UndoSetup, ShardError> {
    match done {
        Err(ShardError::Server { err, .. }) if [1205, 1213].contains(&err.code) => {
            Ok(UndoSetup::Busy(err.message))
        }
        Err(ShardError::Server { err, .. }) => Ok(UndoSetup::Refused(err.message)),
        other => other,
    }
}

pub(super) async fn texts(
    conn: &mut ServerConn,
    sql: &str,
) -> Result<Vec<Vec<String>>, ShardError> {
    let result = conn.run(sql).await?;
    result.text_rows().map_err(|e| conn.broken(e))
}

/// Returns the names of the table's undo triggers of these kinds.
async fn triggers(
    conn: &mut ServerConn,
    table: &TableName,
    kinds: &[&str],
) -> Result<Vec<String>, ShardError> {
    let names = kinds
        .iter()
        .map(|kind| format!("'{}'", trigger(table, kind)));
    let names: Vec<String> = names.collect();
    let sql = format!(
        "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME IN ({})",
        quote_string(&table.database, false),
        quote_string(&table.table, false),
        names.join(", ")
    );
    Ok(texts(conn, &sql).await?.concat())
}

/// Returns the names of the triggers that a table lacks although it has an undo table.
pub(super) async fn absent(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Vec<String>, ShardError> {
    let (Some(_), Some(Ok(undo))) = (comment(conn, table).await?, read(conn, table).await?) else {
        return Ok(Vec::new());
    };
    let present = triggers(conn, table, &[&WRAPPER_KINDS[..], &EVENTS].concat()).await?;
    let expected = undo.triggers(false).into_iter().map(|(name, _)| name);
    Ok(expected.filter(|name| !present.contains(name)).collect())
}

/// Reads a table's definition from the server and derives its undo table. Returns `None` if the table does
/// not exist.
pub(super) async fn read(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Option<Result<UndoTable, NotUndoable>>, ShardError> {
    let Some(info) = schema::read::table(conn, table).await? else {
        return Ok(None);
    };
    let metadata = table_metadata::read(conn, table).await?;
    Ok(Some(UndoTable::of(table, &info.definition, &metadata)))
}

/// Returns the server's estimate of a table's average row length in bytes. An empty table, which a load is
/// about to fill, has no estimate: strings then count as their declared length, up to 255, and other columns
/// as 8.
pub async fn row_bytes(conn: &mut ServerConn, table: &TableName) -> Result<u64, ShardError> {
    let is_it = format!(
        "TABLE_SCHEMA = {} AND TABLE_NAME = {}",
        quote_string(&table.database, false),
        quote_string(&table.table, false)
    );
    let sql = format!(
        "SELECT IF(AVG_ROW_LENGTH > 0, AVG_ROW_LENGTH, \
         (SELECT SUM(LEAST(COALESCE(CHARACTER_MAXIMUM_LENGTH, 8), 255)) \
         FROM information_schema.COLUMNS WHERE {is_it})) FROM information_schema.TABLES WHERE {is_it}"
    );
    Ok(conn.run(&sql).await?.number().unwrap_or(0))
}

/// Returns the comment of a table's undo table, if that exists.
async fn comment(conn: &mut ServerConn, table: &TableName) -> Result<Option<String>, ShardError> {
    let all = undo_tables(conn).await?;
    let name = undo_table(table);
    let found = all.into_iter().find(|(t, _)| *t == name);
    Ok(found.map(|(_, comment)| comment))
}

async fn stored_bypass(
    conn: &mut ServerConn,
    undo: &UndoTable,
) -> Result<Option<LockBypass>, ShardError> {
    let (all, name) = (sys_tables(conn, "guard").await?, undo.lock_table_name());
    let found = all.into_iter().find(|(t, _)| *t == name);
    Ok(found.and_then(|(_, comment)| LockBypass::from_comment(&comment)))
}

/// Returns the qualified name and the comment of every undo table on a shard.
pub(super) async fn undo_tables(
    conn: &mut ServerConn,
) -> Result<Vec<(String, String)>, ShardError> {
    sys_tables(conn, "undo").await
}

/// Returns the qualified name and the comment of every system table of a kind, `undo` or `guard`.
pub(super) async fn sys_tables(
    conn: &mut ServerConn,
    kind: &str,
) -> Result<Vec<(String, String)>, ShardError> {
    let sql = format!(
        "SELECT CONCAT('{SCHEMA}.', TABLE_NAME), TABLE_COMMENT FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA = '{SCHEMA}' AND TABLE_NAME LIKE '{kind}\\_%'"
    );
    let rows = texts(conn, &sql).await?.into_iter();
    let pair = |row: Vec<String>| <[String; 2]>::try_from(row).ok().map(|[a, b]| (a, b));
    Ok(rows.filter_map(pair).collect())
}

/// Returns true if the shard has any undo table.
pub async fn has_undo_tables(conn: &mut ServerConn) -> Result<bool, ShardError> {
    Ok(!undo_tables(conn).await?.is_empty())
}
