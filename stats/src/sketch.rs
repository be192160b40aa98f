//! A count-min sketch of the time used by digests outside the digest table. It may overestimate but never
//! underestimates.

use crate::digest::DigestId;

const ROWS: usize = 4;
const COLUMNS: usize = 1 << 12;

/// The sketch, 64 KiB.
#[derive(Debug)]
pub(crate) struct Sketch(Box<[u32]>);

impl Default for Sketch {
    fn default() -> Self {
        Self(vec![0; ROWS * COLUMNS].into())
    }
}

impl Sketch {
    /// Adds `us` microseconds to a digest and returns an upper bound of its total.
    pub(crate) fn add(&mut self, id: DigestId, us: u64) -> u64 {
        let us = u32::try_from(us).unwrap_or(u32::MAX);
        let mut least = u32::MAX;
        for (row, columns) in self.0.chunks_exact_mut(COLUMNS).enumerate() {
            let column = (id.0 >> (row * 12)) as usize % COLUMNS;
            if let Some(sum) = columns.get_mut(column) {
                *sum = sum.saturating_add(us);
                least = least.min(*sum);
            }
        }
        least.into()
    }

    /// Halves all counters, so that old activity decays.
    pub(crate) fn decay(&mut self) {
        self.0.iter_mut().for_each(|sum| *sum /= 2);
    }
}
