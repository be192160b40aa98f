//! Exclusive locks on gathered reference table rows. A shared lock may be taken on any shard, so the rows are
//! locked on their source shard first and then on all others.

use super::shard_query::ShardQuery;
use super::source::Sources;
use crate::exec::backend::bound_statement::BoundStatement;
use crate::session::ExecError;
use catalog::ShardId;
use errors::ReadError;
use router::Refusal;
use router::plan::locking::key_literals::{KeyLiterals, NAMED_ROWS_MAX};
use router::plan::select::gather::reference_row_locks::ReferenceRowLocker;
use router::plan::select::gather::schedule::TableRead;
use shard::{RowStream, StreamEnd};
use std::collections::HashSet;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Repeats a locking read on each of `shards`.
pub(super) async fn repeat_on_shards(
    sources: &mut Sources<'_>,
    shards: &[ShardId],
    query: (&ShardQuery<'_>, Option<&BoundStatement<'_>>),
) -> Result<(), ExecError> {
    for shard in shards {
        for_each_row(sources, *shard, query, |_| {}).await?;
    }
    Ok(())
}

/// Locks the same rows on every shard (with SKIP LOCKED, those that are free on all shards) and returns the
/// read restricted to them. Returns `None` if a read without SKIP LOCKED cannot identify its rows by key, or
/// raises warnings on rows that it scans.
pub(super) async fn lock_same_rows<'r>(
    sources: &mut Sources<'_>,
    (read, free): (&TableRead<'r>, ReferenceRowLocker<'r>),
    indexes: &[(String, String)],
    (time, bound): (Option<&str>, Option<&BoundStatement<'_>>),
) -> Result<Option<TableRead<'r>>, ExecError> {
    let first = *read.shards.first().ok_or_else(router::plan::no_shards)?;
    let (mut skipped, params) = (Vec::new(), read.params());
    loop {
        let select = free.on_first_shard(&skipped, indexes);
        let query = ShardQuery {
            time,
            ..ShardQuery::plain(&select, &params)
        };
        let skips = read.copied.skips_locked();
        let tried = match keys(sources, (first, read), (&query, bound), skipped.len()).await? {
            (Err(_), _) | (_, 1..) if !skips => return Ok(None),
            (tried, _) => tried?,
        };
        let mut locked = tried.clone();
        for shard in &read.copied.also_locked_on {
            for rows in std::mem::take(&mut locked).chunks(NAMED_ROWS_MAX as usize) {
                let select = free.by_key(rows);
                let query = ShardQuery::plain(&select, &[]);
                locked.extend(keys(sources, (*shard, read), (&query, None), 0).await?.0?);
            }
        }
        if !skips {
            return Ok(Some(free.restricted_to(&tried)));
        }
        if locked.len() >= tried.len() || !free.has_limit() {
            return Ok(Some(free.restricted_to(&locked)));
        }
        let locked: HashSet<String> = locked.into_iter().collect();
        skipped.extend(tried.into_iter().filter(|key| !locked.contains(key)));
    }
}

/// Returns the key literals and the warning count of a query. The keys are a refusal if, with `before`
/// earlier ones, they exceed `gather_keys_max`.
async fn keys(
    sources: &mut Sources<'_>,
    (shard, read): (ShardId, &TableRead<'_>),
    query: (&ShardQuery<'_>, Option<&BoundStatement<'_>>),
    before: usize,
) -> Result<(Result<Vec<String>, Refusal>, u16), ExecError> {
    let (max, mut keys) = (sources.worker.shared.pool.gather_keys_max, Vec::new());
    let note = |rows: &RowStream| {
        let (columns, format) = (rows.columns(), RowFormat::Binary);
        if keys.len() <= max {
            let cell = RowShape { columns, format }.cell(rows.row(), 0);
            keys.push(cell.ok().flatten().and_then(KeyLiterals::checked));
        }
    };
    let warnings = for_each_row(sources, shard, query, note).await?;
    if before + keys.len() > max {
        let (max, what, setting) = (max as u64, "keys of locked rows", "gather_keys_max");
        return Ok((
            Err(ReadError::GatherLimit { max, what, setting }.into()),
            warnings,
        ));
    }
    let keys = keys.into_iter().collect::<Option<_>>().ok_or_else(|| {
        let table = read.copied.table.name.to_string();
        let block =
            "SKIP LOCKED cannot identify a row whose primary key contains a date with zero parts"
                .to_string();
        ReadError::ReferenceLock { table, block }.into()
    });
    Ok((keys, warnings))
}

/// Runs a query whose rows go to `each` instead of the client. Returns its warning count.
pub(in crate::exec) async fn for_each_row(
    sources: &mut Sources<'_>,
    shard: ShardId,
    (query, bound): (&ShardQuery<'_>, Option<&BoundStatement<'_>>),
    mut each: impl FnMut(&RowStream),
) -> Result<u16, ExecError> {
    let conn = sources.conn(shard).await?;
    if let Some(time) = query.time {
        conn.plan_clock(time);
    }
    let mut rows = query.start(conn, query.select, bound).await?;
    while rows.next(conn).await? {
        each(&rows);
    }
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(ExecError::Server(err.clone())),
        Some(StreamEnd::Rows(end)) => Ok(end.warnings),
        _ => Ok(0),
    }
}
