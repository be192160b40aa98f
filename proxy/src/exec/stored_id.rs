//! LAST_INSERT_ID() after INSERT IGNORE or an upsert of several rows: the first id of a row that is new.
//!
//! Shards get the ids with the rows, and do not say which rows they kept. No other statement has these ids,
//! so they are looked up: beside the session's transaction, whose snapshot and locks stay what they are, and
//! without waiting for its COMMIT.

use super::Run;
use super::isolation::isolation_variable;
use crate::session::Session;
use crate::session::diagnostics::Diagnostics;
use catalog::{ShardId, Table};
use shard::{Settings, ShardError};
use wire::reply::OkPacket;

/// Ids in one query.
const IDS_MAX: usize = 1_000;
/// ER_UNKNOWN_ERROR.
const UNSURE_CODE: &str = "1105";

/// The first of the drawn ids, which ascend, that a row has; `ok` and `warnings` are of the statement. Where
/// that cannot be found out it is the first, with a warning: the rows are written.
pub(super) async fn first(
    s: &mut Session,
    (table, shards): (&Table, &[ShardId]),
    drawn: &[u64],
    (ok, warnings): (&mut OkPacket, &mut Diagnostics),
) -> Option<u64> {
    let all_new = format!("Records: {}  Duplicates: 0 ", ok.affected_rows);
    // With CLIENT_FOUND_ROWS a row that stays as it was counts like a new one.
    let are_all_new = !s.client.class.found_rows && ok.info.starts_with(all_new.as_bytes());
    if ok.affected_rows == 0 || are_all_new {
        return drawn.first().copied().filter(|_| ok.affected_rows > 0);
    }
    look_up(s, table, shards, drawn).await.unwrap_or_else(|_| {
        let text = "LAST_INSERT_ID() may be the id of a row that was left out: the table could not be read";
        warnings.warn(UNSURE_CODE, text.to_string());
        ok.warnings = ok.warnings.saturating_add(1);
        drawn.first().copied()
    })
}

/// False if LAST_INSERT_ID(expression) is not what it would be on one server once rows go to several shards:
/// none of them says whether its rows were the last to give a value.
pub(super) fn is_id_known(run: Run<'_>, generated: &[u64]) -> bool {
    !run.plan.traits.sets_last_insert_id
        || !generated.is_empty()
            && router::plan::insert::sets_id_row_by_row(run.text, &run.lexed.tokens)
}

async fn look_up(
    s: &mut Session,
    table: &Table,
    shards: &[ShardId],
    drawn: &[u64],
) -> Result<Option<u64>, ShardError> {
    let Some(id) = &table.auto_increment else {
        return Ok(None);
    };
    let mut settings = Settings::default();
    settings.set(isolation_variable(s), "'READ-UNCOMMITTED'");
    // An ALTER TABLE may wait for the session's transaction, and this would wait behind it.
    settings.set("lock_wait_timeout", "1");
    let settings = s.worker.intern(settings);
    for ids in drawn.chunks(IDS_MAX) {
        let mut found = Vec::new();
        for &shard in shards {
            let mut lease;
            let conn = match s.branches.get(shard).filter(|b| b.pins.locked_tables) {
                Some(branch) => branch.conn()?,
                None => {
                    lease = s
                        .worker
                        .pool(shard)?
                        .lease(s.client.class, &settings, None)
                        .await?;
                    lease.conn()?.plan_session(&settings, None);
                    lease.conn()?
                }
            };
            found.extend(conn.smallest_stored(&table.name, &id.column, ids).await?);
        }
        if let Some(first) = found.into_iter().min() {
            return Ok(Some(first));
        }
    }
    Ok(None)
}
