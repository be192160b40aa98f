//! The lease under which a proxy relies on what the metadata service last said about a sequence.

use catalog::sequence::SequenceGrant;
use meta_client::Heartbeats;
use std::time::{Duration, Instant};

/// How long a claim is valid after the request that made or renewed it was sent.
pub(super) const LEASE: Duration = Duration::from_secs(3);
/// How long a new holder waits after a revocation. The margin covers clocks that run at different rates.
const TAKEOVER_WAIT: Duration = Duration::from_millis(3_100);
/// How long a failed heartbeat counts as evidence of an outage. The next one has ended by then.
const FAILURE_TIME: Duration = Duration::from_secs(6);

/// Tracks since when this proxy has known the generation of the sequence holders. One wait then serves all
/// the tables of a failed holder.
#[derive(Debug, Default)]
pub(super) struct Generations {
    /// The latest generation, and when the leases from before it will have expired.
    latest: Option<(u64, Instant)>,
    settled: u64,
}

/// The inputs of a sequence that belong to the whole proxy.
#[derive(Debug)]
pub(super) struct Surroundings<'g> {
    pub now: Instant,
    /// `None` with an embedded metadata node.
    pub heartbeats: Option<Heartbeats>,
    pub generations: &'g mut Generations,
}

impl Surroundings<'_> {
    pub(super) fn incarnation(&self) -> u64 {
        self.heartbeats.map_or(0, |h| h.incarnation)
    }

    /// Returns until when the heartbeats have renewed a claim of `generation`.
    pub(super) fn renewed_until(&self, generation: u64) -> Option<Instant> {
        let Some(heartbeats) = self.heartbeats else {
            return Some(self.now + LEASE);
        };
        let (sent, current) = heartbeats.confirmed?;
        (current <= generation).then_some(sent + LEASE)
    }

    /// Returns true if the metadata service is known to be unreachable. An expired lease alone is no
    /// evidence: the process may have been suspended, and replaced as the holder.
    pub(super) fn is_service_down(&self) -> bool {
        self.heartbeats.is_some_and(|h| {
            h.failed_at.is_some_and(|at| self.now < at + FAILURE_TIME)
                && h.confirmed.is_none_or(|(sent, _)| self.now >= sent + LEASE)
        })
    }

    /// Returns the latest generation before which all leases are known to have expired.
    pub(super) fn settled(&mut self) -> u64 {
        let known = &mut *self.generations;
        if let Some((generation, _)) = known.latest.filter(|(_, at)| self.now >= *at) {
            known.settled = known.settled.max(generation);
        }
        known.settled
    }

    /// Records a grant's generation, and returns when a holder that it appoints may start.
    pub(super) fn takeover_at(&mut self, grant: &SequenceGrant) -> Instant {
        let settled = self.settled().max(grant.settled);
        self.generations.settled = settled;
        if grant.generation <= settled {
            return self.now;
        }
        let latest = &mut self.generations.latest;
        latest.take_if(|(generation, _)| *generation < grant.generation);
        let first_seen = (grant.generation, self.now + TAKEOVER_WAIT);
        latest.get_or_insert(first_seen).1
    }
}
