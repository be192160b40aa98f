//! Determines the proxies that a cut must hold, and ensures that no other proxy can commit.
//!
//! A cut uses a cached proxy list. A new proxy therefore calls all others before its first distributed
//! commit, which updates their lists, or else waits until those have expired. A proxy that has left the list
//! is fenced on the shards first.

use super::connections::primary;
use super::error::CutError;
use catalog::{Catalog, Change, Fence, ShardId};
use futures_util::future::try_join_all;
use meta_client::{MetaService, ProxyView};
use peers::call::CommitsRequest;
use peers::{CallRefused, PROXY_LIST_AGE_MAX, PeerError, Peers, Rpc};
use shard::account::ManagementConn;
use shard::{Login, ShardDirectory};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use supervisor::Backoff;

/// How long a cut may rely on a recent proxy list.
const LIST_VALIDITY: Duration = Duration::from_secs(2);
/// A proxy whose port is closed is deregistered after this time without a heartbeat.
const DEAD_AFTER_MS: u64 = 3_000;
/// A frozen proxy is deregistered after `fence_after_ms` divided by this, so that one setting governs both.
const FROZEN_DIVISOR: u64 = 6;
/// The minimum for that time, which is also the minimum of `fence_after_ms`.
const FROZEN_AFTER_MS_MIN: u64 = 5_000;
/// How long a commit waits for this proxy to register.
const REGISTRATION_WAIT: Duration = Duration::from_secs(2);
/// Poll interval during that wait.
const REGISTRATION_POLL: Duration = Duration::from_millis(50);
/// Timeout for fencing proxies, in the metadata service or on the shards.
const FENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Incarnation numbers of proxies.
type Incarnations = BTreeSet<u64>;

/// One proxy's knowledge of the proxies that may commit, shared by its threads.
pub struct ProxyMembership {
    peers: Peers,
    pub(super) shards: Arc<ShardDirectory>,
    pub(super) meta: Arc<dyn MetaService>,
    /// The incarnation of this proxy that every cut includes; 0 for none.
    announced: AtomicU64,
    /// Set after a proxy has failed to reply. Commits are not held again until all proxies reply.
    must_probe: AtomicBool,
    /// For each shard, the only proxies that had accounts there, and when that was checked.
    fenced: Mutex<BTreeMap<ShardId, (Incarnations, Instant)>>,
    /// Serializes fencing, since two attempts would kill each other's connections.
    fencing: tokio::sync::Mutex<()>,
}

/// The proxies of one cut.
#[derive(Default)]
pub(super) struct CutMembers {
    /// The other proxies that serve clients.
    others: Vec<ProxyView>,
    pub registered: Incarnations,
    /// When a proxy that is not in `registered` may begin to commit unannounced.
    expires: Option<Instant>,
}

fn probe() -> CommitsRequest {
    CommitsRequest::default()
}

impl ProxyMembership {
    /// Creates the membership of the proxy that `peers` belongs to.
    pub fn new(peers: Peers, shards: Arc<ShardDirectory>, meta: Arc<dyn MetaService>) -> Self {
        Self {
            peers,
            shards,
            meta,
            announced: AtomicU64::new(0),
            must_probe: AtomicBool::new(false),
            fenced: Mutex::default(),
            fencing: tokio::sync::Mutex::default(),
        }
    }

    fn incarnation(&self) -> u64 {
        self.peers.me().registered().incarnation
    }

    fn is_announced(&self) -> bool {
        let announced = self.announced.load(Ordering::Acquire);
        self.peers.is_alone() || announced != 0 && announced == self.incarnation()
    }

    /// Calls all proxies, so that they know this one. Returns false if one may have missed the call.
    async fn announce(&self, incarnation: u64) -> bool {
        let replies = self.peers.call_all(probe()).await;
        let mut errors = replies
            .per_proxy
            .iter()
            .filter_map(|r| r.result.as_ref().err());
        let is_known = replies.stale.is_none()
            && errors.all(|e| e.is_dead() || *e == PeerError::Refused(CallRefused::Starting));
        if is_known {
            self.announced.fetch_max(incarnation, Ordering::AcqRel);
        }
        is_known
    }

    /// Refreshes the proxy list and announces a new incarnation. Call this periodically, so that statements
    /// depend on neither when the metadata service goes down.
    pub async fn refresh(&self) {
        if self.is_announced() {
            self.peers.recent_proxies().await;
        } else {
            self.announce(self.incarnation()).await;
        }
    }

    /// Waits until every cut includes this proxy, which must precede each distributed commit.
    ///
    /// # Errors
    /// The proxy has started from its catalog cache or has been fenced, and cannot register.
    pub async fn join(&self) -> Result<(), CutError> {
        if self.is_announced() {
            return Ok(());
        }
        let mut retries = Backoff::fixed(REGISTRATION_POLL).within(REGISTRATION_WAIT);
        let mut incarnation = self.incarnation();
        while incarnation == 0 {
            if !retries.wait().await {
                return Err(CutError::Unregistered);
            }
            incarnation = self.incarnation();
        }
        let lists_expire = Instant::now() + PROXY_LIST_AGE_MAX + LIST_VALIDITY;
        if !Box::pin(self.announce(incarnation)).await {
            tokio::time::sleep_until(lists_expire.into()).await;
            self.announced.fetch_max(incarnation, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Returns the proxies that can commit on `shards`.
    pub(super) async fn members(
        &self,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<CutMembers, CutError> {
        if self.peers.is_alone() {
            return Ok(CutMembers::default());
        }
        let own = self.incarnation();
        let began = Instant::now();
        let listed = self.peers.recent_proxies().await;
        let registered: Incarnations = listed.proxies.iter().map(|p| p.incarnation).collect();
        if !registered.contains(&own) {
            return Err(listed
                .stale
                .map_or(CutError::Unregistered, CutError::UnknownProxies));
        }
        let fencing = self.fence_unlisted(catalog, shards, &registered, listed.stale);
        let late = || CutError::Shard("the shards' management accounts do not respond".to_string());
        tokio::time::timeout(FENCE_TIMEOUT, fencing)
            .await
            .map_err(|_| late())??;
        let commits = |p: &&ProxyView| p.incarnation != own && !p.resharding_worker;
        let members = CutMembers {
            others: listed.proxies.iter().filter(commits).cloned().collect(),
            registered,
            expires: Some(began + LIST_VALIDITY),
        };
        if self.must_probe.load(Ordering::Relaxed) {
            self.call(&members, probe()).await?;
            self.must_probe.store(false, Ordering::Relaxed);
        }
        Ok(members)
    }

    /// Fails if a proxy other than the members may have committed by now.
    pub(super) fn check_unchanged(&self, members: &CutMembers) -> Result<(), CutError> {
        if members.expires.is_some_and(|at| at <= Instant::now()) {
            return Err(CutError::Expired);
        }
        let cached = self.peers.cached_proxies();
        match cached
            .iter()
            .find(|p| !members.registered.contains(&p.incarnation))
        {
            Some(new) => Err(CutError::UnknownProxies(format!(
                "proxy {} has just started",
                new.name
            ))),
            None => Ok(()),
        }
    }

    /// Calls all members, including this proxy. Fails unless all reply.
    pub(super) async fn call<A: Rpc>(
        &self,
        members: &CutMembers,
        rpc: A,
    ) -> Result<Vec<A::Reply>, CutError> {
        let replies = self.peers.call_with(&members.others, rpc).await;
        if let Some(why) = replies.stale {
            return Err(CutError::UnknownProxies(why));
        }
        let mut all = Vec::new();
        for reply in replies.per_proxy {
            let name = reply.proxy.name;
            all.push(reply.result.map_err(|error| {
                self.must_probe.store(true, Ordering::Relaxed);
                CutError::SilentProxy { name, error }
            })?);
        }
        Ok(all)
    }

    /// Deregisters the dead and frozen proxies that block a cut of `shards`, without waiting for
    /// `fence_after_ms`. Also refreshes the proxy list, which a silent proxy may have left.
    pub(super) async fn deregister_silent(&self, shards: &[ShardId]) {
        let listed = self.peers.current_proxies().await;
        let is_silent = |p: &&ProxyView| p.silent_ms.is_some_and(|ms| ms >= DEAD_AFTER_MS);
        let silent: Vec<_> = listed.proxies.iter().filter(is_silent).cloned().collect();
        if listed.stale.is_some() || silent.is_empty() {
            return;
        }
        let mut doubtful = Vec::new();
        for proxy in silent {
            if self.is_frozen_and_fenceable(&proxy, shards).await {
                let why = "it blocks consistent reads, replies to no call and sends no heartbeat";
                self.deregister(&proxy, why).await;
            } else {
                doubtful.push(proxy);
            }
        }
        for reply in self.peers.call_with(&doubtful, probe()).await.per_proxy {
            if reply.result.is_err_and(|e| e.is_dead()) {
                let why = "its peer port is closed and it sends no heartbeat";
                self.deregister(&reply.proxy, why).await;
            }
        }
        self.peers.current_proxies().await;
    }

    async fn deregister(&self, proxy: &ProxyView, why: &str) {
        tracing::warn!(name = %proxy.name, why, "fencing a proxy");
        let fence = Change::Fence(Fence::new(proxy.incarnation, why));
        // Another proxy may be faster, and the next cut retries.
        let _ = tokio::time::timeout(FENCE_TIMEOUT, self.meta.submit("proxy", fence, None)).await;
    }

    /// A frozen proxy may resume. Unless it has accounts that can be dropped, deregistering it would only
    /// skip it.
    async fn is_frozen_and_fenceable(&self, proxy: &ProxyView, shards: &[ShardId]) -> bool {
        let catalog = self.meta.watch().borrow().clone();
        let limit_ms = catalog.integer_setting("fence_after_ms") / FROZEN_DIVISOR;
        // While its lease lasts, a proxy does not count as disconnected.
        let lease_ms = catalog.integer_setting("lease_ms");
        let limit = Duration::from_millis(limit_ms.max(lease_ms).max(FROZEN_AFTER_MS_MIN));
        let is_managed = self.shards.all().values().all(|h| h.manager.is_some());
        if proxy.resharding_worker || !is_managed || !self.peers.is_frozen(proxy, limit) {
            return false;
        }
        let checks = shards
            .iter()
            .map(|shard| self.has_accounts(&catalog, *shard, proxy.incarnation));
        let checked = tokio::time::timeout(FENCE_TIMEOUT, try_join_all(checks)).await;
        let has_accounts = matches!(checked, Ok(Ok(found)) if !found.contains(&false));
        // It may have replied meanwhile.
        has_accounts && self.peers.is_frozen(proxy, limit)
    }

    async fn has_accounts(
        &self,
        catalog: &Catalog,
        shard: ShardId,
        incarnation: u64,
    ) -> Result<bool, CutError> {
        let Some(manager) = primary(&self.shards, catalog, shard)?.manager else {
            return Ok(false);
        };
        let accounts = ManagementConn::connect(&manager).await?.list().await?;
        Ok(accounts.iter().any(|a| a.incarnation == incarnation))
    }

    fn fenced(&self) -> MutexGuard<'_, BTreeMap<ShardId, (Incarnations, Instant)>> {
        self.fenced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ensures that only `registered` proxies have accounts on the shards. If the proxy list is `stale`, a
    /// recent look at the accounts also proves that no proxy is missing from it.
    async fn fence_unlisted(
        &self,
        catalog: &Catalog,
        shards: &[ShardId],
        registered: &Incarnations,
        stale: Option<String>,
    ) -> Result<(), CutError> {
        let is_checked = |shard: &ShardId| {
            self.fenced().get(shard).is_some_and(|(allowed, at)| {
                allowed == registered && (stale.is_none() || at.elapsed() < PROXY_LIST_AGE_MAX)
            })
        };
        let mut managers = Vec::new();
        for shard in shards.iter().filter(|shard| !is_checked(shard)) {
            match (primary(&self.shards, catalog, *shard)?.manager, &stale) {
                (Some(manager), _) => managers.push((*shard, manager)),
                (None, Some(why)) => return Err(CutError::UnknownProxies(why.clone())),
                // All proxies share one account, which cannot be fenced.
                (None, None) => {}
            }
        }
        if managers.is_empty() {
            return Ok(());
        }
        let _one_at_a_time = self.fencing.lock().await;
        managers.retain(|(shard, _)| !is_checked(shard));
        let began = Instant::now();
        let fencing = managers
            .iter()
            .map(|(_, manager)| self.fence_on(manager, catalog, registered, &stale));
        try_join_all(fencing).await?;
        let mut fenced = self.fenced();
        fenced.retain(|shard, _| catalog.shards.contains_key(shard));
        fenced.extend(
            managers
                .iter()
                .map(|(shard, _)| (*shard, (registered.clone(), began))),
        );
        Ok(())
    }

    async fn fence_on(
        &self,
        manager: &Login,
        catalog: &Catalog,
        registered: &Incarnations,
        stale: &Option<String>,
    ) -> Result<(), CutError> {
        let mut conn = ManagementConn::connect(manager).await?;
        let owners = conn
            .list()
            .await?
            .into_iter()
            .map(|account| account.incarnation);
        let unlisted: Incarnations = owners.filter(|n| !registered.contains(n)).collect();
        if unlisted.is_empty() {
            return Ok(());
        }
        if let Some(why) = stale {
            return Err(CutError::UnknownProxies(why.clone()));
        }
        conn.require_writable().await?;
        if !conn.belongs_to(&catalog.cluster).await? {
            return Err(CutError::Shard(format!(
                "shard {} belongs to another cluster",
                manager.shard
            )));
        }
        // Read after the accounts: a proxy registers before it creates them.
        let state = self.meta.state().await;
        let state = state.map_err(|e| CutError::UnknownProxies(e.to_string()))?;
        for n in unlisted
            .into_iter()
            .filter(|n| *n <= state.last_incarnation)
        {
            if state.incarnations.contains_key(&n) {
                self.peers.current_proxies().await;
                return Err(CutError::UnknownProxies(
                    "a proxy has just started".to_string(),
                ));
            }
            if !conn.end(n).await? {
                return Err(CutError::Unfenced(n));
            }
        }
        Ok(())
    }
}
