//! Claims values of one key, and finds the rows that already have them.

use super::context::KeyContext;
use super::entries;
use super::search::{FoundRow, Search, SearchLock, SearchScope};
use super::stream_order::follow_releases;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use router::plan::engine_limits::check_key_search;
use router::plan::global_keys::{KeyTuple, KeyedRow, TrackedKey};
use std::collections::HashSet;

/// The value that a new row has for a key.
pub(super) struct Candidate<'r> {
    /// The position of the row among the statement's current rows.
    pub position: usize,
    pub row: &'r KeyedRow,
    pub value: KeyTuple,
}

/// The result of claiming values.
#[derive(Default)]
pub(super) struct Ownership {
    /// The rows that have one of the values, each with the position of that value.
    pub owners: Vec<(usize, FoundRow)>,
    /// Some of the values are equal.
    pub has_repeats: bool,
}

/// Locks the entries of the values, and returns their existing rows. The entries of all other values then
/// name the new rows, unless a duplicate is about to fail the statement.
pub(super) async fn find(
    session: &mut Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    candidates: &[Candidate<'_>],
    lock: SearchLock,
) -> Result<Ownership, ExecError> {
    if !key.has_all_entries() && !candidates.is_empty() {
        check_key_search(&session.worker.catalog(), &cx.keys.table, &key.name)?;
    }
    let values = Vec::from_iter(candidates.iter().map(|c| &c.value));
    let entries = Vec::from_iter(candidates.iter().map(|c| (&c.value, &c.row.hint)));
    let taken = match key.index() {
        Some(index) => entries::insert(session, cx, key, index, &entries).await?,
        None => Vec::new(),
    };
    if taken.is_empty() && key.has_all_entries() {
        return Ok(Ownership::default());
    }
    let is_searched = |shard: ShardId, n: usize| {
        lock == SearchLock::ForUpdate || candidates[n].row.shard != shard
    };
    let hinted = hinted_scope(cx, &taken, is_searched);
    let search = Search {
        cx,
        key,
        values: &values,
        lock,
    };
    let mut owners = search.read(session, &hinted).await?;
    let is_failing =
        |owners: &[(usize, FoundRow)]| lock == SearchLock::OtherShards && !owners.is_empty();
    let has_no_owner =
        |owners: &[(usize, FoundRow)], n: usize| owners.iter().all(|(other, _)| *other != n);
    let contended = Vec::from_iter(
        taken
            .iter()
            .flat_map(|entry| entry.positions.iter().copied()),
    );
    if !is_failing(&owners) {
        let mut open = if key.has_all_entries() {
            contended.clone()
        } else {
            Vec::from_iter(0..values.len())
        };
        open.retain(|n| has_no_owner(&owners, *n));
        let scope = full_scope(cx, &open, is_searched);
        owners.extend(search.run(session, scope).await?);
        if !is_failing(&owners) && open.iter().any(|n| has_no_owner(&owners, *n)) {
            Box::pin(follow_releases(session, cx)).await?;
        }
    }
    if let Some(index) = key.index().filter(|_| !is_failing(&owners)) {
        let stale = contended.iter().filter(|n| has_no_owner(&owners, **n));
        entries::take_over(
            session,
            cx,
            key,
            index,
            &Vec::from_iter(stale.map(|n| entries[*n])),
        )
        .await?;
    }
    let has_repeats = taken.iter().any(|entry| entry.positions.len() > 1)
        || values.iter().collect::<HashSet<_>>().len() < values.len();
    Ok(Ownership {
        owners,
        has_repeats,
    })
}

/// The shards that existing entries name as the owners of their values.
fn hinted_scope(
    cx: KeyContext<'_>,
    taken: &[entries::TakenEntry],
    is_searched: impl Fn(ShardId, usize) -> bool,
) -> SearchScope {
    let mut scope = SearchScope::new();
    for entry in taken {
        let Some(shard) = entry.owner.shard(&cx.keys.table) else {
            continue;
        };
        for position in entry.positions.iter().filter(|n| is_searched(shard, **n)) {
            scope.entry(shard).or_default().push(*position);
        }
    }
    scope
}

/// All shards that may have the values at these positions.
fn full_scope(
    cx: KeyContext<'_>,
    positions: &[usize],
    is_searched: impl Fn(ShardId, usize) -> bool,
) -> SearchScope {
    let on = |shard: &ShardId| {
        let searched = positions.iter().filter(|n| is_searched(*shard, **n));
        (*shard, Vec::from_iter(searched.copied()))
    };
    let shards = cx.keys.shards();
    shards
        .iter()
        .map(on)
        .filter(|(_, at)| !at.is_empty())
        .collect()
}
