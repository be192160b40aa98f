//! Makes and drops undo tables and their triggers on a shard. All of it may be interrupted anywhere, and
//! begun by several proxies at once.

use super::all_clear::AllClear;
use super::assigned::AROUND;
use super::guard::KILL;
use super::name::{
    EVENTS, PROVISIONAL, SCHEMA, guard_table, of_table, revoke_beside, trigger, undo_table,
};
use super::skipped::AS_STORED;
use super::{IsAtRest, NotUndoable, UndoTable, needed, related, surroundings};
use catalog::TableName;
use shard::account::lock_name;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_qualified, quote_string};
use std::time::Duration;

/// The lock under which undo tables and triggers are made and dropped on a server.
const LOCK: &str = "undo";
/// How long it is waited for.
const LOCK_S: u32 = 5;
/// How often a transaction that waits for it checks whether it is in the way of the holder.
const CHECKS_PER_S: u32 = 10;
/// It gives way when the holder has waited so long for the table: well before that one gives up.
const GIVE_WAY_MS: u32 = 200;

/// How it ended that images of a table's rows were to be kept, or not any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kept {
    /// It is so from now on.
    Ready,
    /// They cannot be kept.
    Never(NotUndoable),
    /// The shard has no such table.
    Missing,
    /// The server does not do it, in its words.
    Refused(String),
    /// Others use the table, or make the same: it may work a moment later. What stood in the way.
    Busy(String),
}

/// Makes the undo table and the triggers of a table, as far as they are not there, for `kept` from now on.
pub async fn keep_images(
    conn: &mut ServerConn,
    table: &TableName,
    kept: Duration,
    is_at_rest: IsAtRest<'_>,
) -> Result<Kept, ShardError> {
    let is_locked = lock(conn).await?;
    keep_under_lock(conn, is_locked, table, kept, is_at_rest).await
}

/// The same for a transaction that may have used the table already. It does not wait for another that makes
/// the triggers and waits for the table: with one such transaction after the other they would never be made.
pub async fn keep_images_or_give_way(
    conn: &mut ServerConn,
    table: &TableName,
    kept: Duration,
    is_at_rest: IsAtRest<'_>,
) -> Result<Kept, ShardError> {
    let name = lock_name(LOCK);
    let try_lock = format!("SELECT GET_LOCK({name}, 1 / {CHECKS_PER_S})");
    // The names of a table's triggers end alike.
    let holder_waits = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK({name}) \
         AND STATE = 'Waiting for table metadata lock' AND TIME_MS > {GIVE_WAY_MS} AND INFO LIKE '%{:016x}%'",
        of_table(table)
    );
    let mut is_locked = false;
    for _ in 0..LOCK_S * CHECKS_PER_S {
        is_locked = conn.run(&try_lock).await?.number() == Some(1);
        if is_locked || conn.run(&holder_waits).await?.number() != Some(0) {
            break;
        }
    }
    keep_under_lock(conn, is_locked, table, kept, is_at_rest).await
}

async fn keep_under_lock(
    conn: &mut ServerConn,
    is_locked: bool,
    table: &TableName,
    kept: Duration,
    is_at_rest: IsAtRest<'_>,
) -> Result<Kept, ShardError> {
    if !is_locked {
        return Ok(Kept::Busy("another proxy does the same".into()));
    }
    let done = match make(conn, table, is_at_rest).await {
        Ok(Kept::Ready) => needed::note(conn, table, kept).await.map(|()| Kept::Ready),
        other => other,
    };
    unlock(conn).await?;
    or_why(done)
}

async fn make(
    conn: &mut ServerConn,
    table: &TableName,
    is_at_rest: IsAtRest<'_>,
) -> Result<Kept, ShardError> {
    let mut undo = match read(conn, table).await? {
        None => return Ok(Kept::Missing),
        Some(Err(why)) => return Ok(Kept::Never(why)),
        Some(Ok(undo)) => undo,
    };
    let fits = comment(conn, table).await? == Some(undo.comment());
    // A guard that an earlier version made stays without, until it is not needed any more.
    let noted = noted_all_clear(conn, &undo).await?;
    undo.all_clear = noted.or_else(|| AllClear::new().filter(|_| !fits));
    let there = triggers(conn, table, &[&AROUND[..], &EVENTS].concat()).await?;
    let isolation = texts(conn, "SHOW VARIABLES LIKE 'innodb_snapshot_isolation'").await?;
    let wanted = undo.triggers(!isolation.is_empty());
    let for_keys = match related::wanted(conn, &undo, !isolation.is_empty()).await? {
        Ok(triggers) => triggers,
        Err(why) => return Ok(Kept::Never(why)),
    };
    // An earlier version made triggers without a guard, with one that could be passed, or with images of
    // skipped rows.
    let is_current = |name: &String| there.iter().any(|t| t.name == *name && t.is_current);
    if fits && wanted.iter().all(|(name, _)| is_current(name)) {
        related::make(conn, &undo, for_keys, is_at_rest).await?;
        return Ok(Kept::Ready);
    }
    if statement_based(conn).await? {
        let why = "binlog_format is STATEMENT, with which replicas would keep other images; \
                   set it to ROW or MIXED";
        return Ok(Kept::Refused(why.into()));
    }
    // What is there belongs to another definition.
    if !fits && let Some(why) = remove(conn, table).await? {
        return Ok(Kept::Busy(why));
    }
    let tables = undo.create_guard().into_iter().chain([undo.create()]);
    for sql in tables.chain(undo.grant()) {
        conn.run_write(&sql).await?;
    }
    for (name, sql) in wanted {
        if fits && is_current(&name) {
            continue;
        }
        // One of the name may belong to a table that had this one's name before. One of this table is
        // replaced in one step: others rely on it.
        if !there.iter().any(|t| t.name == name) {
            let name = quote_qualified(&table.database, &name);
            conn.run_write(&format!("DROP TRIGGER IF EXISTS {name}"))
                .await?;
        }
        conn.run_write(&sql).await?;
    }
    related::make(conn, &undo, for_keys, is_at_rest).await?;
    Ok(Kept::Ready)
}

async fn statement_based(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let sql = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format')";
    let values = texts(conn, sql).await?;
    let has = |value: &str| values.iter().flatten().any(|v| v == value);
    Ok(has("STATEMENT") && has("ON"))
}

/// Drops the undo table and the triggers of a table, which is about to change, if it has any: also those
/// that it has because of other tables.
pub async fn keep_no_images(conn: &mut ServerConn, table: &TableName) -> Result<Kept, ShardError> {
    if !lock(conn).await? {
        return Ok(Kept::Busy("another proxy makes an undo table".into()));
    }
    let done = match remove(conn, table).await {
        Ok(None) => related::drop_from(conn, table).await.map(|()| None),
        other => other,
    };
    unlock(conn).await?;
    or_why(done.map(|busy| busy.map_or(Kept::Ready, Kept::Busy)))
}

/// Triggers go first: without them there are no more images. Says what is in the way if there are some that
/// may be needed; their rows stay guarded then.
pub(super) async fn remove(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Option<String>, ShardError> {
    let images = undo_table(table);
    if comment(conn, table).await?.is_none() {
        // An earlier version leaves them.
        drop_triggers(conn, table, &[&AROUND[..], &EVENTS].concat()).await?;
        return Ok(None);
    }
    let sql = format!(
        "SELECT COUNT(*) FROM (SELECT 1 FROM {PROVISIONAL} AS p JOIN {images} AS k ON k.undo_gid = p.gid \
         LIMIT 1) AS needed"
    );
    let in_doubt = || Ok(Some("a transaction that changed it is in doubt".into()));
    if conn.run(&sql).await?.number() != Some(0) {
        return in_doubt();
    }
    drop_triggers(conn, table, &EVENTS).await?;
    // That has waited for transactions that were open.
    if conn.run(&sql).await?.number() != Some(0) {
        return in_doubt();
    }
    // Only now: an undo needs them.
    drop_triggers(conn, table, &AROUND).await?;
    related::drop_because_of(conn, table).await?;
    related::revoke_on(conn, table).await?;
    related::revoke(conn, &revoke_beside(table)).await?;
    let guard = guard_table(&images);
    let sql = format!("DROP TABLE IF EXISTS {guard}, {images}");
    conn.run_write(&sql).await?;
    Ok(None)
}

async fn drop_triggers(
    conn: &mut ServerConn,
    table: &TableName,
    kinds: &[&str],
) -> Result<(), ShardError> {
    for trigger in triggers(conn, table, kinds).await? {
        let name = quote_qualified(&table.database, &trigger.name);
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

/// Refusals of a server: a lock that was waited for in vain and a deadlock pass, others stay.
fn or_why(done: Result<Kept, ShardError>) -> Result<Kept, ShardError> {
    match done {
        Err(ShardError::Server { err, .. }) if [1205, 1213].contains(&err.code) => {
            Ok(Kept::Busy(err.message))
        }
        Err(ShardError::Server { err, .. }) => Ok(Kept::Refused(err.message)),
        other => other,
    }
}

pub(super) async fn texts(
    conn: &mut ServerConn,
    sql: &str,
) -> Result<Vec<Vec<String>>, ShardError> {
    let answer = conn.run(sql).await?;
    answer.text_rows().map_err(|e| conn.broken(e))
}

/// One of undo's triggers on a server.
struct FoundTrigger {
    name: String,
    /// It does all that this version needs of it.
    is_current: bool,
}

/// Undo's triggers of these kinds that a table has.
async fn triggers(
    conn: &mut ServerConn,
    table: &TableName,
    kinds: &[&str],
) -> Result<Vec<FoundTrigger>, ShardError> {
    let names = kinds
        .iter()
        .map(|kind| format!("'{}'", trigger(table, kind)));
    let names: Vec<String> = names.collect();
    let sql = format!(
        "SELECT TRIGGER_NAME, ACTION_TIMING = 'BEFORE' OR LOCATE('{KILL}', ACTION_STATEMENT) > 0 \
         AND (EVENT_MANIPULATION <> 'UPDATE' OR LOCATE('{AS_STORED}', ACTION_STATEMENT) > 0) \
         FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME IN ({})",
        quote_string(&table.database, false),
        quote_string(&table.table, false),
        names.join(", ")
    );
    let found = |row: Vec<String>| {
        let [name, is_current] = <[String; 2]>::try_from(row).ok()?;
        let is_current = is_current == "1";
        Some(FoundTrigger { name, is_current })
    };
    let rows = texts(conn, &sql).await?;
    Ok(rows.into_iter().filter_map(found).collect())
}

/// Names of the triggers that a table lacks although it has an undo table.
pub(super) async fn absent(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Vec<String>, ShardError> {
    let (Some(_), Some(Ok(undo))) = (comment(conn, table).await?, read(conn, table).await?) else {
        return Ok(Vec::new());
    };
    let present = triggers(conn, table, &[&AROUND[..], &EVENTS].concat()).await?;
    let expected = undo.triggers(false).into_iter().map(|(name, _)| name);
    Ok(expected
        .filter(|name| present.iter().all(|t| t.name != *name))
        .collect())
}

/// A table as the server has it, to be undone.
pub(super) async fn read(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Option<Result<UndoTable, NotUndoable>>, ShardError> {
    let Some(info) = schema::read::table(conn, table).await? else {
        return Ok(None);
    };
    let around = surroundings::read(conn, table).await?;
    Ok(Some(UndoTable::of(table, &info.definition, &around)))
}

/// The average length of a table's rows, as the server estimates it. Of an empty table, which a load is about
/// to fill, it has no estimate: then texts count with their declared length up to 255, the rest with 8.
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

/// What is noted at the undo table of a table, if it is there.
async fn comment(conn: &mut ServerConn, table: &TableName) -> Result<Option<String>, ShardError> {
    let all = undo_tables(conn).await?;
    let name = undo_table(table);
    let found = all.into_iter().find(|(t, _)| *t == name);
    Ok(found.map(|(_, comment)| comment))
}

async fn noted_all_clear(
    conn: &mut ServerConn,
    undo: &UndoTable,
) -> Result<Option<AllClear>, ShardError> {
    let (all, name) = (sys_tables(conn, "guard").await?, undo.guard_name());
    let found = all.into_iter().find(|(t, _)| *t == name);
    Ok(found.and_then(|(_, comment)| AllClear::noted(&comment)))
}

/// All undo tables of a shard, and what is noted at them.
pub(super) async fn undo_tables(
    conn: &mut ServerConn,
) -> Result<Vec<(String, String)>, ShardError> {
    sys_tables(conn, "undo").await
}

/// The same for the tables of a kind, `undo` or `guard`.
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

/// True if images are kept of any table of the shard.
pub async fn has_undo_tables(conn: &mut ServerConn) -> Result<bool, ShardError> {
    Ok(!undo_tables(conn).await?.is_empty())
}
