//! Rows of a reference table that are copied with an exclusive lock are locked on all other shards too,
//! behind the one that they come from: shared locks are taken on any shard.

use super::select::Selected;
use super::source::Sources;
use crate::exec::bound::Bound;
use crate::session::Stop;
use catalog::ShardId;
use errors::ReadError;
use router::Refusal;
use router::plan::gather::free_rows::FreeRows;
use router::plan::gather::schedule::TableRead;
use router::plan::key_literals::{KeyLiterals, NAMED_ROWS_MAX};
use shard::{RowStream, StreamEnd};
use std::collections::HashSet;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Has these shards run the locking read too.
pub(super) async fn repeat(
    sources: &mut Sources<'_>,
    shards: &[ShardId],
    query: (&Selected<'_>, Option<&Bound<'_>>),
) -> Result<(), Stop> {
    for shard in shards {
        ask(sources, *shard, query, |_| {}).await?;
    }
    Ok(())
}

/// Locks the same rows of a read on every shard, with SKIP LOCKED those that are free on all, and gives the
/// read of these. `None` if a read that waits for its rows cannot name them, or warns of rows that it passes.
pub(super) async fn claim<'r>(
    sources: &mut Sources<'_>,
    (read, free): (&TableRead<'r>, FreeRows<'r>),
    indexes: &[(String, String)],
    (time, bound): (Option<&str>, Option<&Bound<'_>>),
) -> Result<Option<TableRead<'r>>, Stop> {
    let first = *read.shards.first().ok_or_else(router::plan::no_shards)?;
    let mut held = Vec::new();
    loop {
        let select = free.on_first_shard(&held, indexes);
        let query = Selected {
            time,
            ..Selected::plain(&select, read.params())
        };
        let skips = read.copied.skips_locked();
        let tried = match keys(sources, (first, read), (&query, bound), held.len()).await? {
            (Err(_), _) | (_, 1..) if !skips => return Ok(None),
            (tried, _) => tried?,
        };
        let mut got = tried.clone();
        for shard in &read.copied.also_locked_on {
            for rows in std::mem::take(&mut got).chunks(NAMED_ROWS_MAX as usize) {
                let select = free.by_key(rows);
                let query = Selected::plain(&select, &[]);
                got.extend(keys(sources, (*shard, read), (&query, None), 0).await?.0?);
            }
        }
        if !skips {
            return Ok(Some(free.kept_to(&tried)));
        }
        if got.len() >= tried.len() || !free.has_limit() {
            return Ok(Some(free.kept_to(&got)));
        }
        let got: HashSet<String> = got.into_iter().collect();
        held.extend(tried.into_iter().filter(|key| !got.contains(key)));
    }
}

/// The literals and the warnings of a query; with `before` others they are `gather_keys_max` at most.
async fn keys(
    sources: &mut Sources<'_>,
    (shard, read): (ShardId, &TableRead<'_>),
    query: (&Selected<'_>, Option<&Bound<'_>>),
    before: usize,
) -> Result<(Result<Vec<String>, Refusal>, u16), Stop> {
    let (max, mut keys) = (sources.worker.shared.pool.gather_keys_max, Vec::new());
    let note = |rows: &RowStream| {
        let (columns, format) = (rows.columns(), RowFormat::Binary);
        if keys.len() <= max {
            let cell = RowShape { columns, format }.cell(rows.row(), 0);
            keys.push(cell.ok().flatten().and_then(KeyLiterals::checked));
        }
    };
    let warnings = ask(sources, shard, query, note).await?;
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
            "SKIP LOCKED cannot name a row whose primary key has a date with zeros".to_string();
        ReadError::ReferenceLock { table, block }.into()
    });
    Ok((keys, warnings))
}

/// Runs a query whose rows are not for the client; gives its warnings.
pub(in crate::exec) async fn ask(
    sources: &mut Sources<'_>,
    shard: ShardId,
    (query, bound): (&Selected<'_>, Option<&Bound<'_>>),
    mut each: impl FnMut(&RowStream),
) -> Result<u16, Stop> {
    let conn = sources.conn(shard).await?;
    if let Some(time) = query.time {
        conn.plan_clock(time);
    }
    let mut rows = query.start(conn, query.select, bound).await?;
    while rows.next(conn).await? {
        each(&rows);
    }
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        Some(StreamEnd::Rows(end)) => Ok(end.warnings),
        _ => Ok(0),
    }
}
