//! Calls to all proxies, or to one proxy by its number or incarnation.

mod monitor;
pub(crate) mod shared_poll;

use crate::call::{PeerCall, PeerReply, PollTask, Rpc, SharedInspection};
use crate::client::{Outgoing, OutgoingCall};
use crate::config::{CALLS_MAX, PeersConfig, REPLY_BYTES_MAX};
use crate::error::{CallRefused, PeerError};
use crate::identity::Identity;
use crate::port::{OwnPort, PeerPortError};
use crate::proxy_list::{ProxySnapshot, Roster};
use crate::responsiveness::Responsiveness;
use crate::server::{self, Reply, Request};
use meta_client::{BoxFuture, MetaError, ProxyView, Registered};
use serde_json::value::to_raw_value;
use shared_poll::CleanPoll;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use supervisor::Backoff;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Delay before a broadcast is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Fetches the list of registered proxies.
pub type ProxyListFn =
    Arc<dyn Fn() -> BoxFuture<Result<Vec<ProxyView>, MetaError>> + Send + Sync + 'static>;

/// Handles the calls that a proxy receives from its peers and from itself.
pub trait CallHandler: Send + Sync + 'static {
    /// Handles a call from a registered proxy. The future is dropped when the caller stops waiting.
    fn handle(&self, call: PeerCall) -> BoxFuture<PeerReply>;
}

/// The local proxy's name, address and registration.
#[derive(Clone)]
pub struct LocalPeer {
    /// Proxy name.
    pub name: String,
    /// The address that clients connect to.
    pub address: String,
    /// Software version.
    pub version: String,
    registered: Arc<dyn Fn() -> Registered + Send + Sync>,
}

impl LocalPeer {
    /// Describes the local proxy; `registered` returns its current registration.
    pub fn new(
        name: impl Into<String>,
        address: impl Into<String>,
        registered: impl Fn() -> Registered + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            address: address.into(),
            version: env!("CARGO_PKG_VERSION").to_string(),
            registered: Arc::new(registered),
        }
    }

    /// The current registration.
    pub fn registered(&self) -> Registered {
        (self.registered)()
    }
}

/// The outcome of a call to one proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerOutcome<T> {
    /// The proxy's entry in the metadata service.
    pub proxy: ProxyView,
    /// The reply, or why the call failed.
    pub result: Result<T, PeerError>,
}

/// The outcome of a call to several proxies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerReplies<T> {
    /// One entry per proxy called. The local proxy, if called, comes first.
    pub per_proxy: Vec<PeerOutcome<T>>,
    /// Set if proxies may be missing because the proxy list could not be refreshed; holds the reason.
    pub stale: Option<String>,
}

impl<T> PeerReplies<T> {
    /// Returns a warning for each proxy that did not reply, and one if the proxy list may be stale. `missing`
    /// says what a reply holds, in the plural: "sessions".
    pub fn warnings(&self, missing: &str) -> Vec<String> {
        let unreachable = |outcome: &PeerOutcome<T>| {
            let why = outcome.result.as_ref().err()?;
            let name = &outcome.proxy.name;
            Some(format!("proxy {name} {why}; its {missing} are not listed"))
        };
        let unreachable = self.per_proxy.iter().filter_map(unreachable);
        unreachable.chain(self.stale.clone()).collect()
    }
}

pub(crate) struct Inner {
    pub(crate) config: PeersConfig,
    pub(crate) identity: Identity,
    pub(crate) me: LocalPeer,
    pub(crate) roster: Arc<Roster>,
    is_alone: bool,
    listener: Mutex<Option<TcpListener>>,
    pub(crate) handler: OnceLock<Arc<dyn CallHandler>>,
    pub(crate) incoming_permits: Semaphore,
    outgoing: Outgoing,
    outgoing_permits: Semaphore,
    responsiveness: Mutex<Responsiveness>,
    clean_polls: Mutex<BTreeMap<PollTask, CleanPoll>>,
    inspection: Mutex<SharedInspection>,
    /// The runtime that owns the connections, regardless of the calling thread.
    runtime: Handle,
}

/// Handle for calling the proxies of the cluster.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

impl Peers {
    /// Creates a handle for the proxies that `listing` returns. Must be called on a long-lived runtime.
    /// Incoming calls are served after [`Peers::set_handler`].
    pub fn new(config: PeersConfig, port: OwnPort, me: LocalPeer, listing: ProxyListFn) -> Self {
        let OwnPort { identity, listener } = port;
        // The callee may have to fetch the list itself within the call timeout.
        let reading = config.call_timeout() / 2;
        let inner = Inner {
            roster: Arc::new(Roster::new(listing, reading)),
            is_alone: listener.is_none(),
            listener: Mutex::new(listener),
            handler: OnceLock::new(),
            incoming_permits: Semaphore::new(CALLS_MAX),
            outgoing: Outgoing::new(identity.clone()),
            outgoing_permits: Semaphore::new(CALLS_MAX),
            responsiveness: Mutex::default(),
            inspection: Mutex::default(),
            clean_polls: Mutex::default(),
            runtime: Handle::current(),
            config,
            identity,
            me,
        };
        Self(Arc::new(inner))
    }

    /// Creates a handle for a proxy with an embedded metadata node, which has no peers.
    pub fn alone(me: LocalPeer) -> Result<Self, PeerPortError> {
        let empty: ProxyListFn = Arc::new(|| Box::pin(async { Ok(Vec::new()) }));
        let port = OwnPort {
            identity: Identity::generate()?,
            listener: None,
        };
        Ok(Self::new(PeersConfig::default(), port, me, empty))
    }

    /// Starts serving local and remote calls with this handler. A second call has no effect.
    pub fn set_handler(&self, handler: Arc<dyn CallHandler>) {
        if self.0.handler.set(handler).is_err() {
            return;
        }
        let mut listener = self.0.listener.lock();
        let listener = listener.as_mut().ok().and_then(|l| l.take());
        if let Some(listener) = listener {
            let inner = self.0.clone();
            let listener = Arc::new(listener);
            let _runtime = self.0.runtime.enter();
            supervisor::spawn("peer_listener", move || {
                server::serve(inner.clone(), listener.clone())
            });
        }
    }

    pub(crate) fn config(&self) -> &PeersConfig {
        &self.0.config
    }

    /// The local proxy.
    pub fn me(&self) -> &LocalPeer {
        &self.0.me
    }

    /// Returns true for a proxy with an embedded metadata node, which never has peers.
    pub fn is_alone(&self) -> bool {
        self.0.is_alone
    }

    /// Reads the proxy list from the metadata service.
    pub async fn current_proxies(&self) -> ProxySnapshot {
        self.0.roster.now().await
    }

    /// Returns a proxy list that is at most [`crate::PROXY_LIST_AGE_MAX`] old, or else marked stale. Does not
    /// wait for a metadata service that is known to be failing.
    pub async fn recent_proxies(&self) -> ProxySnapshot {
        self.0.roster.for_caller().await
    }

    /// Returns the cached proxy list. It has every registered proxy from which a call has been accepted.
    pub fn cached_proxies(&self) -> Arc<Vec<ProxyView>> {
        self.0.roster.last()
    }

    /// Calls this proxy and `others` in parallel, without reading the proxy list.
    pub async fn call_with<A: Rpc>(&self, others: &[ProxyView], rpc: A) -> PeerReplies<A::Reply> {
        if others.is_empty() {
            // No connection is needed, and so no other thread.
            let per_proxy = vec![self.0.call_one(self.0.own_view(), rpc).await];
            let stale = None;
            return PeerReplies { per_proxy, stale };
        }
        let inner = self.0.clone();
        let others = others.to_vec();
        let replies = self.on_runtime(async move { inner.call_with(&others, &rpc).await });
        replies.await.unwrap_or_else(|| self.shutting_down())
    }

    /// Calls every registered proxy, including this one. Takes at most 1.5 times [`Self::call_timeout`] plus
    /// the call's deliberate wait, or a multiple of that with more than `CALLS_MAX` proxies.
    pub async fn call_all<A: Rpc>(&self, rpc: A) -> PeerReplies<A::Reply> {
        let inner = self.0.clone();
        let replies = self.on_runtime(async move { inner.call_all(&rpc).await });
        replies.await.unwrap_or_else(|| self.shutting_down())
    }

    /// Like [`Self::call_all`], for an idempotent call that every proxy must acknowledge. While the metadata
    /// service or a proxy is late, it retries for as long as the epoch barrier would.
    pub async fn call_all_with_retries<A: Rpc>(&self, rpc: A) -> PeerReplies<A::Reply> {
        let began = tokio::time::Instant::now();
        let usual = self.config().catalog_sync_timeout();
        // The deadline follows the measured latency.
        let retries = || Backoff::fixed(RETRY_DELAY).until(began + self.retry_time(usual));
        let is_late =
            |reply: &PeerOutcome<A::Reply>| matches!(reply.result, Err(PeerError::TimedOut(_)));
        loop {
            let listed = self.current_proxies().await;
            if listed.stale.is_none() {
                let replies = self.call_with(&listed.proxies, rpc.clone()).await;
                let should_retry = A::IDEMPOTENT && replies.per_proxy.iter().any(is_late);
                if !should_retry || !retries().wait().await {
                    return replies;
                }
            } else if !A::IDEMPOTENT || !retries().wait().await {
                return PeerReplies {
                    per_proxy: Vec::new(),
                    stale: listed.stale,
                };
            }
        }
    }

    /// Calls the proxy whose session ids start with `number`. The result is empty if none is registered.
    pub async fn call_by_number<A: Rpc>(&self, number: u16, rpc: A) -> PeerReplies<A::Reply> {
        let inner = self.0.clone();
        let replies = self.on_runtime(async move { inner.call_by_number(number, rpc).await });
        replies.await.unwrap_or_else(|| self.shutting_down())
    }

    /// Calls one incarnation, without reading the proxy list if it is in the cached one. Returns `None` if it
    /// is not registered.
    pub async fn call<A: Rpc>(&self, incarnation: u64, rpc: A) -> Option<PeerOutcome<A::Reply>> {
        let inner = self.0.clone();
        let outcome = self.on_runtime(async move {
            let proxy = inner.roster.find(incarnation).await?;
            Some(inner.call_one(proxy, rpc).await)
        });
        outcome.await.flatten()
    }

    fn shutting_down<T>(&self) -> PeerReplies<T> {
        PeerReplies {
            per_proxy: Vec::new(),
            stale: Some(format!("proxy {} is shutting down", self.0.me.name)),
        }
    }

    /// Runs `task` on the channel's runtime, and cancels it if the caller is dropped.
    async fn on_runtime<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut set = JoinSet::new();
        set.spawn_on(task, &self.0.runtime);
        set.join_next().await?.ok()
    }
}

impl Inner {
    async fn call_all<A: Rpc>(self: &Arc<Self>, rpc: &A) -> PeerReplies<A::Reply> {
        let listed = self.roster.now().await;
        self.outgoing
            .prune(|i| listed.proxies.iter().any(|p| p.incarnation == i));
        PeerReplies {
            stale: listed.stale,
            ..self.call_with(&listed.proxies, rpc).await
        }
    }

    async fn call_with<A: Rpc>(
        self: &Arc<Self>,
        proxies: &[ProxyView],
        rpc: &A,
    ) -> PeerReplies<A::Reply> {
        let own = self.own_view();
        let is_own = |p: &&ProxyView| p.incarnation == own.incarnation;
        let others = proxies.iter().filter(|p| !is_own(p)).cloned();
        let mut calls = JoinSet::new();
        for (index, proxy) in std::iter::once(own.clone()).chain(others).enumerate() {
            let inner = self.clone();
            let rpc = rpc.clone();
            calls.spawn(async move { (index, inner.call_one(proxy, rpc).await) });
        }
        let mut per_proxy: Vec<(usize, PeerOutcome<A::Reply>)> = Vec::new();
        while let Some(done) = calls.join_next().await {
            per_proxy.extend(done.ok());
        }
        per_proxy.sort_unstable_by_key(|(index, _)| *index);
        PeerReplies {
            per_proxy: per_proxy.into_iter().map(|(_, h)| h).collect(),
            stale: None,
        }
    }

    async fn call_by_number<A: Rpc>(&self, number: u16, rpc: A) -> PeerReplies<A::Reply> {
        let listed = self.roster.now().await;
        let found = listed.proxies.iter().find(|p| p.number == number).cloned();
        let per_proxy = match found {
            Some(proxy) => vec![self.call_one(proxy, rpc).await],
            None => Vec::new(),
        };
        PeerReplies {
            per_proxy,
            stale: listed.stale,
        }
    }

    /// The local proxy as a list entry; the fetched list may not contain it yet.
    fn own_view(&self) -> ProxyView {
        let registered = self.me.registered();
        ProxyView {
            incarnation: registered.incarnation,
            name: self.me.name.clone(),
            address: self.me.address.clone(),
            version: self.me.version.clone(),
            since_ms: 0,
            epoch: None,
            silent_ms: None,
            draining: false,
            peer: None,
            number: registered.number,
            resharding_worker: false,
        }
    }

    async fn call_one<A: Rpc>(&self, proxy: ProxyView, rpc: A) -> PeerOutcome<A::Reply> {
        let result = if proxy.incarnation == self.me.registered().incarnation {
            self.call_local(rpc).await
        } else {
            self.call_remote(&proxy, rpc).await
        };
        PeerOutcome { proxy, result }
    }

    async fn call_local<A: Rpc>(&self, rpc: A) -> Result<A::Reply, PeerError> {
        let handler = self.handler.get().ok_or(CallRefused::Starting)?;
        let limit = self.call_timeout() + rpc.wait();
        let reply = tokio::time::timeout(limit, handler.handle(rpc.into())).await;
        typed_reply::<A>(reply.map_err(|_| self.late(limit))?)
    }

    async fn call_remote<A: Rpc>(&self, proxy: &ProxyView, rpc: A) -> Result<A::Reply, PeerError> {
        // The semaphore is never closed. The timeout starts once a permit is acquired.
        let _permit = self.outgoing_permits.acquire().await;
        let limit = self.call_timeout() + rpc.wait();
        let reply = tokio::time::timeout(limit, self.exchange(proxy, rpc)).await;
        reply.map_err(|_| self.late(limit))?
    }

    /// Sends a call to another proxy and reads the reply. The caller applies the timeout.
    async fn exchange<A: Rpc>(&self, proxy: &ProxyView, rpc: A) -> Result<A::Reply, PeerError> {
        let no_port = || PeerError::NoPort(proxy.version.clone());
        let port = proxy.peer.as_ref().ok_or_else(no_port)?;
        let invalid = |e: serde_json::Error| PeerError::InvalidReply(e.to_string());
        let request = Request {
            from: self.me.registered().incarnation,
            to: proxy.incarnation,
            reply_bytes_max: REPLY_BYTES_MAX,
            call: to_raw_value::<PeerCall>(&rpc.into()).map_err(invalid)?,
        };
        let request = serde_json::to_vec(&request).map_err(invalid)?;
        let outgoing = OutgoingCall {
            to: proxy.incarnation,
            port,
            request: &request,
            idempotent: A::IDEMPOTENT,
        };
        let reply = self.outgoing.run(&outgoing).await?;
        match serde_json::from_slice::<Reply<PeerReply>>(&reply).map_err(invalid)? {
            Reply::Success(reply) => typed_reply::<A>(reply),
            Reply::Refused(why) => Err(why.into()),
        }
    }

    fn late(&self, limit: Duration) -> PeerError {
        PeerError::TimedOut(limit.as_millis() as u64)
    }
}

fn typed_reply<A: Rpc>(reply: PeerReply) -> Result<A::Reply, PeerError> {
    let other = || PeerError::InvalidReply("it belongs to a different call".to_string());
    A::extract_reply(reply).ok_or_else(other)
}

#[cfg(test)]
mod tests;
