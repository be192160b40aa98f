//! A proxy's client of a remote metadata service. It keeps a local snapshot of the catalog up to date by long
//! polling, renews the proxy's lease, and sends changes to any node that responds.

use crate::cache;
use crate::http::{Forwarding, Http, HttpError};
use crate::node_health::{self, NodeHealth};
use crate::protocol::{CatalogUpdateResponse, Renew, RenewReply};
use crate::request::{accepted, proposal};
use crate::{BoxFuture, ClusterView, Heartbeats, MemberChange, MetaError, MetaService, ProxyView};
use catalog::format::LATEST_FORMAT;
use catalog::{Catalog, Change, ChangeResult, Command, Fence, PeerPort, Registration, State};
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use supervisor::Backoff;
use tokio::sync::{Notify, watch};

/// Total timeout of a call, across all nodes.
const CALL_TIMEOUT: Duration = Duration::from_secs(12);
/// Timeout of a read on one node.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a change on one node. The same request is then retried on the next node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Duration of a long poll for catalog updates. A frozen node is abandoned after [`ATTEMPT_TIMEOUT`].
const LONG_POLL_MS: u64 = 1_000;
/// Timeout of a membership change.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(70);
/// Delay before retrying after every node has failed.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long startup waits for the service before it falls back to the cached catalog.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between lease renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one lease renewal.
const RENEW_TIMEOUT: Duration = Duration::from_millis(2_500);
/// A renewal that took longer may have failed only because this process was suspended.
const RENEW_SUSPENDED: Duration = Duration::from_millis(2_900);
/// How long a proxy that shuts down waits to deregister. This outlasts an election, as in a rolling upgrade:
/// otherwise consistent reads and DDL would wait for the proxy until it is fenced.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(9);
/// An epoch that no catalog has. Polling with it returns the whole catalog.
const NO_EPOCH: u64 = u64::MAX;

/// How to reach the metadata service, and the identity of this proxy.
pub struct RemoteConfig {
    /// Host and port of each node.
    pub endpoints: Vec<String>,
    /// The cluster's token.
    pub token: String,
    /// TLS for connections to the nodes. Without it, the nodes must be on loopback.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    /// Path of the catalog cache file.
    pub cache: Option<PathBuf>,
    /// Name of this proxy.
    pub name: String,
    /// The address that clients connect to.
    pub address: String,
    /// Software version.
    pub version: String,
    /// The endpoint at which other proxies reach this one, if any.
    pub peer: Option<PeerPort>,
    /// True for a resharding worker, which never accepts clients.
    pub resharding_worker: bool,
}

/// The result of a proxy's registration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Registered {
    /// The incarnation; 0 before the first registration and after a fence.
    pub incarnation: u64,
    /// The proxy number that prefixes new session ids; 0 if the ids are unique only within this proxy. It
    /// survives a fence, as the sessions do.
    pub number: u16,
    /// The catalog epoch at registration. Changes up to this epoch did not wait for this proxy.
    pub epoch: u64,
}

struct Inner {
    config: RemoteConfig,
    http: Http,
    /// Index of the node that responded last.
    preferred: AtomicUsize,
    catalog: watch::Sender<Arc<Catalog>>,
    /// The runtime that runs all requests, whichever thread makes them, because connections belong to one
    /// runtime.
    runtime: tokio::runtime::Handle,
    registered: Mutex<Registered>,
    lease_until: Mutex<Option<Instant>>,
    heartbeats: Mutex<Heartbeats>,
    /// The catalog epoch that all workers have reached.
    reached: AtomicU64,
    draining: AtomicBool,
    /// True while the catalog comes from the cache file because no node has responded yet.
    cached: AtomicBool,
    cache_writer: Mutex<cache::CacheWriter>,
    /// True during shutdown, when the proxy must not register again.
    leaving: AtomicBool,
    renew_now: Notify,
}

/// A client of a remote metadata service.
#[derive(Clone)]
pub struct RemoteMeta(Arc<Inner>);

impl RemoteMeta {
    /// Fetches the catalog from any node, or from the cache with a warning, and starts the tasks that watch
    /// it and renew the lease.
    pub async fn start(config: RemoteConfig) -> Result<Self, MetaError> {
        let http = Http::new(&config.token, config.tls.clone())
            .map_err(|e| MetaError::Unavailable(e.to_string()))?;
        let remote = Self(Arc::new(Inner {
            http,
            preferred: AtomicUsize::new(0),
            catalog: watch::Sender::new(Arc::default()),
            runtime: tokio::runtime::Handle::current(),
            registered: Mutex::default(),
            lease_until: Mutex::new(None),
            heartbeats: Mutex::default(),
            reached: AtomicU64::new(0),
            draining: AtomicBool::new(false),
            cached: AtomicBool::new(false),
            cache_writer: Mutex::default(),
            leaving: AtomicBool::new(false),
            renew_now: Notify::new(),
            config,
        }));
        remote.first_catalog().await?;
        let watcher = remote.clone();
        let holder = remote.clone();
        supervisor::spawn("catalog_watch", move || watcher.clone().watch_catalog());
        supervisor::spawn("lease_renewal", move || holder.clone().renew_lease_loop());
        Ok(remote)
    }

    async fn first_catalog(&self) -> Result<(), MetaError> {
        if let Some(cache) = &self.0.config.cache {
            // It may have been copied here with wider permissions.
            crate::private_files::restrict(cache);
        }
        let path = format!("/v1/catalog?epoch={NO_EPOCH}&wait_ms=0&format={LATEST_FORMAT}");
        let got: Result<CatalogUpdateResponse, _> = self.get(&path, STARTUP_TIMEOUT).await;
        let cached = self.0.config.cache.as_deref().map(cache::read);
        match (got.map(|n| n.catalog), cached) {
            (Ok(Some(c)), Some(Ok(newer))) if newer.epoch > c.epoch => {
                self.check_history(&newer).await?;
                self.publish(newer, &[]);
            }
            (Ok(Some(c)), _) => self.publish(c, &[]),
            (Err(e @ (MetaError::Unauthorized | MetaError::Rejected(_))), _) => return Err(e),
            (Err(error), Some(Ok(c))) => {
                tracing::warn!(
                    epoch = c.epoch, %error,
                    "THE METADATA SERVICE CANNOT BE REACHED: starting with the cached catalog. Statements \
                     are served, but schema changes have to wait"
                );
                self.0.catalog.send_replace(Arc::new(c));
                self.0.cached.store(true, Ordering::Release);
            }
            (Err(e), Some(Err(why))) => {
                let path = self
                    .0
                    .config
                    .cache
                    .as_deref()
                    .unwrap_or("".as_ref())
                    .display();
                return Err(MetaError::Unavailable(format!("{e}; and {path}: {why}")));
            }
            (Err(e), None) => return Err(e),
            (Ok(None), _) => {
                return Err(MetaError::Unavailable(
                    "a node returned no catalog".to_string(),
                ));
            }
        }
        Ok(())
    }

    /// Fails if the service is at an older epoch than the cached catalog. A single node may lag, but if the
    /// whole service does, it was restored from a backup, and two proxies could route the same rows to
    /// different shards.
    async fn check_history(&self, known: &Catalog) -> Result<(), MetaError> {
        let Ok(state) = self.state().await else {
            return Ok(());
        };
        let service = state.catalog.epoch;
        let own = known.epoch;
        if service >= own {
            return Ok(());
        }
        let cache = self.0.config.cache.as_deref().unwrap_or("".as_ref());
        Err(MetaError::Unavailable(format!(
            "the service is at epoch {service}, but this proxy's cache is at {own}: it was restored from a \
             backup. See docs/guides/backup.md, then remove {}",
            cache.display()
        )))
    }

    /// Reports the catalog epoch that all workers of this proxy have reached.
    pub fn reached(&self, epoch: u64) {
        let before = self.0.reached.swap(epoch, Ordering::AcqRel);
        // The epoch barrier asks a proxy with a peer port directly, so its later epochs can wait.
        if before != epoch && (before == 0 || self.0.config.peer.is_none()) {
            self.0.renew_now.notify_one();
        }
    }

    /// Returns true if this proxy must drain its clients.
    pub fn is_draining(&self) -> bool {
        self.0.draining.load(Ordering::Acquire)
    }

    /// Returns this proxy's incarnation; 0 until it is registered.
    pub fn incarnation(&self) -> u64 {
        self.registered().incarnation
    }

    /// Returns the result of the last registration.
    pub fn registered(&self) -> Registered {
        *self.registration()
    }

    fn registration(&self) -> MutexGuard<'_, Registered> {
        let registered = self.0.registered.lock();
        registered.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true while this proxy's lease is valid.
    pub fn holds_lease(&self) -> bool {
        let until = self
            .0
            .lease_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        until.is_some_and(|t| Instant::now() < t)
    }

    /// Caches and announces a catalog. `commands` lead to it from the current one, and are empty if unknown.
    fn publish(&self, catalog: Catalog, commands: &[Command]) {
        let writer = self.0.cache_writer.lock();
        let mut writer = writer.unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = &self.0.config.cache
            && let Err(error) = writer.store(path, &catalog, commands)
        {
            tracing::warn!(path = %path.display(), %error, "cannot write the catalog cache");
        }
        self.0.catalog.send_replace(Arc::new(catalog));
        self.0.cached.store(false, Ordering::Release);
    }

    /// Returns true while the catalog comes from the cache file because no node has responded.
    pub fn is_cached(&self) -> bool {
        self.0.cached.load(Ordering::Acquire)
    }

    /// Deregisters this proxy at shutdown, so that nothing waits for its incarnation.
    pub async fn leave(&self) {
        self.0.leaving.store(true, Ordering::Release);
        let Registered { incarnation, .. } = self.registered();
        if incarnation == 0 {
            return;
        }
        let ended = Change::Fence(Fence {
            incarnation,
            why: "the proxy was stopped".to_string(),
            has_ended: true,
        });
        let sent = self.send(&self.0.config.name, ended, None);
        match tokio::time::timeout(DEREGISTER_TIMEOUT, sent).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot deregister this proxy from the metadata service")
            }
            Err(_) => {
                tracing::warn!("timed out deregistering this proxy from the metadata service")
            }
        }
    }

    /// Tries the nodes in turn until one responds or `time` has elapsed. The request must be idempotent.
    async fn call<R, F, Fut>(&self, time: Duration, request: F) -> Result<R, MetaError>
    where
        F: Fn(String) -> Fut,
        Fut: Future<Output = Result<R, HttpError>>,
    {
        let until = Instant::now() + time;
        let mut retries = Backoff::fixed(RETRY_DELAY).within(time.saturating_sub(RETRY_DELAY));
        let endpoints = &self.0.config.endpoints;
        let mut failed: Option<MetaError> = None;
        loop {
            for _ in endpoints {
                let at = self.0.preferred.load(Ordering::Relaxed) % endpoints.len();
                match request(endpoints[at].clone()).await {
                    Ok(response) => return Ok(response),
                    Err(HttpError::Refused(
                        e @ (MetaError::Rejected(_) | MetaError::Unauthorized),
                    )) => {
                        return Err(e);
                    }
                    Err(e) => {
                        // Once an attempt has an unknown outcome, later errors must not hide that.
                        let unknown = matches!(failed, Some(MetaError::Unknown(_)));
                        let e = MetaError::from(e);
                        if !unknown || matches!(e, MetaError::Unknown(_)) {
                            failed = Some(e);
                        }
                        self.0.preferred.store(at + 1, Ordering::Relaxed);
                    }
                }
                if Instant::now() > until {
                    break;
                }
            }
            if !retries.wait().await {
                let none = || MetaError::Unavailable("no endpoint is configured".to_string());
                return Err(failed.unwrap_or_else(none));
            }
        }
    }

    async fn get<R: DeserializeOwned>(&self, path: &str, time: Duration) -> Result<R, MetaError> {
        let http = &self.0.http;
        self.call(time, |at| async move {
            http.get(&at, path, READ_TIMEOUT.min(time)).await
        })
        .await
    }

    async fn send(
        &self,
        who: &str,
        change: Change,
        epoch: Option<u64>,
    ) -> Result<ChangeResult, MetaError> {
        let p = proposal(who, change, epoch)?;
        let http = &self.0.http;
        let p = &p;
        let post = |at: String| async move {
            http.submit(&at, p, Forwarding::Allowed, ATTEMPT_TIMEOUT)
                .await
        };
        accepted(self.call(CALL_TIMEOUT, post).await?)
    }

    async fn watch_catalog(self) {
        let mut epoch = self.0.catalog.borrow().epoch;
        loop {
            let path =
                format!("/v1/catalog?epoch={epoch}&wait_ms={LONG_POLL_MS}&format={LATEST_FORMAT}");
            let time = ATTEMPT_TIMEOUT;
            let at =
                self.0.preferred.load(Ordering::Relaxed) % self.0.config.endpoints.len().max(1);
            let Some(endpoint) = self.0.config.endpoints.get(at) else {
                return;
            };
            let update: Result<CatalogUpdateResponse, _> =
                self.0.http.get(endpoint, &path, time).await;
            match update {
                Ok(update) => {
                    epoch = self.apply_update(update);
                    supervisor::succeeded();
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot poll for catalog updates");
                    self.0.preferred.store(at + 1, Ordering::Relaxed);
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Applies catalog updates, and returns the epoch for the next poll.
    fn apply_update(&self, update: CatalogUpdateResponse) -> u64 {
        let now = self.0.catalog.borrow().clone();
        if let Some(whole) = update.catalog {
            // A node that lags behind the previous one must not roll the catalog back.
            if whole.epoch > now.epoch {
                self.publish(whole, &[]);
            }
        } else if !update.changes.is_empty() {
            let mut next = (*now).clone();
            for change in &update.changes {
                match next.apply(change) {
                    Ok(c) => next = c,
                    Err(error) => {
                        tracing::warn!(%error, "cannot apply a catalog change; fetching the whole catalog");
                        return NO_EPOCH;
                    }
                }
            }
            self.publish(next, &update.changes);
        }
        self.0.catalog.borrow().epoch
    }

    async fn renew_lease_loop(self) {
        let mut tick = tokio::time::interval(RENEW_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.0.renew_now.notified() => {}
            }
            if self.0.leaving.load(Ordering::Acquire) {
                return;
            }
            if self.incarnation() == 0 && !self.register().await {
                continue;
            }
            let r = Renew {
                incarnation: self.incarnation(),
                epoch: self.0.reached.load(Ordering::Acquire),
            };
            let sent = Instant::now();
            let http = &self.0.http;
            let r = &r;
            let post =
                |at: String| async move { http.post(&at, "/v1/renew", r, RENEW_TIMEOUT).await };
            match self.call(RENEW_TIMEOUT, post).await {
                Ok(RenewReply::Leased {
                    lease_ms,
                    draining,
                    generation,
                }) => {
                    if generation.is_none() {
                        // The node may be cut off from the majority.
                        self.0.preferred.fetch_add(1, Ordering::Relaxed);
                    }
                    self.record_heartbeat(sent, generation);
                    supervisor::succeeded();
                    self.0.draining.store(draining, Ordering::Release);
                    let until = Some(sent + Duration::from_millis(lease_ms));
                    *self
                        .0
                        .lease_until
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner) = until;
                }
                Ok(RenewReply::Fenced) => {
                    tracing::warn!(
                        r.incarnation,
                        "this proxy was fenced and will register again"
                    );
                    self.registration().incarnation = 0;
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot renew the lease");
                    self.record_heartbeat(sent, None);
                }
            }
        }
    }

    fn record_heartbeat(&self, sent: Instant, generation: Option<u64>) {
        let known = self.0.heartbeats.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        if let Some(generation) = generation {
            known.confirmed = Some((sent, generation));
            known.failed_at = None;
        } else if sent.elapsed() < RENEW_SUSPENDED || known.failed_at.is_some() {
            known.failed_at = Some(Instant::now());
        }
    }

    async fn register(&self) -> bool {
        let c = &self.0.config;
        let register = Change::Register(Registration {
            name: c.name.clone(),
            address: c.address.clone(),
            version: c.version.clone(),
            peer: c.peer.clone(),
            number: self.registered().number,
            resharding_worker: c.resharding_worker,
            format: LATEST_FORMAT,
        });
        let new = match self.send(&c.name, register, None).await {
            Ok(ChangeResult::Registered {
                incarnation,
                number,
                epoch,
            }) => Registered {
                incarnation,
                number,
                epoch,
            },
            // A proxy without a peer port gets no proxy number.
            Ok(ChangeResult::Incarnation(incarnation)) => Registered {
                incarnation,
                ..Default::default()
            },
            Ok(_) => return false,
            Err(error) => {
                tracing::warn!(%error, "cannot register with the metadata service yet");
                return false;
            }
        };
        let Registered {
            incarnation,
            number,
            ..
        } = new;
        tracing::info!(incarnation, number, "registered with the metadata service");
        *self.registration() = new;
        true
    }

    /// Runs a request on the runtime that owns the connections.
    fn spawn_request<T: Send + 'static>(
        &self,
        request: impl RemoteRequest<T>,
    ) -> BoxFuture<Result<T, MetaError>> {
        let task = self.0.runtime.spawn(request.request(self.clone()));
        let ended = |e: tokio::task::JoinError| Err(MetaError::Unknown(e.to_string()));
        Box::pin(async move { task.await.unwrap_or_else(ended) })
    }
}

/// A request that can be spawned on the client's runtime.
trait RemoteRequest<T> {
    fn request(self, remote: RemoteMeta) -> BoxFuture<Result<T, MetaError>>;
}

impl<T, F> RemoteRequest<T> for F
where
    F: FnOnce(RemoteMeta) -> BoxFuture<Result<T, MetaError>>,
{
    fn request(self, remote: RemoteMeta) -> BoxFuture<Result<T, MetaError>> {
        self(remote)
    }
}

impl MetaService for RemoteMeta {
    fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.0.catalog.subscribe()
    }

    fn submit(
        &self,
        who: &str,
        change: Change,
        expected_epoch: Option<u64>,
    ) -> BoxFuture<Result<ChangeResult, MetaError>> {
        let who = who.to_string();
        self.spawn_request(move |r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move { r.send(&who, change, expected_epoch).await })
        })
    }

    fn heartbeats(&self) -> Option<Heartbeats> {
        let known = self.0.heartbeats.lock();
        let mut known = *known.unwrap_or_else(PoisonError::into_inner);
        known.incarnation = self.incarnation();
        Some(known)
    }

    fn state(&self) -> BoxFuture<Result<State, MetaError>> {
        self.spawn_request(|r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move { r.get("/v1/state", CALL_TIMEOUT).await })
        })
    }

    fn confirmed_catalog(&self) -> BoxFuture<Result<Arc<Catalog>, MetaError>> {
        self.spawn_request(|r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move {
                let state: serde_json::Value =
                    r.get("/v1/state?epoch_only=1", CALL_TIMEOUT).await?;
                let epoch = state["catalog"]["epoch"].as_u64().unwrap_or(u64::MAX);
                let mut updates = r.watch();
                let caught_up =
                    async { Some(updates.wait_for(|c| c.epoch >= epoch).await.ok()?.clone()) };
                let catalog = tokio::time::timeout(CALL_TIMEOUT, caught_up).await;
                let behind = || MetaError::Unavailable(format!("epoch {epoch} has not arrived"));
                catalog.ok().flatten().ok_or_else(behind)
            })
        })
    }

    fn cluster(&self) -> BoxFuture<Result<ClusterView, MetaError>> {
        self.spawn_request(|r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move { r.get("/v1/cluster", CALL_TIMEOUT).await })
        })
    }

    fn node_health(&self) -> BoxFuture<Option<NodeHealth>> {
        let inner = self.0.clone();
        let probing = async move { node_health::probe(&inner.http, &inner.config.endpoints).await };
        let task = self.0.runtime.spawn(probing);
        Box::pin(async move { task.await.ok() })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<Result<ClusterView, MetaError>> {
        self.spawn_request(move |r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move {
                let http = &r.0.http;
                let c = &change;
                let post = |at: String| async move {
                    http.post(&at, "/v1/members", c, MEMBERSHIP_TIMEOUT).await
                };
                r.call(MEMBERSHIP_TIMEOUT, post).await
            })
        })
    }

    fn proxies(&self) -> BoxFuture<Result<Vec<ProxyView>, MetaError>> {
        self.spawn_request(|r: RemoteMeta| -> BoxFuture<_> {
            Box::pin(async move { r.get("/v1/proxies", CALL_TIMEOUT).await })
        })
    }
}
