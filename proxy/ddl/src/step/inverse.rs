//! Takes a statement back on the shards that have or may have applied it.

use super::table_locks::wait_until_unused;
use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::job::active_job::ActiveJob;
use crate::plan::shard_statement::{Inverse, ShardStatement};
use catalog::{ShardId, TableName};
use futures_util::future::join_all;
use router::plan::ddl::text::alter_table;
use schema::exact_definition::rounded_definition;
use schema::index_changes::restore_indexes;
use shard::{ServerConn, ShardError};

/// Later statements queue behind one that waits for a metadata lock. Other tables may reference a new one
/// already, and existing rows may hold values that a strict mode would reject.
const SETTINGS: &str =
    "lock_wait_timeout = 1, foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO'";

pub(super) async fn run(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    statement: &ShardStatement,
    shards: &[ShardId],
) -> DdlResult {
    let Some(inverse) = &statement.inverse else {
        return Ok(());
    };
    let table = job.plan.subject();
    if matches!(inverse, Inverse::RestoreIndexes(_)) {
        // The statement may still be running there.
        let in_doubt = job.progress.in_doubt();
        wait_until_unused(cx, std::slice::from_ref(&table), &in_doubt, SHORT_WAIT).await?;
    }
    // In the order of the statement, because adapters copy the dialect shard.
    for batch in &statement.batches {
        let mut batch = batch.clone();
        batch.retain(|shard| shards.contains(shard));
        if batch.is_empty() {
            continue;
        }
        let connections = job.connect_fenced(cx, &batch).await?;
        let each = batch.into_iter().zip(connections);
        let run = async |(shard, conn)| run_on(cx, shard, conn, inverse, &table).await;
        let each = join_all(each.map(run)).await;
        each.into_iter().collect::<DdlResult>()?;
    }
    Ok(())
}

async fn run_on(
    cx: &DdlContext<'_>,
    shard: ShardId,
    conn: Result<ServerConn, ShardError>,
    inverse: &Inverse,
    table: &TableName,
) -> DdlResult {
    let mut conn = conn?;
    let sql = match inverse {
        Inverse::Sql(sql) => sql.clone(),
        Inverse::RestoreIndexes(definitions) => {
            let before = definitions
                .iter()
                .find(|(shards, _)| shards.contains(&shard));
            let now = rounded_definition(&mut conn, table).await?;
            let clauses = before.and_then(|(_, before)| restore_indexes(before, &now, cx.flavor()));
            let unreadable =
                || DdlFailure::Earlier(format!("cannot parse the definition of {table}"));
            match clauses.ok_or_else(unreadable)? {
                clauses if clauses.is_empty() => return Ok(()),
                clauses => alter_table(&table.quoted(), &clauses),
            }
        }
    };
    conn.set_session(SETTINGS).await?;
    conn.run_logged(&sql).await?;
    Ok(())
}
