//! The row estimates that the shards gave for one plan. They affect only its speed, so they are reused for
//! executions with other values, until they expire or turn out too low.

use router::bind::gather::estimate::ReadEstimate;
use router::bind::gather::schedule::EstimateKey;
use std::cell::{RefCell, RefMut};
use std::time::{Duration, Instant};

const AGE_MAX: Duration = Duration::from_secs(10);
const READS_MAX: usize = 32;

#[derive(Debug)]
struct Estimates {
    since: Instant,
    reads: Vec<(EstimateKey, ReadEstimate)>,
    are_tables_small: bool,
    gathered_rows: Option<u64>,
}

/// The recent estimates of a plan.
#[derive(Debug, Default)]
pub(crate) struct EstimateCache(RefCell<Option<Box<Estimates>>>);

impl EstimateCache {
    fn current(&self) -> RefMut<'_, Option<Box<Estimates>>> {
        let mut current = self.0.borrow_mut();
        current.take_if(|e| e.since.elapsed() > AGE_MAX);
        current
    }

    fn update(&self, change: impl FnOnce(&mut Estimates)) {
        let new = || {
            Box::new(Estimates {
                since: Instant::now(),
                reads: Vec::new(),
                are_tables_small: false,
                gathered_rows: None,
            })
        };
        change(self.current().get_or_insert_with(new));
    }

    /// Returns the estimate for a read of a gather.
    pub(crate) fn get(&self, key: &EstimateKey) -> Option<ReadEstimate> {
        let current = self.current();
        let found = current.as_ref()?.reads.iter().find(|(own, _)| own == key);
        found.map(|(_, estimate)| *estimate)
    }

    /// Caches the estimate for a read of a gather, if it holds for other values too.
    pub(crate) fn insert(&self, key: EstimateKey, estimate: ReadEstimate) {
        self.update(|e| {
            if estimate.is_typical && e.reads.len() < READS_MAX {
                e.reads.push((key, estimate));
            }
        });
    }

    /// Returns true if a gather was recently estimated to be the best plan.
    pub(crate) fn are_tables_small(&self) -> bool {
        self.current().as_ref().is_some_and(|e| e.are_tables_small)
    }

    /// Records that a gather is the best plan. The opposite is not cached: estimating again costs little
    /// compared with reading a large table.
    pub(crate) fn note_small_tables(&self) {
        self.update(|e| e.are_tables_small = true);
    }

    /// Returns the fewest rows that a gather was recently estimated to copy.
    pub(crate) fn gathered_rows(&self) -> Option<u64> {
        self.current().as_ref()?.gathered_rows
    }

    /// Records the fewest rows that a gather is estimated to copy.
    pub(crate) fn note_gathered_rows(&self, rows: u64) {
        self.update(|e| e.gathered_rows = Some(rows));
    }

    /// Returns true if no estimate is cached.
    pub(crate) fn is_empty(&self) -> bool {
        self.current().is_none()
    }

    /// Forgets all estimates.
    pub(crate) fn clear(&self) {
        self.0.take();
    }
}
