//! Tracks each proxy's last heartbeat, only in the leader's memory. A new leader grants every proxy a full
//! lease, so that clocks of different nodes are never compared.

use catalog::state::Incarnation;
use meta_client::ProxyView;
use meta_client::protocol::Renew;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A leader that has not checked its leases for this long was suspended, and could receive no heartbeat.
const SUSPENDED_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy)]
struct Heartbeat {
    at: Instant,
    epoch: Option<u64>,
}

/// The proxy leases known to a leader.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    heartbeats: BTreeMap<u64, Heartbeat>,
    checked_at: Option<Instant>,
}

impl Leases {
    /// Records a heartbeat.
    pub(crate) fn renew(&mut self, renew: &Renew, now: Instant) {
        let heartbeat = Heartbeat {
            at: now,
            // A proxy that has just started has not reached any epoch yet.
            epoch: Some(renew.epoch).filter(|e| *e > 0),
        };
        self.heartbeats.insert(renew.incarnation, heartbeat);
    }

    /// Grants every proxy a full lease if this node was suspended since the last call.
    pub(crate) fn renew_after_suspension(&mut self, now: Instant) {
        let last = self.checked_at.replace(now);
        if last.is_some_and(|at| now.saturating_duration_since(at) > SUSPENDED_AFTER) {
            for heartbeat in self.heartbeats.values_mut() {
                heartbeat.at = now;
            }
        }
    }

    /// Clears all heartbeats when this node accepts none, because they would become stale.
    pub(crate) fn forget(&mut self) {
        self.heartbeats.clear();
    }

    /// Synchronizes with the registered incarnations, and returns those without a heartbeat for longer than
    /// `silence`.
    pub(crate) fn overdue(
        &mut self,
        registered: &BTreeMap<u64, Incarnation>,
        now: Instant,
        silence: Duration,
    ) -> Vec<u64> {
        self.heartbeats.retain(|i, _| registered.contains_key(i));
        let new = Heartbeat {
            at: now,
            epoch: None,
        };
        for i in registered.keys() {
            self.heartbeats.entry(*i).or_insert(new);
        }
        let late = |h: &Heartbeat| now.saturating_duration_since(h.at) > silence;
        self.heartbeats
            .iter()
            .filter(|(_, h)| late(h))
            .map(|(i, _)| *i)
            .collect()
    }

    /// Returns the registered proxies with their heartbeat state.
    pub(crate) fn view(
        &self,
        registered: &BTreeMap<u64, Incarnation>,
        now: Instant,
    ) -> Vec<ProxyView> {
        let view = |(id, i): (&u64, &Incarnation)| {
            let heartbeat = self.heartbeats.get(id);
            let silent = |h: &Heartbeat| now.saturating_duration_since(h.at).as_millis() as u64;
            ProxyView {
                incarnation: *id,
                name: i.name.clone(),
                address: i.address.clone(),
                version: i.version.clone(),
                since_ms: i.since_ms,
                epoch: heartbeat.and_then(|h| h.epoch),
                silent_ms: heartbeat.map(silent),
                draining: i.draining,
                peer: i.peer.clone(),
                number: i.number,
                resharding_worker: i.resharding_worker,
            }
        };
        registered.iter().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_grants_every_proxy_a_full_lease() {
        let one = Incarnation {
            name: "p".into(),
            address: "a".into(),
            version: "1".into(),
            since_ms: 0,
            draining: false,
            peer: None,
            number: 0,
            resharding_worker: false,
            format: 0,
        };
        let registered = BTreeMap::from([(1, one.clone()), (2, one)]);
        let start = Instant::now();
        let limit = Duration::from_secs(30);
        let at = |s| start + Duration::from_secs(s);
        let mut l = Leases::default();
        assert!(l.overdue(&registered, at(0), limit).is_empty());
        let heartbeat = Renew {
            incarnation: 1,
            epoch: 5,
        };
        l.renew(&heartbeat, at(20));
        assert!(l.overdue(&registered, at(30), limit).is_empty());
        assert_eq!(l.overdue(&registered, at(31), limit), [2]);
        l.forget();
        assert!(l.overdue(&registered, at(100), limit).is_empty());
        assert_eq!(l.overdue(&registered, at(131), limit), [1, 2]);
        let seen = l.view(&registered, at(131));
        assert_eq!((seen[0].epoch, seen[0].silent_ms), (None, Some(31_000)));
    }

    #[test]
    fn a_suspension_of_the_leader_is_not_silence_of_the_proxies() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let heartbeat = Renew {
            incarnation: 1,
            epoch: 5,
        };
        let mut leases = Leases::default();
        leases.renew(&heartbeat, start);
        for seconds in 0..10 {
            leases.renew_after_suspension(at(seconds));
        }
        assert_eq!(leases.heartbeats[&1].at, start);
        leases.renew_after_suspension(at(60));
        assert_eq!(leases.heartbeats[&1].at, at(60));
    }
}
