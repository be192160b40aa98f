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
        due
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
}
