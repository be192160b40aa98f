//! A short list of id ranges.

use smallvec::SmallVec;
use std::ops::Range;

/// Maximum number of ranges in a list.
const RANGES_MAX: usize = 64;

/// Non-empty ranges of ids, in the order in which they were added.
#[derive(Debug, Default)]
pub(super) struct IdRanges(SmallVec<[Range<u64>; 1]>);

/// Returns true if `range` has an id in common with the ascending, disjoint ranges `sorted`.
fn overlaps(range: &Range<u64>, sorted: &[Range<u64>]) -> bool {
    let first = sorted.get(sorted.partition_point(|r| r.end <= range.start));
    first.is_some_and(|r| r.start < range.end)
}

impl IdRanges {
    /// Adds ids that are free to use. They are dropped if the list is full, which only leaves a gap.
    pub(super) fn push(&mut self, ids: Range<u64>) {
        let has_room = self.0.len() < RANGES_MAX;
        match self.0.last_mut() {
            _ if ids.is_empty() => {}
            Some(last) if last.end == ids.start => last.end = ids.end,
            _ if has_room => self.0.push(ids),
            _ => {}
        }
    }

    /// Adds ids that must not be forgotten. If the list is full, it also covers some ids in between.
    pub(super) fn cover(&mut self, ids: Range<u64>) {
        match self.0.get_mut(RANGES_MAX - 1) {
            Some(last) => *last = last.start.min(ids.start)..last.end.max(ids.end),
            None => self.push(ids),
        }
    }

    /// Moves all ids of `other` to this list.
    pub(super) fn append(&mut self, other: &mut IdRanges) {
        other.0.drain(..).for_each(|ids| self.push(ids));
    }

    /// Takes the first `count` consecutive ids, and drops the ranges before them.
    pub(super) fn take(&mut self, count: u64) -> Option<Range<u64>> {
        let at = self.0.iter().position(|r| r.end - r.start >= count)?;
        self.0.drain(..at);
        let first = self.0.first_mut()?;
        let ids = first.start..first.start + count;
        first.start = ids.end;
        self.0.retain(|r| r.start < r.end);
        Some(ids)
    }

    /// Drops all ids below `floor`.
    pub(super) fn discard_below(&mut self, floor: u64) {
        self.0.retain(|r| {
            r.start = r.start.max(floor);
            r.start < r.end
        });
    }

    /// Drops the ids of `sorted`, and those that precede them in the same range.
    pub(super) fn discard(&mut self, sorted: &[Range<u64>]) {
        self.0.retain(|r| {
            let last = sorted.iter().rfind(|ids| ids.start < r.end);
            r.start = r.start.max(last.map_or(0, |ids| ids.end));
            r.start < r.end
        });
    }

    /// Returns true if the list has one of the ids of `sorted`.
    pub(super) fn overlaps(&self, sorted: &[Range<u64>]) -> bool {
        self.0.iter().any(|r| overlaps(r, sorted))
    }

    pub(super) fn last(&self) -> Option<Range<u64>> {
        self.0.last().cloned()
    }

    /// Returns the number of ids in the last range.
    pub(super) fn last_len(&self) -> u64 {
        self.0.last().map_or(0, |r| r.end - r.start)
    }

    /// Returns the number of ids.
    pub(super) fn total(&self) -> u64 {
        self.0.iter().map(|r| r.end - r.start).sum()
    }
}
