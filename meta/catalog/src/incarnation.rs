//! Proxy registration, and the proxy numbers that make session ids unique across the cluster.
//!
//! A proxy gets its previous number back if it registers again under the same name and address, or if it was
//! fenced but is still running. Otherwise numbers released by a clean shutdown are assigned first. All other
//! numbers are assigned round-robin, so that a number is reused as late as possible: a proxy that was fenced
//! by mistake still has sessions with its number.

use crate::command::Rejected;
use crate::format::too_old;
use crate::state::{ChangeResult, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The largest proxy number. 0 means no number.
pub const NUMBER_MAX: u16 = 1_023;

/// The endpoint at which other proxies reach a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerPort {
    /// Host and port.
    pub address: String,
    /// Hexadecimal SHA-256 of the certificate that the proxy presents, both as a server and as a client. The
    /// private key never leaves the proxy's memory.
    pub key: String,
}

/// A proxy process, from its registration until it is fenced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// Proxy name.
    pub name: String,
    /// The address that clients connect to.
    pub address: String,
    /// Software version.
    pub version: String,
    /// Registration time, in Unix milliseconds.
    pub since_ms: u64,
    /// True if the proxy accepts no new clients.
    #[serde(default)]
    pub draining: bool,
    /// The peer endpoint. `None` for a proxy with an embedded metadata node, which has no peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerPort>,
    /// The proxy number in its session ids, 1 to [`NUMBER_MAX`]; 0 if the ids are unique only within the
    /// proxy.
    #[serde(default, skip_serializing_if = "is_none")]
    pub number: u16,
    /// True for a resharding worker, which never accepts clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resharding_worker: bool,
    /// The highest catalog format that the proxy supports.
    pub format: u32,
}

/// A proxy's registration request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// Proxy name.
    pub name: String,
    /// The address that clients connect to.
    pub address: String,
    /// Software version.
    pub version: String,
    /// The peer endpoint, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerPort>,
    /// The number that the proxy had before it was fenced; 0 if none.
    #[serde(default, skip_serializing_if = "is_none")]
    pub number: u16,
    /// True for a resharding worker, which never accepts clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resharding_worker: bool,
    /// The highest catalog format that the proxy supports.
    pub format: u32,
}

/// A request to end an incarnation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The incarnation to fence.
    pub incarnation: u64,
    /// Human-readable reason.
    pub why: String,
    /// True if the proxy itself reports that it has shut down, so that it has no sessions left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
}

impl Fence {
    /// Builds a fence for an incarnation that may still be running.
    pub fn new(incarnation: u64, why: impl Into<String>) -> Self {
        Self {
            incarnation,
            why: why.into(),
            has_ended: false,
        }
    }
}

pub(crate) fn is_none(number: &u16) -> bool {
    *number == 0
}

impl State {
    /// Registers a proxy under a new incarnation. Removes any incarnation with the same name and address: its
    /// process must be gone, because the new one has bound the address.
    pub(crate) fn register(
        &mut self,
        registration: &Registration,
        at_ms: u64,
    ) -> Result<ChangeResult, Rejected> {
        let supported = registration.format;
        let format = self.catalog.format;
        if supported < format {
            let proxy = format!("proxy {}", registration.name);
            return Err(Rejected::Invalid(too_old(&proxy, supported, format)));
        }
        let is_same_proxy =
            |i: &Incarnation| (&i.name, &i.address) == (&registration.name, &registration.address);
        let own = self.incarnations.values().find(|i| is_same_proxy(i));
        let own = own.map_or(registration.number, |i| i.number);
        self.incarnations.retain(|_, i| !is_same_proxy(i));
        let number = match registration.peer {
            Some(_) => self.allocate_number(own),
            None => 0,
        };
        self.last_incarnation += 1;
        let new = Incarnation {
            name: registration.name.clone(),
            address: registration.address.clone(),
            version: registration.version.clone(),
            since_ms: at_ms,
            draining: registration.resharding_worker,
            peer: registration.peer.clone(),
            number,
            resharding_worker: registration.resharding_worker,
            format: registration.format,
        };
        let incarnation = self.last_incarnation;
        self.incarnations.insert(incarnation, new);
        let epoch = self.catalog.epoch;
        Ok(match registration.peer {
            None => ChangeResult::Incarnation(incarnation),
            Some(_) => ChangeResult::Registered {
                incarnation,
                number,
                epoch,
            },
        })
    }

    /// Sets whether a proxy is draining.
    pub(crate) fn drain(&mut self, incarnation: u64, draining: bool) -> Result<(), Rejected> {
        let found = self.incarnations.get_mut(&incarnation);
        let missing = || Rejected::Missing(format!("incarnation {incarnation}"));
        let found = found.ok_or_else(missing)?;
        if found.resharding_worker && !draining {
            let why = format!(
                "{} is a resharding worker and accepts no clients",
                found.name
            );
            return Err(Rejected::Invalid(why));
        }
        found.draining = draining;
        Ok(())
    }

    /// Removes an incarnation, and releases its number if it shut down cleanly.
    pub(crate) fn fence(&mut self, fence: &Fence) -> Result<(), Rejected> {
        let removed = self.incarnations.remove(&fence.incarnation);
        let missing = || Rejected::Missing(format!("incarnation {}", fence.incarnation));
        let removed = removed.ok_or_else(missing)?;
        if !fence.has_ended {
            self.holders.revoke(fence.incarnation);
        }
        if fence.has_ended && removed.number != 0 {
            self.released_numbers.insert(removed.number);
        }
        Ok(())
    }

    /// Returns `wanted` if it is free, else a released number, else the next free number round-robin; 0 if
    /// all are taken.
    fn allocate_number(&mut self, wanted: u16) -> u16 {
        let taken: BTreeSet<u16> = self.incarnations.values().map(|i| i.number).collect();
        let is_free = |n: &u16| (1..=NUMBER_MAX).contains(n) && !taken.contains(n);
        self.released_numbers.retain(|n| is_free(n));
        let released = self.released_numbers.first().copied();
        if let Some(n) = Some(wanted).filter(is_free).or(released) {
            self.released_numbers.remove(&n);
            return n;
        }
        let last = self.last_number;
        let next = (last.saturating_add(1)..=NUMBER_MAX)
            .chain(1..=last)
            .find(is_free);
        if let Some(n) = next {
            self.last_number = n;
        }
        next.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registration(name: &str, number: u16) -> Registration {
        Registration {
            name: name.into(),
            address: format!("{name}:3306"),
            version: "1".into(),
            peer: Some(PeerPort {
                address: format!("{name}:1"),
                key: "00".into(),
            }),
            number,
            resharding_worker: false,
            format: crate::format::LATEST_FORMAT,
        }
    }

    /// Returns the incarnation and the proxy number.
    fn register(state: &mut State, registration: &Registration) -> (u64, u16) {
        match state.register(registration, 0).unwrap() {
            ChangeResult::Registered {
                incarnation,
                number,
                ..
            } => (incarnation, number),
            ChangeResult::Incarnation(n) => (n, 0),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn live_proxies_have_different_numbers_and_a_restart_keeps_its_own() {
        let mut s = State::default();
        assert_eq!(register(&mut s, &registration("a", 0)), (1, 1));
        assert_eq!(register(&mut s, &registration("b", 0)), (2, 2));
        assert_eq!(register(&mut s, &registration("a", 0)), (3, 1));
        // A fenced proxy that is still running gets its number back, unless another proxy has it by now.
        s.incarnations.remove(&2);
        assert_eq!(register(&mut s, &registration("c", 0)), (4, 3));
        assert_eq!(register(&mut s, &registration("b", 2)), (5, 2));
        assert_eq!(register(&mut s, &registration("d", 2)), (6, 4));
    }

    #[test]
    fn a_released_number_is_assigned_first() {
        let mut s = State::default();
        for name in ["a", "b", "c"] {
            register(&mut s, &registration(name, 0));
        }
        let end = |incarnation, has_ended| Fence {
            incarnation,
            why: String::new(),
            has_ended,
        };
        s.fence(&end(1, false)).unwrap();
        s.fence(&end(2, true)).unwrap();
        assert!(s.fence(&end(2, true)).is_err());
        assert_eq!(register(&mut s, &registration("d", 0)).1, 2);
        assert_eq!(register(&mut s, &registration("e", 0)).1, 4);
    }

    #[test]
    fn a_number_is_reused_only_after_all_others() {
        let mut s = State::default();
        let mut seen = BTreeSet::new();
        for n in 0..NUMBER_MAX {
            let (incarnation, number) = register(&mut s, &registration(&format!("p{n}"), 0));
            assert!(seen.insert(number), "{number} was assigned twice");
            s.incarnations.remove(&incarnation);
        }
        assert_eq!(register(&mut s, &registration("again", 0)).1, 1);
    }

    #[test]
    fn no_number_is_assigned_if_none_is_free_or_without_a_peer_port() {
        let mut s = State::default();
        for n in 0..NUMBER_MAX {
            register(&mut s, &registration(&format!("p{n}"), 0));
        }
        assert_eq!(register(&mut s, &registration("late", 5)).1, 0);
        let old = Registration {
            peer: None,
            ..registration("old", 7)
        };
        assert_eq!(register(&mut State::default(), &old), (1, 0));
    }
}
