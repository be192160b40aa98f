//! Which table is read first where each could be looked up by the values of another.

/// One of so many rows is taken to satisfy a condition that no index answers, as by MySQL's own planner.
const UNINDEXED_ONE_OF: u64 = 10;

/// What servers expect of a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadEstimate {
    /// Rows that they read.
    pub read: u64,
    /// No index answers a condition: they go through the table.
    pub scans: bool,
    /// They check a condition for each row.
    pub filters: bool,
    /// No index has the rows in the order that is asked for.
    pub sorts: bool,
}

/// What reads lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locks {
    /// Nothing.
    Nothing,
    /// The rows that they give.
    RowsFound,
    /// All rows that they pass. The number is that of the values which one table may be looked up by.
    RowsRead(u64),
}

impl ReadEstimate {
    /// What asks a server for it. The answer has a row for each table, whatever `explain_format` says.
    pub fn question(select: &[u8]) -> Vec<u8> {
        [b"EXPLAIN FORMAT=TRADITIONAL ", select].concat()
    }

    /// Rows that the read gives.
    pub fn rows(self) -> u64 {
        match self.scans && self.filters {
            true => self.read / UNINDEXED_ONE_OF,
            false => self.read,
        }
    }
}

/// Each read comes with [`super::fetch::TableFetch::yields_to`].
pub(super) fn first_to_read(all: &[(ReadEstimate, Option<u64>)], locks: Locks) -> Option<usize> {
    let fewest = |fits: &dyn Fn(usize, ReadEstimate) -> bool| {
        let fitting = (0..all.len()).filter(|n| fits(*n, all[*n].0));
        fitting.min_by_key(|n| all[*n].0.rows())
    };
    let mut leading = all.iter().enumerate().filter(|(_, (e, _))| !e.sorts);
    if let Some((own, e, few)) = leading.find_map(|(n, (e, few))| Some((n, e, (*few)?))) {
        // For a scan in the order of an index, servers expect as many rows as LIMIT says.
        let few = if e.scans { few } else { few.min(e.read) };
        let is_cheap = |other: ReadEstimate| !other.scans || locks == Locks::Nothing;
        let other = fewest(&|n, other| n != own && is_cheap(other) && other.rows() <= few);
        return other.or(Some(own));
    }
    let best = fewest(&|_, _| true)?;
    let (Locks::RowsRead(keys_max), true) = (locks, all[best].0.scans) else {
        return Some(best);
    };
    let few = keys_max.min(all[best].0.read);
    fewest(&|_, other| !other.scans && other.read <= few).or(Some(best))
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
    fn a_scan_that_locks_all_it_passes_waits_for_an_index() {
        let all = [(scan(1_000), None), (by_index(300), None)];
        assert_eq!(first_to_read(&all, Locks::Nothing), Some(0));
        assert_eq!(first_to_read(&all, Locks::RowsFound), Some(0));
        assert_eq!(first_to_read(&all, Locks::RowsRead(500)), Some(1));
        assert_eq!(first_to_read(&all, Locks::RowsRead(200)), Some(0));
    }

    #[test]
    fn the_leading_table_yields_to_few_rows() {
        let first = |own, other, locks| first_to_read(&[(own, Some(16)), (other, None)], locks);
        let locks = Locks::RowsFound;
        assert_eq!(first(scan(1), by_index(2), locks), Some(1));
        assert_eq!(first(scan(1), by_index(17), locks), Some(0));
        assert_eq!(first(by_index(1), by_index(2), locks), Some(0));
        assert_eq!(first(scan(1), scan(50), locks), Some(0));
        assert_eq!(first(scan(1), scan(50), Locks::Nothing), Some(1));
        let sorted = ReadEstimate {
            sorts: true,
            ..scan(9_000)
        };
        assert_eq!(first(sorted, by_index(100), locks), Some(1));
    }
}
