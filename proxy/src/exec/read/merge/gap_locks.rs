//! Locks the gaps before the last result row, on the shards that do not have that row.
//!
//! InnoDB locks the gap in which a range scan starts, but not the row on its far side. A shard that scans
//! backwards from the last row's value to its own result rows therefore locks what a single server would, and
//! no later row. This is a proof whichever index it uses, because what a locking read has found stays true.

use super::shard_reads::first_cells;
use super::stream_merge::MergedRows;
use crate::exec::Run;
use crate::exec::backend::request::Request;
use crate::session::{ExecError, Session};
use router::bind::merge::MergeRoute;
use router::bind::merge::locking_read::LockingRead;

/// The backward scans that lock the gaps.
pub(super) struct Gaps {
    /// The probed rows that the scans were built for.
    seen: MergedRows,
    /// Each scan with the index of its shard in the route.
    reads: Vec<(usize, Request)>,
    /// The number of rows that each scan must find.
    expected: Vec<u64>,
}

impl Gaps {
    /// Builds the scans for the probed rows. Returns `None` if no shard would lock fewer rows than by locking
    /// its next row.
    pub(super) fn of(table: &LockingRead, seen: MergedRows, run: Run<'_>) -> Option<Self> {
        let column = table.sorted()?;
        let last = seen.literals.last()?.as_deref()?;
        let mut reads = Vec::new();
        let mut expected = Vec::new();
        for n in (0..seen.counts.len()).filter(|n| *n != seen.last) {
            let own = seen.streams.iter().rposition(|of| *of == n);
            let after = own.and_then(|at| seen.literals.get(at)?.as_deref());
            // If values are not unique, counting from the first row proves that none is missing.
            let after = after.filter(|_| column.is_unique);
            let rows = if after.is_some() { 0 } else { seen.counts[n] };
            // A scan locks the row at which it stops: one outside the predicates' range, or a tie.
            let is_tied = seen.next[n].as_ref() == seen.keys.last();
            if is_tied || column.is_bounded && after.is_none() {
                continue;
            }
            let text = table.backwards(after, last, rows + 1)?;
            reads.push((n, run.request_once(&text, &table.params)));
            expected.push(rows);
        }
        (!reads.is_empty()).then_some(Self {
            seen,
            reads,
            expected,
        })
    }

    /// Returns the indexes of the shards that have a scan.
    pub(super) fn shards(&self) -> impl Iterator<Item = usize> {
        self.reads.iter().map(|(n, _)| *n)
    }

    /// Locks the gaps. Returns false if the `locked` rows are not the first rows.
    pub(super) async fn lock(
        &self,
        session: &mut Session,
        route: &MergeRoute,
        locked: &MergedRows,
        run: Run<'_>,
    ) -> Result<bool, ExecError> {
        if locked.keys != self.seen.keys || locked.streams != self.seen.streams {
            return Ok(false);
        }
        let found = first_cells(session, route, &self.reads, run).await?;
        let found = found.iter().map(|rows| rows.len() as u64);
        Ok(found.eq(self.expected.iter().copied()))
    }
}
