//! The cached list of registered proxies. While the metadata service is down, the last list is used and
//! marked stale.

use crate::latency::{DelayHistory, Delays};
use crate::peers::ProxyListFn;
use meta_client::ProxyView;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum age of a recent proxy list. Such a list authenticates callers, so this is also the delay until a
/// fenced proxy is refused.
pub const AGE_MAX: Duration = Duration::from_secs(1);
/// Delay before the service is queried again after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Minimum interval between refreshes triggered by unknown callers.
const UNKNOWN_CALLER_INTERVAL: Duration = Duration::from_millis(100);

/// A snapshot of the registered proxies.
#[derive(Debug, Clone)]
pub struct ProxySnapshot {
    /// The registered proxies.
    pub proxies: Arc<Vec<ProxyView>>,
    /// Why the list may be stale; `None` if it is as fresh as requested.
    pub stale: Option<String>,
}

#[derive(Default)]
struct Cache {
    proxies: Arc<Vec<ProxyView>>,
    /// When the request that returned this list was sent.
    at: Option<Instant>,
    failed: Option<(Instant, String)>,
}

/// Caches the proxy list and refreshes it on demand.
pub(crate) struct Roster {
    listing: ProxyListFn,
    /// Minimum timeout of a refresh.
    time: Duration,
    history: Arc<Mutex<DelayHistory>>,
    cache: Mutex<Cache>,
    /// Serializes refreshes; waiters reuse the result.
    reading: tokio::sync::Mutex<()>,
}

impl Roster {
    pub(crate) fn new(listing: ProxyListFn, time: Duration) -> Self {
        Self {
            listing,
            time,
            history: Arc::default(),
            cache: Mutex::default(),
            reading: tokio::sync::Mutex::default(),
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the recent delays of the metadata service.
    pub(crate) fn delays(&self) -> Delays {
        let history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.delays(Instant::now())
    }

    /// The timeout of a refresh. It is half that of a call, whose callee may have to refresh its list.
    fn timeout(&self) -> Duration {
        self.time.max(self.delays().timeout() / 2)
    }

    /// Reads the list in a task of its own, so that a response after the timeout is still measured. The
    /// service's client bounds that task.
    async fn read(&self) -> Result<Vec<ProxyView>, String> {
        let request = (self.listing)();
        let history = self.history.clone();
        let measured = tokio::spawn(async move {
            let sent = Instant::now();
            let listed = request.await;
            if listed.is_ok() {
                let mut history = history.lock().unwrap_or_else(PoisonError::into_inner);
                history.record(sent, Instant::now());
            }
            listed
        });
        let limit = self.timeout();
        match tokio::time::timeout(limit, measured).await {
            Ok(Ok(listed)) => listed.map_err(|error| error.to_string()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!(
                "no response within {} ms, see peers.call_timeout_ms",
                limit.as_millis()
            )),
        }
    }

    /// Returns the cached list, whatever its age.
    pub(crate) fn last(&self) -> Arc<Vec<ProxyView>> {
        self.cache().proxies.clone()
    }

    /// Returns a freshly fetched list.
    pub(crate) async fn now(&self) -> ProxySnapshot {
        self.as_of(Instant::now()).await
    }

    /// Finds an incarnation in the cached list, or else in a fresh one. Its address never changes.
    pub(crate) async fn find(&self, incarnation: u64) -> Option<ProxyView> {
        let find = |all: &[ProxyView]| all.iter().find(|p| p.incarnation == incarnation).cloned();
        let cached = find(&self.cache().proxies);
        match cached {
            Some(proxy) => Some(proxy),
            None => find(&self.now().await.proxies),
        }
    }

    /// Returns a list at most `AGE_MAX` old, for authenticating a caller.
    pub(crate) async fn recent(&self) -> ProxySnapshot {
        let now = Instant::now();
        self.as_of(now.checked_sub(AGE_MAX).unwrap_or(now)).await
    }

    /// Like [`Roster::recent`], but while the service is failing it is retried in the background. Calls for
    /// ids are on the path of statements, which must not wait for every retry.
    pub(crate) async fn for_caller(self: &Arc<Self>) -> ProxySnapshot {
        let failed = self.cache().failed.as_ref().map(|(at, _)| at.elapsed());
        let Some(failed) = failed.filter(|ago| *ago < RETRY_DELAY * 2 + self.timeout()) else {
            return self.recent().await;
        };
        if failed >= RETRY_DELAY && self.reading.try_lock().is_ok() {
            let roster = self.clone();
            tokio::spawn(async move { roster.now().await });
        }
        self.cache().listed(Instant::now())
    }

    /// Returns a fresh list for a caller missing from the cached one. Rate-limited, so that unknown callers
    /// trigger only a few refreshes per second.
    pub(crate) async fn for_unknown(&self) -> ProxySnapshot {
        let asked = Instant::now();
        let last = self.cache().at;
        if let Some(last) = last {
            tokio::time::sleep_until(last + UNKNOWN_CALLER_INTERVAL).await;
        }
        self.as_of(asked).await
    }

    /// Returns a list requested at or after `since`, or the cached one if the service does not respond.
    async fn as_of(&self, since: Instant) -> ProxySnapshot {
        if let Some(listed) = self.cached(since) {
            return listed;
        }
        let _one_at_a_time = self.reading.lock().await;
        if let Some(listed) = self.cached(since) {
            return listed;
        }
        let sent = Instant::now();
        let read = self.read().await;
        let mut cache = self.cache();
        match read {
            Ok(proxies) => {
                *cache = Cache {
                    proxies: Arc::new(proxies),
                    at: Some(sent),
                    failed: None,
                };
            }
            Err(why) => cache.failed = Some((Instant::now(), why)),
        }
        cache.listed(since)
    }

    /// The cached list, if it is fresh enough or it is too early to retry.
    fn cached(&self, since: Instant) -> Option<ProxySnapshot> {
        let cache = self.cache();
        let is_new = cache.at.is_some_and(|at| at >= since);
        let failed = cache.failed.as_ref().map(|(at, _)| *at);
        let too_early = failed.is_some_and(|at| at.elapsed() < RETRY_DELAY);
        (is_new || too_early).then(|| cache.listed(since))
    }
}

impl Cache {
    fn listed(&self, since: Instant) -> ProxySnapshot {
        let is_new = self.at.is_some_and(|at| at >= since);
        let why = self.failed.as_ref().map(|(_, why)| why.as_str());
        let age = match self.at {
            Some(at) => format!("the cached list is {} s old", at.elapsed().as_secs()),
            None => "there is no cached list".to_string(),
        };
        let stale = (!is_new).then(|| {
            format!(
                "cannot read the proxy list from the metadata service ({}); {age}",
                why.unwrap_or("unknown reason")
            )
        });
        ProxySnapshot {
            proxies: self.proxies.clone(),
            stale,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meta_client::MetaError;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    fn proxy(incarnation: u64) -> ProxyView {
        ProxyView {
            incarnation,
            name: "p".into(),
            address: "a".into(),
            version: "1".into(),
            since_ms: 0,
            epoch: None,
            silent_ms: None,
            draining: false,
            peer: None,
            number: 0,
            resharding_worker: false,
        }
    }

    struct Service {
        asked: Arc<AtomicU64>,
        down: Arc<AtomicBool>,
        roster: Roster,
    }

    /// A fake service whose n-th response lists incarnation n, after a short delay.
    fn service() -> Service {
        let asked = Arc::new(AtomicU64::new(0));
        let down = Arc::new(AtomicBool::new(false));
        let count = asked.clone();
        let is_down = down.clone();
        let listing: ProxyListFn = Arc::new(move || {
            let n = count.fetch_add(1, Ordering::SeqCst) + 1;
            let is_down = is_down.load(Ordering::SeqCst);
            Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(10)).await;
                if is_down {
                    Err(MetaError::Unavailable("down".into()))
                } else {
                    Ok(vec![proxy(n)])
                }
            })
        });
        let roster = Roster::new(listing, Duration::from_millis(500));
        Service {
            asked,
            down,
            roster,
        }
    }

    fn first(l: &ProxySnapshot) -> u64 {
        l.proxies.first().map_or(0, |p| p.incarnation)
    }

    #[tokio::test(start_paused = true)]
    async fn recent_uses_the_cache_and_now_refreshes() {
        let s = service();
        assert_eq!(first(&s.roster.now().await), 1);
        assert_eq!(first(&s.roster.recent().await), 1);
        assert_eq!(first(&s.roster.now().await), 2);
        tokio::time::sleep(AGE_MAX * 2).await;
        assert_eq!(first(&s.roster.recent().await), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn refreshes_for_unknown_callers_are_shared_and_rate_limited() {
        let s = service();
        s.roster.now().await;
        let start = Instant::now();
        for _ in 0..5 {
            let ask = || s.roster.for_unknown();
            tokio::join!(ask(), ask(), ask(), ask());
        }
        let reads = s.asked.load(Ordering::SeqCst) as u32;
        assert_eq!(reads, 1 + 5);
        assert!(
            start.elapsed() >= UNKNOWN_CALLER_INTERVAL * (reads - 1),
            "{reads}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn without_the_service_the_last_list_is_marked_stale() {
        let s = service();
        assert_eq!(s.roster.now().await.stale, None);
        s.down.store(true, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(7)).await;
        let old = s.roster.now().await;
        let why = old.stale.as_deref().unwrap_or_default();
        assert!(why.contains("down") && why.contains("7 s old"), "{why}");
        assert_eq!(first(&old), 1);
        // The service is not queried again until the retry delay has passed.
        let asked = s.asked.load(Ordering::SeqCst);
        assert!(s.roster.now().await.stale.is_some());
        assert_eq!(s.asked.load(Ordering::SeqCst), asked);
        s.down.store(false, Ordering::SeqCst);
        tokio::time::sleep(RETRY_DELAY).await;
        assert_eq!(s.roster.now().await.stale, None);
    }
}
