//! Writes the entries of a global index.
//!
//! Under LOCK TABLES the session cannot use the index table, and cannot commit atomically. Entries are then
//! committed before their rows and never deleted, so that a failure leaves at most entries without rows.

use super::context::{KeyContext, VALUES_MAX};
use super::requests::{first_error, in_transaction, outside_transaction, rows_of};
use crate::exec::transaction::cross_shard_write::info_number;
use crate::session::branches::Branches;
use crate::session::{ExecError, Session};
use catalog::{ShardId, Table};
use errors::WriteError;
use router::Refusal;
use router::bind::args::collation_weights::TextKeyCache;
use router::plan::global_keys::{IndexEntry, KeyTuple, OwnerHint, TrackedKey, ordinals};
use shard::conn::ServerResponse;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use txn::TransactionMode;

/// The positions of values, by the shard of their entries.
type ByShard = BTreeMap<ShardId, Vec<usize>>;

/// An entry that existed before it was claimed, or that several of the claimed values share.
pub(super) struct TakenEntry {
    /// The positions of the claimed values that equal the entry's.
    pub positions: Vec<usize>,
    pub owner: OwnerHint,
}

/// Inserts and locks the entries. Returns those that were taken, which keep their owners.
pub(super) async fn insert(
    session: &mut Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    index: &Table,
    entries: &[IndexEntry<'_>],
) -> Result<Vec<TakenEntry>, ExecError> {
    // The table of a CREATE TABLE ... SELECT is dropped unless all its rows are committed.
    let is_safe = is_locked(&session.branches) || session.client.ddl.filling.is_some();
    if let Some(mode) = non_atomic_mode(session).filter(|_| !is_safe) {
        let table = cx.keys.table.name.to_string();
        let mode = mode.name().to_string();
        return Err(WriteError::GlobalIndexMode { table, mode }.into());
    }
    let values = Vec::from_iter(entries.iter().map(|entry| entry.0));
    let (mut placed, refusal) = place(session, cx, key, index, &values).await;
    refusal.map_or(Ok(()), Err)?;
    let token = RandomState::new().hash_one(0u8) | 1;
    let claim = |at: &[usize]| cx.keys.claim_entries(key, index, &pick(entries, at), token);
    let responses = send(session, cx, index, &placed, claim).await?;
    let mut responses = responses.iter();
    placed.retain(|_, at| {
        !responses
            .next()
            .is_some_and(|response| are_all_new(at.len(), response))
    });
    let select = |at: &[usize]| cx.keys.contended_entries(key, index, &pick(&values, at));
    let responses = send(session, cx, index, &placed, select).await?;
    let mut taken = Vec::new();
    for ((shard, at), response) in placed.iter().zip(&responses) {
        for mut row in rows_of(&session.worker, *shard, response)? {
            let owner = OwnerHint(row.pop().flatten().unwrap_or_default());
            let equal = ordinals(row.first().and_then(Option::as_deref));
            let positions = equal.iter().filter_map(|n| at.get(*n).copied()).collect();
            taken.push(TakenEntry { positions, owner });
        }
    }
    Ok(taken)
}

/// Gives entries that are locked and have no row to new owners.
pub(super) async fn take_over(
    session: &mut Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    index: &Table,
    entries: &[IndexEntry<'_>],
) -> Result<(), ExecError> {
    let values = Vec::from_iter(entries.iter().map(|entry| entry.0));
    let (placed, _) = place(session, cx, key, index, &values).await;
    let overwrite = |at: &[usize]| cx.keys.overwrite_entries(key, index, &pick(entries, at));
    send(session, cx, index, &placed, overwrite).await.map(drop)
}

/// Deletes the entries of values that no row has, if the key has an index and that can commit atomically.
pub(super) async fn delete(
    session: &mut Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    values: &[&KeyTuple],
) -> Result<(), ExecError> {
    let Some(index) = key.index().filter(|_| can_delete(session)) else {
        return Ok(());
    };
    for values in values.chunks(VALUES_MAX) {
        // A value that cannot be placed has no entry.
        let (placed, _) = place(session, cx, key, index, values).await;
        let delete = |at: &[usize]| cx.keys.delete_entries(key, index, &pick(values, at));
        send(session, cx, index, &placed, delete).await?;
    }
    Ok(())
}

/// Returns true if the session's deletes remove entries too.
pub(super) fn can_delete(session: &Session) -> bool {
    !is_locked(&session.branches) && non_atomic_mode(session).is_none()
}

fn is_locked(branches: &Branches) -> bool {
    branches.locked().next().is_some()
}

fn non_atomic_mode(session: &Session) -> Option<TransactionMode> {
    let mode = session.branches.mode(&session.worker, &session.client);
    matches!(mode, TransactionMode::Single | TransactionMode::OnePhase).then_some(mode)
}

/// Returns true if an upsert of `rows` entries met none. The affected rows alone do not tell: a value that
/// occurs three times counts 1 + 2 + 0.
fn are_all_new(rows: usize, response: &ServerResponse) -> bool {
    response.ok.as_ref().is_some_and(|ok| {
        ok.affected_rows == rows as u64 && (rows == 1 || info_number(&ok.info, 1) == Some(0))
    })
}

/// Groups the values by the shard of their entries, sorted so that sessions lock them in the same order. Also
/// returns the refusal for the first value that cannot be placed.
async fn place(
    session: &Session,
    cx: KeyContext<'_>,
    key: &TrackedKey,
    index: &Table,
    values: &[&KeyTuple],
) -> (ByShard, Option<Refusal>) {
    let group = |text_keys: &TextKeyCache| {
        let mut placed = ByShard::new();
        let mut refusal = None;
        for (position, value) in values.iter().enumerate() {
            match cx.keys.entry_shard(key, index, value, text_keys) {
                Ok(shard) => placed.entry(shard).or_default().push(position),
                Err(why) => refusal = refusal.or(Some(why)),
            }
        }
        for positions in placed.values_mut() {
            positions.sort_by_key(|position| values[*position]);
        }
        (placed, refusal)
    };
    cx.with_weights(session, group).await
}

pub(super) fn pick<T: Copy>(all: &[T], positions: &[usize]) -> Vec<T> {
    positions.iter().map(|position| all[*position]).collect()
}

async fn send(
    session: &mut Session,
    cx: KeyContext<'_>,
    index: &Table,
    placed: &ByShard,
    statement: impl Fn(&[usize]) -> String,
) -> Result<Vec<ServerResponse>, ExecError> {
    let statements = Vec::from_iter(placed.iter().map(|(shard, at)| (*shard, statement(at))));
    if is_locked(&session.branches) {
        first_error(outside_transaction(session, &statements).await?)
    } else {
        in_transaction(session, cx.keys, Some(&index.name), &statements).await
    }
}
