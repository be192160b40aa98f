//! The time during which one server is a shard's primary.
//!
//! Every login and connection belongs to a term and fails once it has ended. A former primary that still runs
//! therefore gets no request from a pool, an open transaction or a background task.

use crate::semi_sync::SemiSyncState;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Why a connection of an ended term fails.
pub(crate) const REPLACED: &str = "the shard has a new primary";

/// What a server was last configured to be, and in which term.
///
/// The marker is stored in the low digits of the semi-sync timeout, which must be practically infinite
/// anyway. A restart resets it, whatever the server's configuration file says, so a server that may have lost
/// or gained transactions in a crash is never mistaken for a working primary or replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TermMarker {
    /// The server has restarted, or has no verified role.
    #[default]
    None,
    /// The primary of this term.
    Primary(u16),
    /// The primary of this term, which no longer accepts connections from proxies.
    Demoted(u16),
    /// A replica that has caught up with the primary of this term, and has lost nothing since.
    Replica(u16),
}

impl TermMarker {
    /// 46 days; MySQL accepts at most 2^32 - 1.
    const BASE_MS: u64 = 4_000_000_000;
    const STEP_MS: u64 = 100_000;

    /// Returns the semi-sync timeout that encodes the marker, in milliseconds.
    pub fn timeout_ms(self) -> u64 {
        let (kind, term) = match self {
            TermMarker::None => (0, 0),
            TermMarker::Primary(term) => (1, term),
            TermMarker::Demoted(term) => (2, term),
            TermMarker::Replica(term) => (3, term),
        };
        Self::BASE_MS + kind * Self::STEP_MS + u64::from(term)
    }

    /// Decodes a server's semi-sync timeout.
    pub fn from_timeout_ms(ms: u64) -> Self {
        let code = ms.saturating_sub(Self::BASE_MS);
        match (code / Self::STEP_MS, u16::try_from(code % Self::STEP_MS)) {
            (1, Ok(term)) => TermMarker::Primary(term),
            (2, Ok(term)) => TermMarker::Demoted(term),
            (3, Ok(term)) => TermMarker::Replica(term),
            _ => TermMarker::None,
        }
    }
}

/// One term of a shard. Clones end together.
#[derive(Debug, Clone, Default)]
pub struct PrimaryTerm {
    number: u16,
    flags: Arc<TermFlags>,
    is_replica: bool,
}

#[derive(Debug, Default)]
struct TermFlags {
    ended: AtomicBool,
    marked: AtomicBool,
    in_doubt: AtomicBool,
    semi_sync: SemiSyncState,
}

impl PrimaryTerm {
    /// The term that the catalog gives this number ([`catalog::Shard::term`]).
    pub fn new(number: u16) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }

    /// Returns the term for connections to a replica: it ends with this one, and is never marked.
    pub(crate) fn for_replica(&self) -> Self {
        Self {
            is_replica: true,
            ..self.clone()
        }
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
        self.flags.ended.load(Ordering::Acquire)
    }

    /// True if new connections verify that the server has the [`TermMarker`] of this term's primary.
    pub fn is_marked(&self) -> bool {
        !self.is_replica && self.flags.marked.load(Ordering::Acquire)
    }

    /// Takes over what the catalog says about the shard's replication in this term.
    pub fn follow_catalog(&self, shard: &catalog::Shard) {
        let is_marked = shard.replication.is_marked;
        self.set_marked(is_marked);
        self.semi_sync()
            .set_has_acknowledgers(is_marked && shard.acknowledgers().next().is_some());
    }

    /// Waits until the check of a commit finds the primary's binlog closed. Each finding ends one wait.
    pub async fn closed_binlog_found(&self) {
        self.semi_sync().closed_binlog.notified().await;
    }

    pub(crate) fn set_marked(&self, marked: bool) {
        self.flags.marked.store(marked, Ordering::Release);
    }

    /// True while neither a replica nor the metadata service confirms that the term still lasts.
    pub fn is_in_doubt(&self) -> bool {
        self.flags.in_doubt.load(Ordering::Relaxed)
    }

    /// See [`Self::is_in_doubt`].
    pub fn set_in_doubt(&self, in_doubt: bool) {
        self.flags.in_doubt.store(in_doubt, Ordering::Relaxed);
    }

    pub(crate) fn semi_sync(&self) -> &SemiSyncState {
        &self.flags.semi_sync
    }

    pub(crate) fn end(&self) {
        self.flags.ended.store(true, Ordering::Release);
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
