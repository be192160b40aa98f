//! Locks of statements on copies: the rows are locked on their shards while they are read, by the statement's
//! own clauses.

use super::{Gather, GatherTable, Rows};
use crate::analyze::Analysis;
use crate::plan::key_literals::KeyLiterals;
use crate::plan::lock_clause::TableLock;
use crate::plan::{Keyed, Read};
use crate::views;
use catalog::{Placement, Table, TableName};

const UNCERTAIN: &str = "it locks rows, and it is not certain of which tables";
const DOUBTED: &str = "it locks rows, and syntax such as XOR or := hides which ones";
// The one reads the newest rows, the other the transaction's snapshot.
const MIXED: &str = "it reads one table with a lock, and without or with another one too";
// One copy cannot both have a row that others hold and lack it.
const SKIPPED_AND_NOT: &str = "it reads one table with SKIP LOCKED and without; that takes a subquery with \
    FOR UPDATE whose rows are joined to the others by the primary key, and no IGNORE";
pub(super) const BEYOND_LIMIT: &str = "copies would lock rows that SKIP LOCKED leaves to others, since its \
    LIMIT does not take the first rows of one table, by conditions that shards can be sent";

impl Read<'_> {
    /// Gives the locking clauses to the tables that they are for; an error says why copies cannot do that.
    pub(super) fn lock_copied(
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
        let behind_views = self.behind_computed_views();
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
            (copied.lock, copied.is_exclusive) = (first, first.is_some_and(|l| l.is_exclusive));
        }
        gather.skips_to_limit = skips_to_limit(a, &locks);
        self.check_locked(gather)
    }

    /// The same for a write, which reads all with shared locks at least, and its targets with exclusive ones.
    pub(in crate::plan) fn lock_copied_for_write(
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
                Some((a, locks)) => self.lock_for_write(copied, (a, locks), is_changed)?,
                None => any.map(|lock| lock.waiting()),
            };
            copied.is_exclusive = is_changed || copied.lock.is_some_and(|l| l.is_exclusive);
        }
        self.check_locked(gather)
    }

    /// The clause that all rows of a table are read with; `None` for the write's own.
    fn lock_for_write(
        self,
        copied: &mut GatherTable,
        (a, locks): (&Analysis<'_>, &[Option<TableLock>]),
        is_changed: bool,
    ) -> Result<Option<TableLock>, &'static str> {
        let uses = locks_of(a, locks, &copied.name);
        let Some(lock) = uses.iter().flatten().next().copied() else {
            return Ok(None);
        };
        let words = |lock: TableLock| lock.words(self.text, self.tokens).to_ascii_uppercase();
        let is_for_all = (lock.is_exclusive || !is_changed && lock.limits_waiting())
            && !self.behind_computed_views().contains(&copied.name)
            && (uses.iter().all(|u| u.map(words) == Some(words(lock)))
                || uses.iter().flatten().count() == 1 && chooses_rows(copied, a, locks));
        if is_for_all {
            return Ok(Some(lock));
        }
        if uses.iter().flatten().any(|lock| lock.skips) {
            return Err(SKIPPED_AND_NOT);
        }
        let exclusive = uses.iter().flatten().find(|lock| lock.is_exclusive);
        Ok(exclusive.map(|lock| lock.waiting()))
    }

    /// The tables that views are computed from, without locks.
    fn behind_computed_views(self) -> Vec<TableName> {
        let (catalog, mut needed) = (self.ctx.catalog, Vec::new());
        for view in &self.names.tables {
            if self.is_computed(view) {
                views::needed(catalog, view, &|t| self.is_computed(t), &mut needed);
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
            if matches!(copied.rows, Rows::Computed(..)) {
                return Err("it locks rows of a view that is computed from whole tables");
            }
            if !lock.is_exclusive || catalog.shards.len() < 2 {
                continue;
            }
            if table.placement != Placement::Reference && views::shows_reference(catalog, table) {
                return Err("a view joins the rows of a reference table with others");
            }
            if table.placement == Placement::Reference && lock.skips && !has_key(table) {
                return Err(
                    "SKIP LOCKED needs a primary key of integers, decimals, dates or texts there",
                );
            }
        }
        Ok(())
    }
}

/// The locks of all uses of a table.
fn locks_of(
    a: &Analysis<'_>,
    locks: &[Option<TableLock>],
    table: &TableName,
) -> Vec<Option<TableLock>> {
    let all = a.instances.iter().zip(locks);
    let uses = all.filter(|(i, _)| i.table().is_some_and(|t| t.name == *table));
    uses.map(|(_, lock)| *lock).collect()
}

/// True if a SELECT has both SKIP LOCKED and LIMIT.
fn skips_to_limit(a: &Analysis<'_>, locks: &[Option<TableLock>]) -> bool {
    let is_limited = |i: usize| {
        let query = a.blocks[a.instances[i].block].query;
        query.is_some_and(|q| a.queries[q].limit.is_some())
    };
    let mut skipping = (0..locks.len()).filter(|i| locks[*i].is_some_and(|l| l.skips));
    skipping.any(is_limited)
}

/// True if the use of a table that has a locking clause chooses the rows of all others, as the subquery of a
/// worker does that takes jobs. Its rows alone are copied then.
fn chooses_rows(copied: &mut GatherTable, a: &Analysis<'_>, locks: &[Option<TableLock>]) -> bool {
    let is_leader = |i: &usize| {
        a.instances[*i]
            .table()
            .is_some_and(|t| t.name == copied.name)
            && locks[*i].is_some_and(|l| l.limits_waiting() || a.first_rows(*i).is_some())
    };
    let Some(leader) = (0..locks.len()).find(is_leader) else {
        return false;
    };
    if !copied.uses.as_mut().is_some_and(|u| u.follow(a, leader)) {
        return false;
    }
    if let Some(keyed) = Keyed::of(a, leader) {
        copied.rows = Rows::Keyed(keyed);
    }
    true
}
