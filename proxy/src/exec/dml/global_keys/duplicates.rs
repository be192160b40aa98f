//! IGNORE, REPLACE and ON DUPLICATE KEY UPDATE on tables with global keys.
//!
//! The values are claimed first. A row whose duplicate is on another shard is sent to that shard, whose local
//! key then gives the server's own update, row count and warning. REPLACE deletes such duplicates instead.
//! Rows that may depend on each other run one at a time.

use super::owners::{self, Candidate};
use super::requests::{in_transaction, rows_of};
use super::search::{FoundRow, Search, SearchLock, SearchScope};
use super::{KeyContext, claim_values, entries, release, reserve_ids};
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::WriteError;
use router::plan::dml::insert::{DuplicateHandling, KeyAssignments};
use router::plan::global_keys::{KeyTuple, KeyedRow, RowValues, TrackedKey};
use std::collections::BTreeMap;

/// The maximum number of rows that run together.
const BATCH_ROWS: usize = 100;

/// Runs the statement for the rows with these positions, each on the given shard, and returns the affected
/// rows. It gets each row once, in order.
pub(in crate::exec::dml) trait RowWriter:
    AsyncFnMut(&mut Session, &[(usize, ShardId)]) -> Result<u64, ExecError>
{
}

impl<F: AsyncFnMut(&mut Session, &[(usize, ShardId)]) -> Result<u64, ExecError>> RowWriter for F {}

/// An existing row that conflicts with a new one.
struct Conflict<'k> {
    /// The position of the new row.
    position: usize,
    key: &'k TrackedKey,
    value: KeyTuple,
    existing: FoundRow,
}

/// Consecutive new rows, whose values have been claimed.
struct ClaimedRows<'a> {
    cx: KeyContext<'a>,
    handling: DuplicateHandling,
    rows: &'a [KeyedRow],
    conflicts: Vec<Conflict<'a>>,
    /// The values that no row has, by key.
    free: Vec<(&'a TrackedKey, Vec<Candidate<'a>>)>,
    has_repeats: bool,
}

/// Inserts the rows through `write`. Returns the number of rows that REPLACE deleted on other shards.
pub(in crate::exec::dml) async fn insert(
    session: &mut Session,
    cx: KeyContext<'_>,
    handling: DuplicateHandling,
    rows: &[KeyedRow],
    mut write: impl RowWriter,
) -> Result<u64, ExecError> {
    if let Some(first) = rows.first() {
        // The first shard written coordinates, and may make changes that cannot be undone.
        session.acquire(first.shard, UserVariables::Unused).await?;
    }
    let mut deleted = 0;
    for (n, batch) in rows.chunks(BATCH_ROWS).enumerate() {
        let claimed = ClaimedRows::claim(session, cx, handling, batch).await?;
        if batch.len() == 1 || claimed.are_independent() {
            deleted += claimed.write(session, n * BATCH_ROWS, &mut write).await?;
            continue;
        }
        claimed.release_free(session, |_, _| true).await?;
        for (offset, row) in batch.chunks(1).enumerate() {
            let claimed = ClaimedRows::claim(session, cx, handling, row).await?;
            deleted += claimed
                .write(session, n * BATCH_ROWS + offset, &mut write)
                .await?;
        }
    }
    Ok(deleted)
}

impl<'a> ClaimedRows<'a> {
    async fn claim(
        session: &mut Session,
        cx: KeyContext<'a>,
        handling: DuplicateHandling,
        rows: &'a [KeyedRow],
    ) -> Result<Self, ExecError> {
        let mut conflicts = Vec::new();
        let mut free = Vec::new();
        let mut has_repeats = false;
        for key in cx.keys.global() {
            let mut candidates = cx.candidates(key, rows);
            if candidates.is_empty() {
                continue;
            }
            let found = owners::find(session, cx, key, &candidates, SearchLock::ForUpdate).await?;
            has_repeats |= found.has_repeats;
            let before = conflicts.len();
            conflicts.extend(found.owners.into_iter().map(|(n, existing)| Conflict {
                position: candidates[n].position,
                key,
                value: candidates[n].value.clone(),
                existing,
            }));
            candidates.retain(|c| {
                conflicts[before..]
                    .iter()
                    .all(|other| other.position != c.position)
            });
            free.push((key, candidates));
        }
        Ok(Self {
            cx,
            handling,
            rows,
            conflicts,
            free,
            has_repeats,
        })
    }

    fn foreign_conflicts(&self) -> impl Iterator<Item = &Conflict<'a>> {
        self.conflicts
            .iter()
            .filter(|c| c.existing.shard != self.rows[c.position].shard)
    }

    /// Returns the keys that the shards enforce, with the values on which `row` may conflict.
    fn local_values(&self, row: &'a KeyedRow) -> impl Iterator<Item = (&'a TrackedKey, KeyTuple)> {
        let keys = self.cx.keys;
        let local = keys.keys.iter().filter(|key| !key.is_global());
        local.filter_map(move |key| Some((key, keys.value_to_check(key, row)?)))
    }

    fn may_conflict_locally(&self) -> bool {
        self.cx.keys.has_untracked_key
            || self
                .rows
                .iter()
                .any(|row| self.local_values(row).next().is_some())
    }

    /// Returns true if no row can change the shard that a later row must run on.
    fn are_independent(&self) -> bool {
        let is_local = self.foreign_conflicts().next().is_none();
        !self.has_repeats
            && match self.handling {
                DuplicateHandling::Error | DuplicateHandling::Ignore => true,
                DuplicateHandling::Replace => is_local,
                DuplicateHandling::Update(effects) if effects.changes_global_key => {
                    // Assigning part of a key can produce the value that another new row has claimed.
                    let is_composite = self.cx.keys.global().any(|key| key.columns.len() > 1);
                    is_local && !effects.computes_global_key && !is_composite
                }
                DuplicateHandling::Update(_) => is_local || !self.may_conflict_locally(),
            }
    }

    /// Writes the rows, the first of which has position `first` in the statement, and corrects the entries.
    async fn write(
        &self,
        session: &mut Session,
        first: usize,
        write: &mut impl RowWriter,
    ) -> Result<u64, ExecError> {
        let mut shards = Vec::with_capacity(self.rows.len());
        for position in 0..self.rows.len() {
            shards.push(self.shard_for(session, position).await?);
        }
        let is_replace = self.handling == DuplicateHandling::Replace;
        let deleted = if is_replace {
            self.delete_foreign(session).await?
        } else {
            0
        };
        let affected = write(
            session,
            &Vec::from_iter((first..).zip(shards.iter().copied())),
        )
        .await?;
        if is_replace {
            return self
                .finish_replace(session, &shards)
                .await
                .map(|()| deleted);
        }
        let is_unused = self.unused_values(session, &shards, affected).await?;
        self.release_free(session, |key, position| {
            is_unused.contains(&(key, position))
        })
        .await?;
        self.check_unindexed(session, &shards, |key, position| {
            !is_unused.contains(&(key, position))
        })
        .await?;
        let may_have_updated = !self.conflicts.is_empty() || self.may_conflict_locally();
        if let DuplicateHandling::Update(effects) = self.handling
            && effects.changes_global_key
            && may_have_updated
        {
            self.finish_update(session, &shards, effects).await?;
        }
        Ok(0)
    }

    /// Returns the shard on which the row at `position` meets the duplicate that a single server would.
    async fn shard_for(
        &self,
        session: &mut Session,
        position: usize,
    ) -> Result<ShardId, ExecError> {
        let row = &self.rows[position];
        let conflicts = Vec::from_iter(self.conflicts.iter().filter(|c| c.position == position));
        let mut sites = Vec::from_iter(conflicts.iter().map(|c| (c.key, c.existing.shard)));
        let is_foreign = sites.iter().any(|(_, shard)| *shard != row.shard);
        let shard = match (self.handling, sites.first()) {
            (DuplicateHandling::Ignore, Some((_, shard))) => *shard,
            (DuplicateHandling::Update(_), Some(_)) if is_foreign => {
                if self.cx.keys.has_untracked_key {
                    return Err(
                        self.refusal("another unique key has a prefix or an unsupported type")
                    );
                }
                for (key, value) in self.local_values(row) {
                    let search = Search {
                        cx: self.cx,
                        key,
                        values: &[&value],
                        lock: SearchLock::ForUpdate,
                    };
                    let found = search
                        .run(session, SearchScope::from([(row.shard, vec![0])]))
                        .await?;
                    sites.extend(found.iter().map(|_| (key, row.shard)));
                }
                // A server checks the primary key first; the order of the other keys is not in the catalog.
                let primary = sites.iter().find(|(key, _)| key.name == "PRIMARY");
                let only = sites
                    .first()
                    .filter(|(_, first)| sites.iter().all(|(_, shard)| shard == first));
                let why = "the new row has duplicates on several shards";
                primary.or(only).ok_or_else(|| self.refusal(why))?.1
            }
            _ => row.shard,
        };
        if matches!(self.handling, DuplicateHandling::Update(effects) if effects.sets_sharding_key)
        {
            let updated = conflicts.iter().filter(|c| c.existing.shard == shard);
            let updated = self
                .cx
                .locate(
                    session,
                    &Vec::from_iter(updated.map(|c| c.existing.values.clone())),
                )
                .await?;
            // Within a shard, the whole key can change in place; a mix of two keys may belong elsewhere.
            let is_composite = self
                .cx
                .keys
                .table
                .sharding()
                .is_some_and(|s| s.key.len() > 1);
            if shard != row.shard
                || is_composite && updated.iter().any(|other| other.hint != row.hint)
            {
                return Err(self
                    .refusal("ON DUPLICATE KEY UPDATE would move the duplicate to another shard"));
            }
        }
        let mut triggers = self.cx.keys.table.definition.triggers.iter();
        if shard != row.shard && triggers.any(|t| t.event == "BEFORE INSERT" && !t.is_row_local()) {
            return Err(
                self.refusal("its BEFORE INSERT trigger would run on the duplicate's shard")
            );
        }
        Ok(shard)
    }

    fn refusal(&self, why: &'static str) -> ExecError {
        let table = self.cx.keys.table.name.to_string();
        WriteError::CrossShardDuplicate { table, why }.into()
    }

    /// Deletes the duplicates on other shards than the new rows', and returns their number.
    async fn delete_foreign(&self, session: &mut Session) -> Result<u64, ExecError> {
        let keys = self.cx.keys;
        let mut deleted = 0;
        for conflict in self.foreign_conflicts() {
            let delete = [(
                conflict.existing.shard,
                keys.delete_row(conflict.key, &conflict.value),
            )];
            let responses = in_transaction(session, keys, Some(&keys.table.name), &delete).await?;
            deleted += responses
                .iter()
                .flat_map(|r| &r.ok)
                .map(|ok| ok.affected_rows)
                .sum::<u64>();
        }
        Ok(deleted)
    }

    /// Gives the values of the replaced rows to the new ones, and releases the rest.
    async fn finish_replace(
        &self,
        session: &mut Session,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        let old = Vec::from_iter(self.conflicts.iter().map(|c| c.existing.values.clone()));
        let old = self.cx.locate(session, &old).await?;
        release(session, self.cx, &old, self.rows).await?;
        self.check_unindexed(session, shards, |_, _| true).await?;
        self.claim_unless_free(session, &old, self.rows).await
    }

    /// Finds the rows that ON DUPLICATE KEY UPDATE may have changed, and corrects their entries. A duplicate
    /// that only its shard knew of leaves its old entries behind.
    async fn finish_update(
        &self,
        session: &mut Session,
        shards: &[ShardId],
        effects: KeyAssignments,
    ) -> Result<(), ExecError> {
        let keys = self.cx.keys;
        let mut old = Vec::new();
        let mut wanted = BTreeMap::<ShardId, Vec<_>>::new();
        for conflict in self
            .conflicts
            .iter()
            .filter(|c| c.existing.shard == shards[c.position])
        {
            let primary = keys
                .primary()
                .and_then(|key| Some((key, key.value(&conflict.existing.values)?)));
            wanted
                .entry(conflict.existing.shard)
                .or_default()
                .extend(primary);
            old.push(conflict.existing.values.clone());
        }
        for (row, shard) in self.rows.iter().zip(shards) {
            // The updated row still has the new row's value of the key on which they conflicted, or one of
            // the two primary keys.
            let identifying = keys
                .keys
                .iter()
                .filter(|key| !key.is_global() || key.name == "PRIMARY");
            // Reading a generated id that was not used would lock the end of the table.
            let needs_id = effects.sets_primary_key || self.rows.len() > 1;
            let values =
                identifying.filter(|key| needs_id || keys.value_to_check(key, row).is_some());
            let values = values.filter_map(|key| Some((key, key.value(&row.values)?)));
            wanted.entry(*shard).or_default().extend(values);
        }
        wanted.retain(|_, values| !values.is_empty());
        let selects = Vec::from_iter(
            wanted
                .iter()
                .map(|(shard, all)| (*shard, keys.find_rows_by_any(all))),
        );
        let mut new: Vec<RowValues> = Vec::new();
        for ((shard, _), response) in selects
            .iter()
            .zip(in_transaction(session, keys, None, &selects).await?)
        {
            for row in rows_of(&session.worker, *shard, &response)? {
                new.push(keys.read_row(&row)?);
            }
        }
        new.sort_unstable();
        new.dedup();
        let old = self.cx.locate(session, &old).await?;
        let new = self.cx.locate(session, &new).await?;
        release(session, self.cx, &old, &new).await?;
        self.claim_unless_free(session, &old, &new).await
    }

    /// Claims the values that `new` adds to `old`, except those that were claimed beforehand.
    async fn claim_unless_free(
        &self,
        session: &mut Session,
        old: &[KeyedRow],
        new: &[KeyedRow],
    ) -> Result<(), ExecError> {
        for key in self.cx.keys.global() {
            let free = self
                .free
                .iter()
                .filter(|(of, _)| *of == key)
                .flat_map(|(_, all)| all);
            let generated = self
                .rows
                .iter()
                .filter(|row| self.cx.keys.value_to_check(key, row).is_none());
            let generated = generated.filter_map(|row| key.value(&row.values));
            let known = Vec::from_iter(free.map(|c| c.value.clone()).chain(generated));
            let mut added = self.cx.only_in(key, new, old);
            added.retain(|c| !known.contains(&c.value));
            claim_values(session, self.cx, key, &added).await?;
        }
        Ok(())
    }

    /// Returns the free values that no row has after the statement, as (key, position of the new row).
    async fn unused_values(
        &self,
        session: &mut Session,
        shards: &[ShardId],
        affected: u64,
    ) -> Result<Vec<(&'a TrackedKey, usize)>, ExecError> {
        let has_conflict = |position: usize| self.conflicts.iter().any(|c| c.position == position);
        let unopposed = (0..self.rows.len()).filter(|n| !has_conflict(*n)).count() as u64;
        let (are_inserted, may_take_values) = match self.handling {
            DuplicateHandling::Update(effects) => {
                let is_one_insert =
                    self.rows.len() == 1 && affected == 1 && !session.client.class.found_rows;
                (
                    is_one_insert || !self.may_conflict_locally(),
                    effects.changes_global_key,
                )
            }
            _ => (affected == unopposed, false),
        };
        let mut unused = Vec::new();
        for (key, free) in &self.free {
            let mut scope = SearchScope::new();
            for (n, candidate) in free.iter().enumerate() {
                let is_opposed = has_conflict(candidate.position);
                if !is_opposed && are_inserted {
                    continue;
                }
                unused.push((*key, candidate.position));
                if (!is_opposed || may_take_values) && affected > 0 {
                    scope.entry(shards[candidate.position]).or_default().push(n);
                }
            }
            let values = Vec::from_iter(free.iter().map(|c| &c.value));
            let search = Search {
                cx: self.cx,
                key,
                values: &values,
                lock: SearchLock::OtherShards,
            };
            for (n, _) in search.read(session, &scope).await? {
                unused.retain(|other| *other != (*key, free[n].position));
            }
        }
        Ok(unused)
    }

    /// Deletes the entries of the free values that `is_unused` selects by key and row position.
    async fn release_free(
        &self,
        session: &mut Session,
        is_unused: impl Fn(&'a TrackedKey, usize) -> bool,
    ) -> Result<(), ExecError> {
        for (key, free) in &self.free {
            let unused = free.iter().filter(|c| is_unused(key, c.position));
            entries::delete(
                session,
                self.cx,
                key,
                &Vec::from_iter(unused.map(|c| &c.value)),
            )
            .await?;
        }
        Ok(())
    }

    /// Searches again for the values that were written without a complete index, now that a racing statement
    /// can see them.
    async fn check_unindexed(
        &self,
        session: &mut Session,
        shards: &[ShardId],
        is_written: impl Fn(&'a TrackedKey, usize) -> bool,
    ) -> Result<(), ExecError> {
        for (key, free) in self.free.iter().filter(|(key, _)| !key.has_all_entries()) {
            let written = Vec::from_iter(free.iter().filter(|c| is_written(key, c.position)));
            let rows = Vec::from_iter(written.iter().map(|c| c.row.clone()));
            reserve_ids(session, self.cx, &[], &rows).await?;
            let values = Vec::from_iter(written.iter().map(|c| &c.value));
            let scope = self.cx.keys.shards().iter().map(|shard| {
                let others = (0..written.len()).filter(|n| shards[written[*n].position] != *shard);
                (*shard, Vec::from_iter(others))
            });
            let scope = scope
                .filter(|(_, positions)| !positions.is_empty())
                .collect();
            let search = Search {
                cx: self.cx,
                key,
                values: &values,
                lock: SearchLock::OtherShards,
            };
            if !search.run(session, scope).await?.is_empty() {
                session.branches.rollback_all().await;
                let table = self.cx.keys.table.name.to_string();
                return Err(WriteError::DuplicateRace { table }.into());
            }
        }
        Ok(())
    }
}
