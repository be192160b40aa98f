//! Enforces unique keys across shards (docs/decisions/global-indexes.md).
//!
//! Every write ends in [`release`] and [`claim`], with the keys of the rows that it removed and added. A new
//! value is unique if its index entry is new. Otherwise the other shards are searched for it. Rows are
//! written before that search, so of two racing statements at least one meets the other's row.

mod context;
pub(super) mod duplicates;
mod entries;
pub(crate) mod insert;
mod owners;
mod requests;
mod search;
mod stream_order;
pub(crate) mod update_delete;

use super::auto_increment::reserve_explicit_ids;
use crate::session::{ExecError, Session, err_packet};
pub(super) use context::{KeyContext, VALUES_MAX};
use owners::Candidate;
use router::plan::global_keys::{KeyTuple, KeyedRow, TrackedKey};
use search::SearchLock;
use std::collections::HashSet;

/// Savepoint around the rows and their entries inside a client's open transaction.
const SAVEPOINT: &str = "__shardwright_keys";

impl KeyContext<'_> {
    /// Returns the values of `key` that `rows` have and `others` do not. For an index, a value whose row has
    /// another sharding key counts as different, so that its entry is rewritten.
    fn only_in<'r>(
        self,
        key: &TrackedKey,
        rows: &'r [KeyedRow],
        others: &[KeyedRow],
    ) -> Vec<Candidate<'r>> {
        let identity = |row: &KeyedRow, value: &KeyTuple| {
            // A row may move to where the build of the index has already been.
            let position =
                (!key.has_all_entries()).then(|| self.keys.scan_key(key).value(&row.values));
            (
                value.clone(),
                key.index().map(|_| row.hint.clone()),
                position,
            )
        };
        let others = others
            .iter()
            .filter_map(|row| Some(identity(row, &key.value(&row.values)?)));
        let others: HashSet<_> = others.collect();
        let mut all = self.candidates(key, rows);
        all.retain(|c| others.is_empty() || !others.contains(&identity(c.row, &c.value)));
        all
    }

    /// Returns the values of `key` in `rows` that may conflict with other rows.
    fn candidates<'r>(self, key: &TrackedKey, rows: &'r [KeyedRow]) -> Vec<Candidate<'r>> {
        let candidate = |(position, row)| {
            let value = self.keys.value_to_check(key, row)?;
            Some(Candidate {
                position,
                row,
                value,
            })
        };
        rows.iter().enumerate().filter_map(candidate).collect()
    }
}

/// Deletes the entries of the values that the rows `old` had and the rows `new` do not have. A statement must
/// release all its values before it claims any, because one row may take over another's.
pub(super) async fn release(
    session: &mut Session,
    cx: KeyContext<'_>,
    old: &[KeyedRow],
    new: &[KeyedRow],
) -> Result<(), ExecError> {
    for key in cx.keys.global() {
        let removed = cx.only_in(key, old, new);
        entries::delete(
            session,
            cx,
            key,
            &Vec::from_iter(removed.iter().map(|c| &c.value)),
        )
        .await?;
    }
    Ok(())
}

/// Claims the values that the rows `new` have and the rows `old` did not have. The new rows must have been
/// written. Fails with error 1062 if another shard has one of the values.
pub(super) async fn claim(
    session: &mut Session,
    cx: KeyContext<'_>,
    old: &[KeyedRow],
    new: &[KeyedRow],
) -> Result<(), ExecError> {
    let mut foreign_keys = cx
        .catalog
        .tables
        .values()
        .flat_map(|t| &t.definition.foreign_keys);
    // A staged write deletes and reinserts the rows whose keys change, unless they may have children.
    if let Err(refusal) = stream_order::check_update(cx, old, new)
        && foreign_keys.any(|key| key.table == cx.keys.table.name)
    {
        return Err(refusal);
    }
    reserve_ids(session, cx, old, new).await?;
    for key in cx.keys.global() {
        claim_values(session, cx, key, &cx.only_in(key, new, old)).await?;
    }
    Ok(())
}

async fn claim_values(
    session: &mut Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    added: &[Candidate<'_>],
) -> Result<(), ExecError> {
    for chunk in added.chunks(cx.keys.batch_size(key, VALUES_MAX)) {
        let found = owners::find(session, cx, key, chunk, SearchLock::OtherShards).await?;
        if let Some(first) = found.owners.iter().map(|(n, _)| *n).min() {
            let is_mariadb = session.worker.flavor.get().mariadb;
            let error = cx
                .keys
                .duplicate_error(key, &chunk[first].value, is_mariadb);
            // Callers treat it like a shard's own duplicate error.
            return Err(ExecError::Server(err_packet(&error)));
        }
    }
    Ok(())
}

/// Makes sure that no proxy generates the explicit ids that `new` adds, or is about to insert them.
async fn reserve_ids(
    session: &mut Session,
    cx: KeyContext<'_>,
    old: &[KeyedRow],
    new: &[KeyedRow],
) -> Result<(), ExecError> {
    let (Some(at), Some(_)) = (cx.keys.id_position(), cx.keys.table.sequence_key()) else {
        return Ok(());
    };
    let id = |row: &KeyedRow| -> Option<u64> {
        let digits = row
            .values
            .get(at)?
            .as_deref()
            .filter(|_| !row.has_generated_id)?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    };
    let known: HashSet<u64> = old.iter().filter_map(id).collect();
    let added = Vec::from_iter(new.iter().filter_map(id).filter(|id| !known.contains(id)));
    if added.is_empty() {
        return Ok(());
    }
    reserve_explicit_ids(session, &cx.keys.table, &added).await
}
