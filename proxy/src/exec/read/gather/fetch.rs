//! Fetch: the child of a gather or a broadcast that writes the rows of one query to a sink. It runs on its
//! parent's connections, because all fetches from a shard must share one read view.

use super::connection::GatherConn;
use super::shard_query::ShardQuery;
use super::source::Sources;
use super::temp_tables::Budget;
use crate::exec::sink::{Row, RowSink};
use crate::session::ExecError;
use catalog::TableName;
use shard::{RowStream, ServerConn};

/// Runs `query` on its shards in parallel and inserts the rows as they arrive. Returns the warning count.
pub(super) async fn copy_from_shards(
    sources: &mut Sources<'_>,
    gather: &mut GatherConn,
    table: &TableName,
    query: ShardQuery<'_>,
    budget: &mut Budget,
) -> Result<u32, ExecError> {
    let statement = &sources.client.statement;
    let profiled = statement.profile.enter("fetch", query.select);
    let before = budget.clone();
    let sink = gather.sink(table, &statement.steps)?;
    let copying = query.read(sources, async |_, rows| {
        budget.spend(rows.row().len())?;
        write(rows, &sink).await
    });
    let copied = copying.await;
    let warnings = sink.finish(copied).await;
    let rows = budget.rows - before.rows;
    let bytes = budget.bytes - before.bytes;
    statement.profile.leave(profiled, query.shards, rows, bytes);
    warnings
}

/// Streams a gathered table to `sink`. Returns its rows and bytes.
pub(in crate::exec) async fn from_gathered(
    conn: &mut ServerConn,
    select: &str,
    sink: &impl RowSink<()>,
) -> Result<(u64, usize), ExecError> {
    let mut rows = RowStream::select(conn, select).await?;
    let mut count = 0;
    while rows.next_row(conn).await? {
        count += 1;
        write(&rows, sink).await?;
    }
    Ok((count, rows.bytes()))
}

async fn write(rows: &RowStream, sink: &impl RowSink<()>) -> Result<(), ExecError> {
    sink.push(&mut (), Row::new(rows.columns(), rows.row()));
    if sink.is_full(&())
        && let Some(flush) = sink.flush(&mut ())
    {
        flush.await.map_err(|_| ExecError::Gone)?;
    }
    sink.take_error().map_or(Ok(()), Err)
}
