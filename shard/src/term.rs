//! The time during which one server is a shard's primary.
//!
//! Every login and connection belongs to a term and fails once it has ended. A former primary that still runs
//! therefore gets no request from a pool, an open transaction or a background task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Why a connection of an ended term fails.
pub(crate) const REPLACED: &str = "the shard has a new primary; retry";

/// One term of a shard. Clones end together.
#[derive(Debug, Clone, Default)]
pub struct PrimaryTerm {
    number: u16,
    ended: Arc<AtomicBool>,
}

impl PrimaryTerm {
    /// The term that the catalog gives this number ([`catalog::Shard::term`]).
    pub fn new(number: u16) -> Self {
        let ended = Arc::default();
        Self { number, ended }
    }

    /// The term's number in the catalog.
    pub fn number(&self) -> u16 {
        self.number
    }

    /// True if term `other` is a later one. Numbers wrap around.
    pub fn precedes(&self, other: u16) -> bool {
        other.wrapping_sub(self.number).cast_signed() > 0
    }

    /// True once this process knows that the shard has another primary.
    pub fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_survives_the_wraparound() {
        let precedes = |a, b| PrimaryTerm::new(a).precedes(b);
        assert!(precedes(0, 1) && precedes(u16::MAX, 0));
        assert!(!precedes(1, 1) && !precedes(1, 0) && !precedes(0, u16::MAX));
    }
}
