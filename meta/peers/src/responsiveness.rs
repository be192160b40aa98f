//! Tracks how promptly this process, the metadata service and the other proxies respond. Has no I/O or clock.

use crate::latency::{DelayHistory, Delays};
use meta_client::ProxyView;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between calls of [`Responsiveness::tick`].
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// A proxy is probed after this time without a reply.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Recurring delays of this length are reported as overload.
const OVERLOAD_FROM: Duration = Duration::from_secs(1);
/// On slow machines, a proxy counts as frozen only after this multiple of the recurring delay.
const FROZEN_FACTOR: u32 = 4;
/// A proxy that leaves the list after this much silence has not shut down cleanly.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// How long a lost proxy is remembered.
const LOST_RETENTION: Duration = Duration::from_secs(3_600);
/// Maximum number of lost proxies that are remembered.
const LOST_MAX: usize = 1_024;

/// The part of the cluster that responds late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SlowPart {
    /// The timers of this proxy fire late.
    ThisProxy,
    /// Reads from the metadata service are slow.
    MetadataService,
    /// Calls to the proxy with this name are slow.
    OtherProxy(String),
}

/// Long delays that keep occurring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overload {
    /// Where the delays arise.
    pub part: SlowPart,
    /// The recurring delay.
    pub delay: Duration,
}

struct WatchedProxy {
    view: ProxyView,
    replies: DelayHistory,
    /// Time without a reply. It is counted in ticks, so that a stall of this process does not add to it.
    silence: Duration,
    is_being_probed: bool,
}

impl WatchedProxy {
    /// For how long neither this proxy nor, according to `view`, the metadata service has heard from it.
    fn confirmed_silence(&self, view: &ProxyView) -> Duration {
        let without_heartbeat = Duration::from_millis(view.silent_ms.unwrap_or(0));
        self.silence.min(without_heartbeat)
    }
}

/// The measurements of one proxy.
#[derive(Default)]
pub(crate) struct Responsiveness {
    /// How late the ticks were.
    pub(crate) timers: DelayHistory,
    /// The delays of the metadata service, as of the last tick.
    pub(crate) metadata: Delays,
    /// The worst delays of all parts, as of the last tick.
    pub(crate) worst: Delays,
    /// The other registered proxies, by incarnation.
    proxies: BTreeMap<u64, WatchedProxy>,
    /// The names of the proxies that were fenced while silent and have not returned, and when they left.
    pub(crate) lost: BTreeMap<String, Instant>,
}

impl Responsiveness {
    /// Follows the list of the `others`, and returns those that are due for a probe.
    pub(crate) fn tick(&mut self, others: Vec<ProxyView>, now: Instant) -> Vec<ProxyView> {
        let mut before = std::mem::take(&mut self.proxies);
        let mut due = Vec::new();
        self.worst = self.metadata.combine(self.timers.delays(now));
        for view in others {
            let mut proxy = match before.remove(&view.incarnation) {
                Some(known) => WatchedProxy { view, ..known },
                None => WatchedProxy {
                    view,
                    replies: DelayHistory::default(),
                    silence: Duration::ZERO,
                    is_being_probed: false,
                },
            };
            proxy.silence += TICK;
            if proxy.silence >= PROBE_INTERVAL && !proxy.is_being_probed {
                proxy.is_being_probed = true;
                due.push(proxy.view.clone());
            }
            self.worst = self.worst.combine(proxy.replies.delays(now));
            self.proxies.insert(proxy.view.incarnation, proxy);
        }
        self.update_lost(before, now);
        due
    }

    fn update_lost(&mut self, departed: BTreeMap<u64, WatchedProxy>, now: Instant) {
        for proxy in departed.into_values() {
            if proxy.confirmed_silence(&proxy.view) >= LOST_AFTER && self.lost.len() < LOST_MAX {
                self.lost.insert(proxy.view.name, now);
            }
        }
        for proxy in self.proxies.values() {
            self.lost.remove(&proxy.view.name);
        }
        self.lost.retain(|_, left| *left + LOST_RETENTION > now);
    }

    /// See [`crate::Peers::is_frozen`].
    pub(crate) fn is_frozen(&self, view: &ProxyView, at_least: Duration) -> bool {
        let limit = at_least.max(self.worst.recurring * FROZEN_FACTOR);
        let proxy = self.proxies.get(&view.incarnation);
        proxy.is_some_and(|proxy| proxy.confirmed_silence(view) >= limit)
    }

    /// Records the end of a probe, and when its reply arrived if there was one.
    pub(crate) fn end_probe(&mut self, incarnation: u64, sent: Instant, replied: Option<Instant>) {
        let Some(proxy) = self.proxies.get_mut(&incarnation) else {
            return;
        };
        proxy.is_being_probed = false;
        if let Some(replied) = replied {
            proxy.silence = Duration::ZERO;
            proxy.replies.record(sent, replied);
        }
    }

    /// Returns the first slow part. The order matters: each part delays the measurements of the later ones.
    pub(crate) fn overload(&self, now: Instant) -> Option<Overload> {
        let check = |part: SlowPart, delays: Delays| {
            let delay = delays.recurring;
            (delay >= OVERLOAD_FROM).then_some(Overload { part, delay })
        };
        let check_proxy = |proxy: &WatchedProxy| {
            let part = SlowPart::OtherProxy(proxy.view.name.clone());
            check(part, proxy.replies.delays(now))
        };
        check(SlowPart::ThisProxy, self.timers.delays(now))
            .or_else(|| check(SlowPart::MetadataService, self.metadata))
            .or_else(|| self.proxies.values().find_map(check_proxy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One other proxy, and a simulated clock.
    struct Simulation {
        seen: Responsiveness,
        other: ProxyView,
        now: Instant,
    }

    impl Simulation {
        fn new() -> Self {
            let other = ProxyView {
                incarnation: 2,
                name: "other".into(),
                address: "other:3306".into(),
                version: "1".into(),
                since_ms: 0,
                epoch: None,
                silent_ms: Some(0),
                draining: false,
                peer: None,
                number: 2,
                resharding_worker: false,
            };
            Self {
                seen: Responsiveness::default(),
                other,
                now: Instant::now(),
            }
        }

        /// Lets time pass without a reply or heartbeat. Returns the number of probes.
        fn stall(&mut self, seconds: u64) -> usize {
            let until = self.now + Duration::from_secs(seconds);
            let mut probes = 0;
            while self.now < until {
                self.now += TICK;
                *self.other.silent_ms.as_mut().unwrap() += TICK.as_millis() as u64;
                probes += self.seen.tick(vec![self.other.clone()], self.now).len();
            }
            probes
        }

        fn is_frozen(&self) -> bool {
            self.seen.is_frozen(&self.other, Duration::from_secs(5))
        }

        fn reply_after(&mut self, seconds: u64) {
            let sent = self.now;
            assert_eq!(self.stall(seconds), 1);
            self.seen.end_probe(2, sent, Some(self.now));
            self.other.silent_ms = Some(0);
        }
    }

    #[test]
    fn recurring_delays_are_overload_and_name_their_origin() {
        let mut world = Simulation::new();
        world.reply_after(2);
        assert_eq!(world.seen.overload(world.now), None);
        world.reply_after(2);
        let overload = world.seen.overload(world.now).unwrap();
        assert_eq!(overload.part, SlowPart::OtherProxy("other".into()));
        world.seen.metadata.recurring = OVERLOAD_FROM;
        let overload = world.seen.overload(world.now).unwrap();
        assert_eq!(overload.part, SlowPart::MetadataService);
    }

    #[test]
    fn a_frozen_proxy_is_silent_to_both_its_peer_and_the_service() {
        let mut world = Simulation::new();
        world.stall(4);
        assert!(!world.is_frozen());
        world.stall(1);
        assert!(world.is_frozen());
        for silent_ms in [None, Some(900)] {
            world.other.silent_ms = silent_ms;
            assert!(!world.is_frozen());
        }
        world.seen.end_probe(2, world.now, Some(world.now));
        world.other.silent_ms = Some(20_000);
        assert!(!world.is_frozen());
    }

    #[test]
    fn a_starved_proxy_gets_more_time() {
        let mut world = Simulation::new();
        world.reply_after(3);
        world.reply_after(3);
        world.stall(11);
        assert!(!world.is_frozen());
        world.stall(1);
        assert!(world.is_frozen());
    }

    #[test]
    fn a_proxy_that_left_silently_is_lost_until_it_returns() {
        let mut world = Simulation::new();
        world.stall(1);
        world.seen.tick(Vec::new(), world.now);
        assert!(world.seen.lost.is_empty());
        world.stall(5);
        world.seen.tick(Vec::new(), world.now);
        assert!(world.seen.lost.contains_key("other"));
        world.other.incarnation = 3;
        world.stall(1);
        assert!(world.seen.lost.is_empty());
    }
}
