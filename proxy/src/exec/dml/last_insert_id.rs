//! LAST_INSERT_ID() after a multi-row INSERT IGNORE or upsert: the first id of a newly inserted row.
//!
//! Shards receive the ids with the rows and do not report which rows they inserted. No other statement has
//! these ids, so they are looked up with an uncommitted read outside the session's transaction, which leaves
//! its snapshot and locks unchanged.

use crate::exec::Run;
use crate::exec::session_state::isolation::isolation_variable;
use crate::session::Session;
use crate::session::diagnostics::Diagnostics;
use catalog::{ShardId, Table};
use futures_util::future::join_all;
use shard::{ServerConn, Settings, ShardError};
use wire::reply::OkPacket;

/// Maximum number of ids per query.
const IDS_MAX: usize = 1_000;

/// Returns the first of the ascending `generated` ids that a stored row has. `ok` and `warnings` are the
/// statement's. If the lookup fails, returns the first id with a warning, since the rows are already written.
pub(crate) async fn first_inserted(
    session: &mut Session,
    table: &Table,
    shards: &[ShardId],
    generated: impl Iterator<Item = u64> + Clone,
    ok: &mut OkPacket,
    warnings: &mut Diagnostics,
) -> Option<u64> {
    let first = generated.clone().next();
    let all_new = format!("Records: {}  Duplicates: 0 ", ok.affected_rows);
    // With `CLIENT_FOUND_ROWS` an unchanged row counts like a new one.
    let are_all_new = !session.client.class.found_rows && ok.info.starts_with(all_new.as_bytes());
    if ok.affected_rows == 0 || are_all_new {
        return first.filter(|_| ok.affected_rows > 0);
    }
    look_up(session, table, shards, generated).await.unwrap_or_else(|_| {
        let text = "LAST_INSERT_ID() may be the id of a row that was not inserted: the table could not be \
            read";
        warnings.add_warning(text.to_string());
        ok.warnings = ok.warnings.saturating_add(1);
        first
    })
}

/// Returns false if LAST_INSERT_ID(expr) could differ from a single server's once the rows go to several
/// shards: no shard reports whether its rows were the last to set a value.
pub(crate) fn is_id_known(run: Run<'_>, generates_ids: bool) -> bool {
    !run.plan.flags.sets_last_insert_id
        || generates_ids
            && router::plan::dml::insert::sets_id_row_by_row(run.text, &run.lexed.tokens)
}

async fn look_up(
    session: &mut Session,
    table: &Table,
    shards: &[ShardId],
    generated: impl Iterator<Item = u64>,
) -> Result<Option<u64>, ShardError> {
    let Some(id) = &table.auto_increment else {
        return Ok(None);
    };
    let mut settings = Settings::default();
    settings.set(isolation_variable(&session.worker), "'READ-UNCOMMITTED'");
    // An ALTER TABLE may be waiting for the session's transaction, and this read would queue behind it.
    settings.set("lock_wait_timeout", "1");
    let settings = &session.worker.intern(settings);
    let (locked, unlocked): (Vec<ShardId>, Vec<ShardId>) = shards
        .iter()
        .copied()
        .partition(|shard| session.branches.locked().any(|locked| locked == *shard));
    let worker = &session.worker;
    let class = session.client.class;
    let mut generated = generated.peekable();
    while generated.peek().is_some() {
        let ids = &Vec::from_iter(generated.by_ref().take(IDS_MAX));
        let read =
            async |conn: &mut ServerConn| conn.smallest_stored(&table.name, &id.column, ids).await;
        // No lease waits for another, so the pools need no order.
        let reading = unlocked.iter().map(|shard| async move {
            let mut lease = worker.pool(*shard)?.lease(class, settings, None).await?;
            let conn = lease.conn()?;
            conn.plan_session(settings, None);
            conn.smallest_stored(&table.name, &id.column, ids).await
        });
        let mut found = join_all(reading).await;
        found.extend(
            session
                .branches
                .run_on_each(&locked, read)
                .await
                .into_values(),
        );
        let found = found.into_iter().collect::<Result<Vec<_>, _>>()?;
        if let Some(first) = found.into_iter().flatten().min() {
            return Ok(Some(first));
        }
    }
    Ok(None)
}
