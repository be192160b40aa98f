//! The gaps in front of an answer's last row, on the shards that do not have that row.
//!
//! InnoDB locks the gap in which a range begins without the row on its far side. So a shard that reads from
//! the last row's value back to its own rows of the answer locks what one server would, and no row behind.
//! Whatever index it takes for that: what a locking read has found stays true, which is the proof.

use super::request::once;
use super::rows::Taken;
use super::send::first_cells;
use crate::exec::Run;
use crate::exec::request::Request;
use crate::session::{Session, Stop};
use router::plan::merge::{LockingRead, MergeRoute};

/// The reads that lock them.
pub(super) struct Gaps {
    /// The rows that they are made for.
    seen: Taken,
    /// Each with the number of its shard in the route.
    reads: Vec<(usize, Request)>,
    /// How many rows each must find.
    expected: Vec<u64>,
}

impl Gaps {
    /// For rows seen without locks; `None` if no shard would lock fewer rows than with its next one.
    pub(super) fn of(table: &LockingRead, seen: Taken, run: Run<'_>) -> Option<Self> {
        let (column, last) = (table.sorted()?, seen.literals.last()?.as_deref()?);
        let (mut reads, mut expected) = (Vec::new(), Vec::new());
        for n in (0..seen.counts.len()).filter(|n| *n != seen.last) {
            let own = seen.streams.iter().rposition(|of| *of == n);
            let after = own.and_then(|at| seen.literals.get(at)?.as_deref());
            // Where values repeat, a count from the first row on shows that none is missing.
            let after = after.filter(|_| column.is_unique);
            let rows = if after.is_some() { 0 } else { seen.counts[n] };
            // A read locks the row at which it ends: one in front of the conditions, or one that ties.
            let is_tied = seen.next[n].as_ref() == seen.keys.last();
            if is_tied || column.is_bounded && after.is_none() {
                continue;
            }
            let text = table.backwards((after, last), rows + 1)?;
            reads.push((n, once(&text, &table.params, run)));
            expected.push(rows);
        }
        (!reads.is_empty()).then_some(Self {
            seen,
            reads,
            expected,
        })
    }

    /// The numbers of their shards.
    pub(super) fn shards(&self) -> impl Iterator<Item = usize> {
        self.reads.iter().map(|(n, _)| *n)
    }

    /// Locks them; false if the rows that are `locked` are not the first.
    pub(super) async fn lock(
        &self,
        s: &mut Session,
        route: &MergeRoute,
        locked: &Taken,
        run: Run<'_>,
    ) -> Result<bool, Stop> {
        if locked.keys != self.seen.keys || locked.streams != self.seen.streams {
            return Ok(false);
        }
        let found = first_cells(s, route, &self.reads, run).await?;
        let found = found.iter().map(|rows| rows.len() as u64);
        Ok(found.eq(self.expected.iter().copied()))
    }
}
