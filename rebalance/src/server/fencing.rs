//! Fences deregistered proxies. The epoch barrier does not wait for them, and their statements may still be
//! running, so their accounts on the shards are terminated before a cutover or an index build.

use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::ShardId;
use meta_client::MetaService;
use shard::ShardDirectory;
use shard::account::ManagementConn;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;

/// How often, and at what interval, the connections of deregistered proxies are killed until they have ended.
const FENCE_ATTEMPTS: u32 = 10;
const FENCE_RETRY: Duration = Duration::from_millis(200);

/// Returns once no proxy that is deregistered by now can write to `shards`, or has a statement running there.
/// Shards on which all proxies share one account are skipped.
///
/// # Errors
/// A shard or the metadata service is unavailable, or killed connections have not ended within 2 s.
pub async fn fence_deregistered_proxies(
    meta: Arc<dyn MetaService>,
    directory: Arc<ShardDirectory>,
    shards: &[ShardId],
) -> Result<(), ReshardError> {
    let servers = Servers::without_job(meta, directory);
    let mut fence = Fence::open(&servers, shards).await?;
    let mut retries = Backoff::fixed(FENCE_RETRY).attempts(FENCE_ATTEMPTS);
    while let Some(pause) = retries.next_pause() {
        if fence.end_deregistered(&servers).await?.is_none() {
            return Ok(());
        }
        tokio::time::sleep(pause).await;
    }
    fence.fence_deregistered(&servers).await
}

/// A proxy that cannot be fenced.
#[derive(Debug, Clone)]
pub(crate) struct Unfenceable {
    /// The proxy's incarnation; `None` if the problem is in this proxy.
    incarnation: Option<u64>,
    /// Why the proxy cannot be fenced.
    pub why: String,
}

/// Finds a proxy that cannot be fenced because it has no accounts of its own on one of the shards: nothing
/// could stop its statements there after it is deregistered. A proxy that has just registered may briefly
/// lack its accounts. A proxy found `before` still counts after it is gone.
pub(crate) async fn find_unfenceable(
    servers: &Servers,
    affected: &[ShardId],
    before: Option<&Unfenceable>,
) -> Result<Option<Unfenceable>, ReshardError> {
    let state = servers.meta.state().await?;
    if let Some(before) = before
        && let Some(gone) = before.incarnation
        && !state.incarnations.contains_key(&gone)
    {
        return Ok(Some(before.clone()));
    }
    // A sole proxy is the driver itself, and moves no rows while it is stalled.
    if state.incarnations.len() < 2 {
        return Ok(None);
    }
    let lacks = |incarnation, proxy: &str, shard: &str| {
        let why = format!(
            "proxy {proxy} has no account of its own on {shard}, so it cannot be fenced: set manager_user \
             in its configuration"
        );
        Some(Unfenceable { incarnation, why })
    };
    let handles = servers.shards.all();
    // No proxy sends client statements to an external server.
    for shard in affected.iter().filter(|s| !servers.is_external(**s)) {
        let name = &*servers.name(*shard);
        let Some(login) = handles.get(name).and_then(|h| h.manager.as_ref()) else {
            return Ok(lacks(None, "here", name));
        };
        let there = ManagementConn::connect(login).await?.list().await?;
        let has = |i: &u64| there.iter().any(|a| a.incarnation == *i);
        if let Some((i, proxy)) = state.incarnations.iter().find(|(i, _)| !has(i)) {
            return Ok(lacks(Some(*i), &proxy.name, name));
        }
    }
    Ok(None)
}

/// Connections of the management accounts, opened before statements are buffered.
pub(crate) struct Fence {
    managers: Vec<ManagementConn>,
}

impl Fence {
    pub(crate) async fn open(servers: &Servers, shards: &[ShardId]) -> Result<Fence, ReshardError> {
        let mut managers = Vec::new();
        for shard in shards {
            let name = servers.name(*shard);
            let all = servers.shards.all();
            // Without a management account all proxies share one account, which cannot be terminated.
            if let Some(login) = all.get(&name).and_then(|h| h.manager.as_ref()) {
                managers.push(ManagementConn::connect(login).await?);
            }
        }
        Ok(Fence { managers })
    }

    /// Kills all current proxy sessions on the shards; returns false if proxies have no accounts of their
    /// own.
    pub(crate) async fn end_sessions(&mut self) -> Result<bool, ReshardError> {
        for manager in &mut self.managers {
            require_ended(manager.kill_proxy_sessions().await?)?;
        }
        Ok(!self.managers.is_empty())
    }

    /// Terminates the accounts of deregistered proxies.
    pub(crate) async fn fence_deregistered(
        &mut self,
        servers: &Servers,
    ) -> Result<(), ReshardError> {
        let Some(incarnation) = self.end_deregistered(servers).await? else {
            return Ok(());
        };
        let text = format!("connections of incarnation {incarnation} are still open");
        Err(ReshardError::new(text))
    }

    /// Returns a deregistered incarnation whose connections have not ended yet.
    async fn end_deregistered(&mut self, servers: &Servers) -> Result<Option<u64>, ReshardError> {
        let mut seen = Vec::new();
        for (n, manager) in self.managers.iter_mut().enumerate() {
            let mut there: Vec<u64> = manager
                .list()
                .await?
                .iter()
                .map(|a| a.incarnation)
                .collect();
            there.dedup();
            seen.extend(there.into_iter().map(|i| (n, i)));
        }
        // Ask the service last: a proxy that had an account above was registered before that.
        let registered = servers.meta.proxies().await?;
        seen.retain(|(_, owner)| registered.iter().all(|p| p.incarnation != *owner));
        if seen.is_empty() {
            // Statements may be buffered, and the whole state takes much longer to read.
            return Ok(None);
        }
        let state = servers.meta.state().await?;
        for (n, incarnation) in seen {
            let is_gone = incarnation <= state.last_incarnation
                && !state.incarnations.contains_key(&incarnation);
            if is_gone && !self.managers[n].end(incarnation).await? {
                return Ok(Some(incarnation));
            }
        }
        Ok(None)
    }
}

/// Fails unless the killed sessions have ended: one that is still running may commit a write.
pub(crate) fn require_ended(have_ended: bool) -> Result<(), ReshardError> {
    let error = || ReshardError::new("killed sessions are still running on the shard");
    have_ended.then_some(()).ok_or_else(error)
}
