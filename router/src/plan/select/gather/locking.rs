//! Row locks for gathers: rows are locked on their shards as they are fetched, with the statement's own
//! locking clauses.

use super::{Gather, GatherTable, RowLocation};
use crate::analyze::{Analysis, views};
use crate::plan::locking::key_literals::KeyLiterals;
use crate::plan::locking::lock_clause::TableLock;
use crate::plan::{KeyedTable, Planner};
use catalog::{Placement, Table, TableName};

const UNCERTAIN: &str = "it locks rows, and the proxy cannot determine in which tables";
const DOUBTED: &str = "it locks rows, and syntax such as XOR or := prevents determining which ones";
// A locking read sees the latest rows, whereas a plain read sees the transaction's snapshot.
const MIXED: &str =
    "it reads the same table with a lock and also without one or with a different one";
// One temporary table cannot both contain and omit a row that another transaction has locked.
const SKIPPED_AND_NOT: &str = "it reads the same table with SKIP LOCKED and without; that requires a FOR \
    UPDATE subquery that is joined to the other references on the primary key, and no IGNORE";
pub(crate) const BEYOND_LIMIT: &str = "the gather would lock rows that SKIP LOCKED leaves to other \
    sessions, because its LIMIT does not select the first rows of one table by conditions that can be \
    pushed down";

impl Planner<'_> {
    /// Assigns each locking clause to the tables that it applies to. The error says why a gather cannot do
    /// that.
    pub(super) fn assign_locks(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<(), &'static str> {
        let a = analysis.ok_or(UNCERTAIN)?;
        if a.doubt.is_some() {
            return Err(DOUBTED);
        }
        let locks = self.locks_of_instances(a).ok_or(UNCERTAIN)?;
        let words = |lock: TableLock| lock.words(self.text, self.tokens).to_ascii_uppercase();
        let behind_views = self.view_base_tables();
        for copied in &mut gather.tables {
            let mut uses = locks_of(a, &locks, &copied.name);
            uses.extend(behind_views.contains(&copied.name).then_some(None));
            let first = uses.first().copied().flatten();
            if uses
                .iter()
                .any(|other| other.map(words) != first.map(words))
            {
                return Err(MIXED);
            }
            copied.lock = first;
            copied.is_exclusive = first.is_some_and(|l| l.is_exclusive);
        }
        gather.skips_to_limit = skips_to_limit(a, &locks);
        self.check_locked(gather)
    }

    /// Assigns locking clauses for a write, which locks its targets exclusively and all other tables at least
    /// in shared mode.
    pub(in crate::plan) fn assign_write_locks(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
        is_changed: impl Fn(&TableName) -> bool,
    ) -> Result<(), &'static str> {
        let locks = analysis.and_then(|a| Some((a, self.locks_of_instances(a)?)));
        let clauses = Vec::from_iter(self.lock_clauses().into_iter().map(|c| c.lock));
        match &locks {
            _ if !clauses.iter().any(|lock| lock.skips) => {}
            None => return Err(UNCERTAIN),
            Some((a, _)) if a.doubt.is_some() => return Err(DOUBTED),
            Some((a, locks)) => gather.skips_to_limit = skips_to_limit(a, locks),
        }
        let any = clauses.iter().find(|lock| lock.is_exclusive);
        for copied in &mut gather.tables {
            let is_changed = is_changed(&copied.name);
            copied.lock = match &locks {
                Some((a, locks)) => self.lock_for_write(copied, a, locks, is_changed)?,
                None => any.map(|lock| lock.waiting()),
            };
            copied.is_exclusive = is_changed || copied.lock.is_some_and(|l| l.is_exclusive);
        }
        self.check_locked(gather)
    }

    /// The locking clause for all fetched rows of a table; `None` for the write's default lock.
    fn lock_for_write(
        self,
        copied: &mut GatherTable,
        analysis: &Analysis<'_>,
        locks: &[Option<TableLock>],
        is_changed: bool,
    ) -> Result<Option<TableLock>, &'static str> {
        let uses = locks_of(analysis, locks, &copied.name);
        let Some(lock) = uses.iter().flatten().next().copied() else {
            return Ok(None);
        };
        let words = |lock: TableLock| lock.words(self.text, self.tokens).to_ascii_uppercase();
        let is_for_all = (lock.is_exclusive || !is_changed && lock.limits_waiting())
            && !self.view_base_tables().contains(&copied.name)
            && (uses.iter().all(|u| u.map(words) == Some(words(lock)))
                || uses.iter().flatten().count() == 1 && chooses_rows(copied, analysis, locks));
        if is_for_all {
            return Ok(Some(lock));
        }
        if uses.iter().flatten().any(|lock| lock.skips) {
            return Err(SKIPPED_AND_NOT);
        }
        let exclusive = uses.iter().flatten().find(|lock| lock.is_exclusive);
        Ok(exclusive.map(|lock| lock.waiting()))
    }

    /// The base tables of materialized views, which are read without locks.
    fn view_base_tables(self) -> Vec<TableName> {
        let catalog = self.ctx.catalog;
        let mut needed = Vec::new();
        for view in &self.names.tables {
            if self.is_computed(view) {
                views::dependencies(catalog, view, &|t| self.is_computed(t), &mut needed);
            }
        }
        needed.iter().map(|n| n.table.name.clone()).collect()
    }

    fn check_locked(self, gather: &Gather) -> Result<(), &'static str> {
        let catalog = self.ctx.catalog;
        let has_key =
            |t: &Table| KeyLiterals::of_primary_key(&t.name.table, &t.definition).is_some();
        for copied in &gather.tables {
            let (Some(lock), Some(table)) = (copied.lock, catalog.tables.get(&copied.name)) else {
                continue;
            };
            if matches!(copied.rows, RowLocation::Computed(..)) {
                return Err("it locks rows of a view that is materialized from entire tables");
            }
            if !lock.is_exclusive || catalog.shards.len() < 2 {
                continue;
            }
            if table.placement != Placement::Reference
                && views::reads_reference_table(catalog, table)
            {
                return Err("a view joins a reference table with other tables");
            }
            if table.placement == Placement::Reference && lock.skips && !has_key(table) {
                return Err(
                    "SKIP LOCKED on a reference table requires a primary key of integers, decimals, dates \
                     or strings",
                );
            }
        }
        Ok(())
    }
}

/// The lock of each reference to `table`.
fn locks_of(
    analysis: &Analysis<'_>,
    locks: &[Option<TableLock>],
    table: &TableName,
) -> Vec<Option<TableLock>> {
    let all = analysis.instances.iter().zip(locks);
    let uses = all.filter(|(i, _)| i.table().is_some_and(|t| t.name == *table));
    uses.map(|(_, lock)| *lock).collect()
}

/// True if a SELECT has both SKIP LOCKED and LIMIT.
fn skips_to_limit(analysis: &Analysis<'_>, locks: &[Option<TableLock>]) -> bool {
    let is_limited = |i: usize| {
        let query = analysis.blocks[analysis.instances[i].block].query;
        query.is_some_and(|q| analysis.queries[q].limit.is_some())
    };
    let mut skipping = (0..locks.len()).filter(|i| locks[*i].is_some_and(|l| l.skips));
    skipping.any(is_limited)
}

/// True if the reference with a locking clause selects the rows of all other references to the table, as in
/// the subquery of a job queue worker. If so, restricts the fetch to its rows.
fn chooses_rows(
    copied: &mut GatherTable,
    analysis: &Analysis<'_>,
    locks: &[Option<TableLock>],
) -> bool {
    let is_leader = |i: &usize| {
        analysis.instances[*i]
            .table()
            .is_some_and(|t| t.name == copied.name)
            && locks[*i]
                .is_some_and(|l| l.limits_waiting() || analysis.limit_pushdown(*i).is_some())
    };
    let Some(leader) = (0..locks.len()).find(is_leader) else {
        return false;
    };
    if !copied
        .uses
        .as_mut()
        .is_some_and(|u| u.follow(analysis, leader))
    {
        return false;
    }
    if let Some(keyed) = KeyedTable::of(analysis, leader) {
        copied.rows = RowLocation::Keyed(keyed);
    }
    true
}
