//! Exclusive locks on gathered reference table rows. A shared lock may be taken on any shard, so the rows are
//! locked on their source shard first and then on all others.

use super::shard_query::ShardQuery;
use super::source::Sources;
use crate::exec::backend::bound_statement::BoundStatement;
use crate::session::ExecError;
use errors::ReadError;
use router::Refusal;
use router::bind::gather::reference_row_locks::ReferenceRowLocker;
use router::bind::gather::schedule::TableRead;
use router::plan::locking::key_literals::{KEYS_PER_CONDITION_MAX, KeyLiterals};
use std::collections::HashSet;
use wire::resultset::RowFormat;

/// Locks the same rows on every shard (with SKIP LOCKED, those that are free on all shards) and returns the
/// read restricted to them. Returns `None` if a read without SKIP LOCKED cannot identify its rows by key, or
/// raises warnings on rows that it scans.
pub(super) async fn lock_same_rows<'r>(
    sources: &mut Sources<'_>,
    read: &TableRead<'r>,
    free: ReferenceRowLocker<'r>,
    indexes: &[(String, String)],
    time: Option<&str>,
    bound: Option<&BoundStatement<'_>>,
) -> Result<Option<TableRead<'r>>, ExecError> {
    let first = read.shards.get(..1).ok_or_else(router::plan::no_shards)?;
    let mut skipped = Vec::new();
    let params = read.params();
    loop {
        let select = free.on_first_shard(&skipped, indexes);
        let query = ShardQuery {
            time,
            ..ShardQuery::new(first, &select).with_params(&params, bound)
        };
        let skips = read.copied.skips_locked();
        let tried = match keys(sources, read, query, skipped.len()).await? {
            (Err(_), _) | (_, 1..) if !skips => return Ok(None),
            (tried, _) => tried?,
        };
        let mut locked = tried.clone();
        for shard in read.copied.also_locked_on.chunks(1) {
            for rows in std::mem::take(&mut locked).chunks(KEYS_PER_CONDITION_MAX as usize) {
                let select = free.by_key(rows);
                let query = ShardQuery::new(shard, &select);
                locked.extend(keys(sources, read, query, 0).await?.0?);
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
    read: &TableRead<'_>,
    query: ShardQuery<'_>,
    before: usize,
) -> Result<(Result<Vec<String>, Refusal>, u32), ExecError> {
    let max = sources.worker.shared.pool.gather_keys_max;
    let mut keys = Vec::new();
    let reading = query.read(sources, async |_, rows| {
        if keys.len() <= max {
            let cell = rows.cell(RowFormat::Binary, 0);
            keys.push(cell.ok().flatten().and_then(KeyLiterals::checked));
        }
        Ok(())
    });
    let warnings = reading.await?;
    if before + keys.len() > max {
        let max = max as u64;
        let what = "keys of locked rows";
        let setting = "gather_keys_max";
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
