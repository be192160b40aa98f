//! Measures latency in the background. Ordinary calls cannot: they are cancelled before a late reply arrives.

use super::{Inner, Peers};
use crate::call::CommitsRequest;
use crate::error::PeerError;
use crate::responsiveness::{Overload, Responsiveness, TICK};
use meta_client::ProxyView;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of a probe, and so the longest delay of a proxy that can be measured.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

impl Peers {
    /// Starts the background task that measures latency. Without it, calls keep their configured timeout.
    pub fn start_monitor(&self) {
        let inner = self.0.clone();
        let _runtime = self.0.runtime.enter();
        supervisor::spawn("latency_monitor", move || inner.clone().monitor());
    }

    /// The longest delay that has recently recurred in this process, the metadata service or another proxy.
    pub fn recurring_delay(&self) -> Duration {
        self.0.responsiveness().worst.recurring
    }

    /// The current timeout of a call: `peers.call_timeout_ms`, or longer if the measured latency needs it.
    pub fn call_timeout(&self) -> Duration {
        self.0.call_timeout()
    }

    /// The timeout for one step of handling a call, which is `usual` on machines that keep up.
    pub fn step_timeout(&self, usual: Duration) -> Duration {
        usual.max(self.0.responsiveness().worst.timeout() / 2)
    }

    /// How long to retry calls that time out, which is `usual` on machines that keep up.
    pub(crate) fn retry_time(&self, usual: Duration) -> Duration {
        usual.max(self.0.responsiveness().worst.retry_time())
    }

    /// True if a proxy has neither replied to probes nor sent a heartbeat for `at_least`, and for longer than
    /// the measured latency explains. `proxy` must come from a fresh list.
    pub fn is_frozen(&self, proxy: &ProxyView, at_least: Duration) -> bool {
        self.0.responsiveness().is_frozen(proxy, at_least)
    }

    /// Names the proxies that fell silent and were fenced in the last hour, and have not registered again.
    pub fn lost_proxies(&self) -> Vec<String> {
        self.0.responsiveness().lost.keys().cloned().collect()
    }

    /// Returns the part of the cluster that keeps responding late, if any.
    pub fn overload(&self) -> Option<Overload> {
        self.0.responsiveness().overload(Instant::now())
    }
}

impl Inner {
    fn responsiveness(&self) -> MutexGuard<'_, Responsiveness> {
        self.responsiveness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn call_timeout(&self) -> Duration {
        let needed = self.responsiveness().worst.timeout();
        self.config.call_timeout().max(needed)
    }

    async fn monitor(self: Arc<Self>) {
        loop {
            let due = Instant::now() + TICK;
            tokio::time::sleep_until(due).await;
            for proxy in self.tick(due) {
                tokio::spawn(self.clone().probe(proxy));
            }
            supervisor::succeeded();
        }
    }

    fn tick(&self, due: Instant) -> Vec<ProxyView> {
        let own = self.me.registered().incarnation;
        let mut others = self.roster.last().to_vec();
        others.retain(|proxy| proxy.incarnation != own);
        let metadata = self.roster.delays();
        let now = Instant::now();
        let mut seen = self.responsiveness();
        seen.metadata = metadata;
        seen.timers.record(due, now);
        seen.tick(others, now)
    }

    /// Takes no permit: calls that wait for one proxy must not make another look silent.
    async fn probe(self: Arc<Self>, proxy: ProxyView) {
        let sent = Instant::now();
        let call = self.exchange(&proxy, CommitsRequest::default());
        let reply = tokio::time::timeout(PROBE_TIMEOUT, call).await;
        let has_replied = matches!(reply, Ok(Ok(_) | Err(PeerError::Refused(_))));
        let replied = has_replied.then(Instant::now);
        self.responsiveness()
            .end_probe(proxy.incarnation, sent, replied);
    }
}
