//! What a proxy remembers of a primary that has failed or restarted since.

use super::ServerStatus;
use catalog::Shard;
use shard::GtidSet;
use std::collections::VecDeque;
use std::time::Duration;

/// The lag up to which a replica is close enough for a switchover.
const CLOSE_LAG: Duration = Duration::from_secs(1);

/// The probes of one term's primary.
#[derive(Debug, Default)]
pub(crate) struct PrimaryHistory {
    term: u16,
    binlog_generation: u32,
    /// True if it has forgotten some of its own GTIDs without a restart.
    pub was_reset: bool,
    /// See [`ServerStatus::identity`].
    pub identity: String,
    /// True if any probe found that commits were not flushed.
    pub lacked_durability: bool,
    /// Its positions, from the last one that is `CLOSE_LAG` old.
    positions: VecDeque<(Duration, GtidSet)>,
}

impl PrimaryHistory {
    pub(super) fn is_of(&self, shard: &Shard) -> bool {
        self.term == shard.term && self.binlog_generation == shard.replication.binlog_generation
    }

    pub(super) fn record(&mut self, shard: &Shard, status: &ServerStatus, now: Duration) {
        self.term = shard.term;
        self.binlog_generation = shard.replication.binlog_generation;
        if let Some((_, before)) = self.positions.back() {
            let forgotten = before.minus(&status.executed);
            self.was_reset |= forgotten.servers().any(|server| server == status.identity);
        }
        self.identity.clone_from(&status.identity);
        self.lacked_durability |= !status.is_durable;
        self.positions.push_back((now, status.executed.clone()));
        while self
            .positions
            .get(1)
            .is_some_and(|(at, _)| *at + CLOSE_LAG <= now)
        {
            self.positions.pop_front();
        }
    }

    /// Returns true if the server has applied every transaction that was seen on the primary.
    pub(crate) fn is_covered_by(&self, status: &ServerStatus) -> bool {
        let latest = self.positions.back();
        latest.is_none_or(|(_, position)| status.executed.contains(position))
    }

    /// Returns true if the server is at most about a second behind.
    pub(crate) fn is_close(&self, status: &ServerStatus) -> bool {
        let oldest = self.positions.front();
        oldest.is_some_and(|(_, position)| status.executed.contains(position))
    }
}
