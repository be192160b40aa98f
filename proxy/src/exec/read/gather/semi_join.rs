//! Queries for semi-join reduction: row estimates from the shards, and join keys from the temporary tables.

use super::connection::{GatherConn, copy_settings};
use super::shard_query::ShardQuery;
use super::source::Sources;
use crate::session::ExecError;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::ShardId;
use router::analyze::semi_join::SemiJoin;
use router::bind::args::ParamRef;
use router::bind::gather::GatherTableRoute;
use router::bind::gather::estimate::ReadEstimate;
use router::bind::gather::schedule::KEY_SET_BYTES_MAX;
use router::bind::key_set::KeySet;
use shard::RowStream;
use wire::resultset::RowFormat;

/// Returns the values of a join column in the temporary table of `source`, or `None` if there are too many.
pub(super) async fn keys(
    worker: &Worker,
    client: &ClientState,
    gather: &mut GatherConn,
    source: &GatherTableRoute,
    link: &SemiJoin,
) -> Result<Option<KeySet>, ExecError> {
    let (select, max) = source.lookup_keys_query(link, worker.shared.pool.gather_keys_max);
    // PAD_CHAR_TO_FULL_LENGTH affects the value of a CHAR column.
    let mut settings = (*copy_settings(worker)).clone();
    let mode = client.settings.all.get("sql_mode");
    settings.set("sql_mode", mode.unwrap_or("DEFAULT"));
    let conn = gather.conn()?;
    conn.plan_session(&worker.intern(settings), None);
    let mut rows = RowStream::query(conn, select.as_bytes()).await?;
    let mut values = Vec::new();
    let mut bytes = 0;
    while rows.next_row(conn).await? {
        let value = rows.cell(RowFormat::Text, 0).map_err(|e| conn.broken(e))?;
        bytes += rows.row().len();
        if bytes <= KEY_SET_BYTES_MAX {
            values.push(value.map(<[u8]>::to_vec));
        }
    }
    conn.plan_session(&copy_settings(worker), None);
    let are_all = values.len() <= max && bytes <= KEY_SET_BYTES_MAX;
    let values = values.into_iter().flatten().collect();
    Ok(KeySet::new(link.kind, values).filter(|_| are_all))
}

/// Estimates the rows that a SELECT returns on all its shards, from EXPLAIN on the first and the last shard.
pub(super) async fn estimate(
    sources: &mut Sources<'_>,
    query: ShardQuery<'_>,
) -> Result<ReadEstimate, ExecError> {
    let shards = query.shards;
    let explain = ShardQuery {
        shards: &sampled_shards(shards),
        select: &ReadEstimate::explain_sql(query.select),
        per_shard: &[],
        order: &[],
        time: None,
        ..query
    };
    let mut all = Vec::new();
    let reading = explain.read(sources, async |shard, plan| {
        all.push((shard, read_estimate(plan)));
        Ok(())
    });
    reading.await?;
    let largest = all.into_iter().max_by_key(|(shard, e)| (e.rows(), *shard));
    let mut largest = largest.map(|(_, estimate)| estimate).unwrap_or_default();
    largest.read = largest.read.saturating_mul(shards.len() as u64);
    Ok(largest)
}

/// Like [`estimate`], on connections that may not be available. The order of the reads is then arbitrary.
pub(super) async fn try_estimate(mut sources: Sources<'_>, query: ShardQuery<'_>) -> ReadEstimate {
    sources.use_predicate_settings();
    if !sources.try_acquire(&sampled_shards(query.shards)).await {
        return ReadEstimate::default();
    }
    estimate(&mut sources, query).await.unwrap_or_default()
}

fn sampled_shards(shards: &[ShardId]) -> Vec<ShardId> {
    let step = shards.len().saturating_sub(1).max(1);
    shards.iter().copied().step_by(step).collect()
}

/// Reads the estimate in the current row of an EXPLAIN result.
fn read_estimate(plan: &RowStream) -> ReadEstimate {
    let columns = plan.columns();
    let cell = |name: &str| {
        let n = columns.iter().position(|c| c.name == name)?;
        let value = plan.cell(RowFormat::Binary, n).ok()?;
        Some(ParamRef::of_cell(&columns[n], value))
    };
    let text = |name: &str| match cell(name) {
        Some(ParamRef::Bytes(text)) => std::str::from_utf8(text).unwrap_or_default(),
        _ => "",
    };
    // An integer on MySQL, a string on MariaDB; NULL if no row can match.
    let read = match cell("rows") {
        Some(ParamRef::Int(n)) => u64::try_from(n).unwrap_or(0),
        _ => text("rows").parse().unwrap_or(0),
    };
    ReadEstimate {
        read,
        scans: matches!(text("type"), "ALL" | "index"),
        filters: text("Extra").contains("Using where"),
        is_typical: matches!(text("type"), "ALL" | "index" | "ref" | "const"),
        sorts: text("Extra").contains("Using filesort"),
    }
}
