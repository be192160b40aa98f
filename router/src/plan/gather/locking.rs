//! Locks of statements on copies: the rows are locked on their shards while they are read, by the statement's
//! own clauses.

use super::{Gather, Rows};
use crate::analyze::Analysis;
use crate::plan::Read;
use crate::plan::key_literals::KeyLiterals;
use crate::plan::lock_clause::TableLock;
use crate::views;
use catalog::{Placement, Table, TableName};

const UNCERTAIN: &str = "it locks rows, and it is not certain of which tables";
const DOUBTED: &str = "it locks rows, and syntax such as BINARY, XOR, ! or := hides which ones";
// The one reads the newest rows, the other the transaction's snapshot.
const MIXED: &str = "it reads one table with a lock, and without or with another one too";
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
        let is_limited = |i: usize| {
            let query = a.blocks[a.instances[i].block].query;
            query.is_some_and(|q| a.queries[q].limit.is_some())
        };
        let mut skipping = (0..locks.len()).filter(|i| locks[*i].is_some_and(|l| l.skips));
        gather.skips_to_limit = skipping.any(is_limited);
        self.check_locked(gather)
    }

    /// The same for a write, which reads all with shared locks at least, and its targets with exclusive ones.
    pub(in crate::plan) fn lock_copied_for_write(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
        is_changed: impl Fn(&TableName) -> bool,
    ) -> Result<(), &'static str> {
        let mut clauses = self.lock_clauses().into_iter().map(|c| c.lock);
        let any = clauses.find(|lock| lock.is_exclusive);
        let locks = analysis.and_then(|a| Some((a, self.locks_of_instances(a)?)));
        for copied in &mut gather.tables {
            let uses = locks
                .as_ref()
                .map(|(a, all)| locks_of(a, all, &copied.name));
            let lock = match uses.as_deref() {
                Some([Some(only)]) if !only.skips => Some(*only),
                Some(all) => {
                    let exclusive = all.iter().flatten().find(|lock| lock.is_exclusive);
                    exclusive.map(|lock| lock.waiting())
                }
                None => any.map(TableLock::waiting),
            };
            copied.lock = lock.filter(|lock| lock.is_exclusive);
            copied.is_exclusive = copied.lock.is_some() || is_changed(&copied.name);
        }
        self.check_locked(gather)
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
