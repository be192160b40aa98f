//! Gives the all-clear on a shard, for as long as it has tables with images. One proxy does that for all.

use super::{AllClear, first_mark, give_all};
use crate::undo::driver::connect;
use crate::undo::name::{self, guard_table};
use crate::undo::setup::{sys_tables, undo_tables};
use crate::undo::table::UndoTable;
use catalog::TableName;
use shard::account::lock_name;
use shard::{Login, ServerConn, ShardError};
use sql::ident::quote_string;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// For how long one statement gives it. A table whose marks have gone meanwhile waits for the next.
const HELD: Duration = Duration::from_secs(1);
/// After marks: a transaction that ends the all-clear waits some milliseconds, and few are to do so.
const AFTER_MARKS: Duration = Duration::from_millis(250);
/// With many tables both are longer: so many times what it took to go through them, and at most `ROUND_MAX`.
const REST_FACTOR: u32 = 20;
const ROUND_MAX: Duration = Duration::from_secs(5);
/// For how long one connection is used: the shard may have another server by then, or be gone.
const TERM: Duration = Duration::from_secs(60);
/// After a failure, or if another proxy gives it.
const TRY_AGAIN: Duration = Duration::from_secs(2);
/// Tables of a shard that get it. Each takes two short queries, during which there is none.
const TABLES_MAX: usize = 256;
/// How long the search for a mark may take. Deleted ones pile up while old snapshots keep them, and
/// transactions wait for that search.
const SEARCH_S: f32 = 0.05;

/// It waits for no lock, and is no slow query to its server.
const SETTINGS: &str = "SET SESSION innodb_lock_wait_timeout = 0, lock_wait_timeout = 0, autocommit = 1, \
                        max_statement_time = 0, long_query_time = 60";
/// So the search for a mark finds those of open transactions, and the read that locks seldom comes to one. If
/// such a mark is taken back afterwards, its transaction keeps the gap locked in which others leave theirs.
const ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";

/// Runs for as long as the proxy does. `has_images` says that the shard has tables with images.
pub(in crate::undo) async fn run(login: &dyn Fn() -> Option<Login>, has_images: &Notify) {
    loop {
        has_images.notified().await;
        while let Some(login) = login() {
            // A server that is frozen ends no statement, and the shard may get another.
            let ended = tokio::time::timeout(2 * TERM, term(&login)).await;
            match ended.unwrap_or(Ok(true)) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::debug!(%error, "writers pay for the guard without marks too");
                    break;
                }
            }
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}

/// False if there is no use in another: no table has images, or another proxy does it.
async fn term(login: &Login) -> Result<bool, ShardError> {
    let (mut conn, began) = (connect(login).await?, Instant::now());
    // The connection of the term before may still be closing.
    let take_turn = format!("SELECT GET_LOCK({}, 1)", lock_name("all_clear"));
    if conn.run(&take_turn).await?.number() != Some(1) {
        return Ok(false);
    }
    conn.run(SETTINGS).await?;
    conn.run(ISOLATION).await?;
    while began.elapsed() < TERM {
        let asked = Instant::now();
        let images = undo_tables(&mut conn).await?;
        if images.is_empty() {
            return Ok(false);
        }
        let (guards, given) = (candidates(&mut conn, &images).await?, Instant::now());
        let rest = (asked.elapsed() * REST_FACTOR).min(ROUND_MAX);
        if !guards.is_empty() {
            conn.run(&give_all(&guards, HELD.max(rest))).await?;
        }
        if given.elapsed() < HELD.max(rest) {
            tokio::time::sleep(AFTER_MARKS.max(rest)).await;
        }
    }
    Ok(true)
}

/// Guard tables that seem to have no marks.
async fn candidates(
    conn: &mut ServerConn,
    images: &[(String, String)],
) -> Result<Vec<(String, AllClear)>, ShardError> {
    let comments: BTreeMap<_, _> = sys_tables(conn, "guard").await?.into_iter().collect();
    let mut found = Vec::new();
    for (images, comment) in images.iter().take(TABLES_MAX) {
        let guard = guard_table(images);
        let clear = comments.get(&guard).and_then(|c| AllClear::noted(c));
        let (Some(clear), Some(table)) = (clear, UndoTable::noted(comment)) else {
            continue;
        };
        let search = format!(
            "SET STATEMENT max_statement_time = {SEARCH_S} FOR SELECT 1 {}",
            first_mark(&guard)
        );
        if number(conn, &search).await? == Ok(None)
            && number(conn, &heeding(&table, &clear)).await? == Ok(Some(name::EVENTS.len() as u64))
        {
            found.push((guard, clear));
        }
    }
    Ok(found)
}

/// Counts the triggers of a table that end the all-clear: a proxy of an earlier version may have made some.
fn heeding(table: &TableName, clear: &AllClear) -> String {
    let names = name::EVENTS.map(|event| format!("'{}'", name::trigger(table, event)));
    format!(
        "SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME IN ({}) AND LOCATE({}, ACTION_STATEMENT) > 0",
        quote_string(&table.database, false),
        quote_string(&table.table, false),
        names.join(", "),
        clear.checking()
    )
}

/// A query's number, or the code of its refusal: one table that is locked or gone keeps it from no other.
async fn number(conn: &mut ServerConn, sql: &str) -> Result<Result<Option<u64>, u16>, ShardError> {
    match conn.run(sql).await {
        Ok(answer) => Ok(Ok(answer.number())),
        Err(ShardError::Server { err, .. }) => Ok(Err(err.code)),
        Err(e) => Err(e),
    }
}
