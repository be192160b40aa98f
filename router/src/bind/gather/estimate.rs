//! Uses the shards' row estimates to choose the table to fetch first, and to predict the rows copied.

use super::GatherRoute;
use crate::plan::select::gather::GatherTable;

/// An unindexed condition is assumed to match one row in this many, as in MySQL's optimizer.
const UNINDEXED_ONE_OF: u64 = 10;

/// The shards' cost estimate for a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadEstimate {
    /// The number of rows examined.
    pub read: u64,
    /// The read is a full scan: no index serves a condition.
    pub scans: bool,
    /// A condition is evaluated for each row.
    pub filters: bool,
    /// The read needs a sort: no index provides the requested order.
    pub sorts: bool,
    /// The estimate holds for other values too: the read is a scan or an index lookup, not a range.
    pub is_typical: bool,
}

/// The rows that a read locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockScope {
    /// No rows.
    Nothing,
    /// The rows returned.
    RowsFound,
    /// All rows examined. The number is the maximum count of lookup keys for one table.
    RowsRead(u64),
}

impl ReadEstimate {
    /// The EXPLAIN statement for `select`. Its result has one row per table, regardless of `explain_format`.
    pub fn explain_sql(select: &[u8]) -> Vec<u8> {
        [b"EXPLAIN FORMAT=TRADITIONAL ", select].concat()
    }

    /// The estimated number of rows returned.
    pub fn rows(self) -> u64 {
        if self.scans && self.filters {
            self.read / UNINDEXED_ONE_OF
        } else {
            self.read
        }
    }
}

/// The index of the read to run first. Each estimate is paired with [`super::fetch::TableFetch::yields_to`].
pub(super) fn first_to_read(
    all: &[(ReadEstimate, Option<u64>)],
    locks: LockScope,
) -> Option<usize> {
    let fewest = |fits: &dyn Fn(usize, ReadEstimate) -> bool| {
        let fitting = (0..all.len()).filter(|n| fits(*n, all[*n].0));
        fitting.min_by_key(|n| all[*n].0.rows())
    };
    let mut leading = all.iter().enumerate().filter(|(_, (e, _))| !e.sorts);
    if let Some((own, e, few)) = leading.find_map(|(n, (e, few))| Some((n, e, (*few)?))) {
        // For a scan in index order, the server's estimate is just the LIMIT.
        let few = if e.scans { few } else { few.min(e.read) };
        let is_cheap = |other: ReadEstimate| !other.scans || locks == LockScope::Nothing;
        let other = fewest(&|n, other| n != own && is_cheap(other) && other.rows() <= few);
        return other.or(Some(own));
    }
    let best = fewest(&|_, _| true)?;
    let (LockScope::RowsRead(keys_max), true) = (locks, all[best].0.scans) else {
        return Some(best);
    };
    let few = keys_max.min(all[best].0.read);
    fewest(&|_, other| !other.scans && other.read <= few).or(Some(best))
}

/// The shards' row estimates for one table of a gather.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowEstimate {
    /// All rows.
    pub total: u64,
    /// The rows that pass the pushed-down predicates.
    pub rows: u64,
}

/// An assumption about the conditions on one table, including its lookup keys.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Conditions {
    /// Their selectivities multiply. A product of guesses can make a large table look small.
    Independent,
    /// Only the most selective one counts.
    Correlated,
}

/// The rows that a condition is assumed to leave, if lookups would then make a gather cheap.
const FEW_ROWS: u64 = 100;

impl GatherRoute {
    /// True if a LIMIT ends the copying of some table, so that its size tells nothing about the gather's.
    pub fn stops_early(&self) -> bool {
        self.leading.is_some() || self.reads().any(|read| read.fetch.first.is_some())
    }

    /// The rows that the gather copies even if its conditions turn out to be selective.
    pub fn fewest_rows(&self, estimates: &[RowEstimate], keys_max: u64) -> u64 {
        let has_lookups = self.reads().any(|read| !read.fetch.links.is_empty());
        let optimistic = |estimate: &RowEstimate| {
            let is_guess = has_lookups && estimate.rows < estimate.total;
            let rows = if is_guess {
                estimate.rows.min(FEW_ROWS)
            } else {
                estimate.rows
            };
            RowEstimate { rows, ..*estimate }
        };
        let estimates = Vec::from_iter(estimates.iter().map(optimistic));
        let rows = self.copied_rows(&estimates, keys_max, Conditions::Independent, |_| true);
        rows.into_iter().fold(0, u64::saturating_add)
    }

    /// The rows copied for each table if only those in `is_copied` are gathered. As in the fetch schedule,
    /// the smallest table is read first, and up to `keys_max` of its values reduce the tables joined to it.
    pub(crate) fn copied_rows(
        &self,
        estimates: &[RowEstimate],
        keys_max: u64,
        conditions: Conditions,
        is_copied: impl Fn(&GatherTable) -> bool,
    ) -> Vec<u64> {
        let tables = self.tables.iter().zip(estimates);
        let mut rows =
            Vec::from_iter(tables.map(|(t, e)| if is_copied(&t.table) { e.rows } else { 0 }));
        let mut pending =
            Vec::from_iter((0..rows.len()).filter(|n| is_copied(&self.tables[*n].table)));
        while let Some(at) = (0..pending.len()).min_by_key(|at| rows[pending[*at]]) {
            let from = pending.remove(at);
            let keys = rows[from];
            let total = estimates[from].total.max(1);
            let serves = |i| {
                self.tables[from]
                    .fetches
                    .iter()
                    .any(|f| f.serves.contains(&i))
            };
            for &to in pending.iter().filter(|_| keys <= keys_max) {
                let mut fetches = self.tables[to].fetches.iter();
                if fetches.all(|f| f.links.iter().any(|link| serves(link.from.0))) {
                    let candidates = match conditions {
                        Conditions::Independent => rows[to],
                        Conditions::Correlated => estimates[to].total,
                    };
                    // Each key matches its share of the rows, but at least one.
                    let share = candidates.saturating_mul(keys) / total;
                    rows[to] = rows[to].min(share.max(keys));
                }
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by_index(read: u64) -> ReadEstimate {
        ReadEstimate {
            read,
            ..ReadEstimate::default()
        }
    }

    fn scan(read: u64) -> ReadEstimate {
        ReadEstimate {
            scans: true,
            filters: true,
            ..by_index(read)
        }
    }

    #[test]
    fn indexed_read_precedes_locking_scan() {
        let all = [(scan(1_000), None), (by_index(300), None)];
        assert_eq!(first_to_read(&all, LockScope::Nothing), Some(0));
        assert_eq!(first_to_read(&all, LockScope::RowsFound), Some(0));
        assert_eq!(first_to_read(&all, LockScope::RowsRead(500)), Some(1));
        assert_eq!(first_to_read(&all, LockScope::RowsRead(200)), Some(0));
    }

    #[test]
    fn the_leading_table_yields_to_few_rows() {
        let first = |own, other, locks| first_to_read(&[(own, Some(16)), (other, None)], locks);
        let locks = LockScope::RowsFound;
        assert_eq!(first(scan(1), by_index(2), locks), Some(1));
        assert_eq!(first(scan(1), by_index(17), locks), Some(0));
        assert_eq!(first(by_index(1), by_index(2), locks), Some(0));
        assert_eq!(first(scan(1), scan(50), locks), Some(0));
        assert_eq!(first(scan(1), scan(50), LockScope::Nothing), Some(1));
        let sorted = ReadEstimate {
            sorts: true,
            ..scan(9_000)
        };
        assert_eq!(first(sorted, by_index(100), locks), Some(1));
    }
}
