//! Scans the shards for missing and orphaned accounts, and for lost SET GLOBAL values.

use super::own_accounts::{OwnAccounts, SHARD_TIMEOUT};
use crate::Cluster;
use crate::connection::CONCURRENT_SHARDS_MAX;
use catalog::State;
use futures_util::{StreamExt, stream};
use meta_client::ProxyView;
use peers::SharedPoll;
use peers::call::PollTask;
use shard::account::{AccountName, ManagementConn};
use shard::{HealthStatus, Login, ShardError};
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::OnceCell;

/// Interval between scans.
pub(super) const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// A change makes all proxies scan for this many rounds, so that none misses it between two of its own.
const ROUNDS_AFTER_CHANGE: u32 = 2;

/// The state that one scan leaves to the next.
pub(super) struct Cleanup {
    poll: SharedPoll,
    shards: HashMap<String, ShardScan>,
    unchanged_rounds: u32,
}

impl Cleanup {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            poll: cluster
                .proxies
                .0
                .shared_poll(PollTask::Accounts, CLEANUP_INTERVAL),
            shards: HashMap::new(),
            unchanged_rounds: 0,
        }
    }

    /// Drops the accounts of past incarnations and detects missing accounts of this one.
    pub(super) async fn run(&mut self, cluster: &Cluster, own: &OwnAccounts) {
        let epoch = cluster.catalog().epoch;
        if self.poll.can_skip(epoch).await {
            note_other_proxies(cluster, own);
            for scan in self.shards.values_mut() {
                scan.conn = None;
            }
            return;
        }
        let handles = cluster.shards.all();
        let mut previous = std::mem::take(&mut self.shards);
        self.unchanged_rounds = self.unchanged_rounds.saturating_add(1);
        let registrations = &Registrations::default();
        let mut scans = Vec::new();
        for (name, handle) in handles.iter() {
            let Some(manager) = &handle.manager else {
                // Another proxy may have a management account for this shard.
                self.unchanged_rounds = 0;
                continue;
            };
            let mut scan = previous.remove(name).unwrap_or_default();
            if handle.health.status() != HealthStatus::Up {
                scan.conn = None;
            }
            scans.push(async move {
                let scanning = scan.run(cluster, own, manager, registrations);
                let result = tokio::time::timeout(SHARD_TIMEOUT, scanning).await;
                (name, scan, result)
            });
        }
        let mut scans = stream::iter(scans).buffer_unordered(CONCURRENT_SHARDS_MAX);
        while let Some((name, scan, result)) = scans.next().await {
            self.shards.insert(name.clone(), scan);
            match result {
                Ok(Ok(true)) => continue,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => tracing::debug!(shard = %name, %error, "account check failed"),
                Err(_) => tracing::debug!(shard = %name, "account check timed out"),
            }
            self.unchanged_rounds = 0;
        }
        self.poll
            .record(epoch, self.unchanged_rounds >= ROUNDS_AFTER_CHANGE);
    }
}

/// What one round reads from the metadata service, once for all shards.
#[derive(Default)]
struct Registrations {
    proxies: OnceCell<Vec<ProxyView>>,
    state: OnceCell<State>,
}

/// The last scan of one shard.
#[derive(Default)]
struct ShardScan {
    conn: Option<ManagementConn>,
    /// The address that `conn` is connected to.
    address: String,
    accounts: Vec<AccountName>,
}

impl ShardScan {
    /// Returns true if the shard has the same accounts as before, and all belong to registered proxies.
    async fn run(
        &mut self,
        cluster: &Cluster,
        own: &OwnAccounts,
        manager: &Login,
        registrations: &Registrations,
    ) -> Result<bool, ShardError> {
        let mut conn = match self.conn.take() {
            Some(conn) if !conn.is_stale() && self.address == manager.address() => conn,
            _ => ManagementConn::connect(manager).await?,
        };
        conn.require_writable().await?;
        if !conn.belongs_to(&cluster.catalog().cluster).await? {
            // Accounts that look orphaned there belong to the other cluster.
            return Ok(false);
        }
        let accounts = conn.list().await?;
        own.forget_missing(&manager.shard, &accounts);
        let mine = own.incarnation.get();
        let unused = own.unused(accounts.iter().filter(|n| n.incarnation == mine));
        conn.drop_accounts(&unused).await?;
        let mut others: Vec<u64> = accounts.iter().map(|n| n.incarnation).collect();
        others.retain(|n| *n != mine);
        others.sort_unstable();
        others.dedup();
        let all_registered = drop_departed(
            cluster,
            own,
            &mut conn,
            &manager.shard,
            others,
            registrations,
        )
        .await?;
        // A restarted or newly added server lacks these values.
        conn.sync_globals(&cluster.catalog().globals).await?;
        let is_unchanged = all_registered && unused.is_empty() && accounts == self.accounts;
        self.accounts = accounts;
        self.address = manager.address();
        // A connection that has dropped accounts may hold named locks.
        self.conn = is_unchanged.then_some(conn);
        Ok(is_unchanged)
    }
}

fn note_other_proxies(cluster: &Cluster, own: &OwnAccounts) {
    let fence_after_ms = cluster.catalog().integer_setting("fence_after_ms");
    own.fence_after
        .set(Some(Duration::from_millis(fence_after_ms)));
}

/// Drops the accounts of those incarnations that have left. Returns true if all are known to be registered.
async fn drop_departed(
    cluster: &Cluster,
    own: &OwnAccounts,
    conn: &mut ManagementConn,
    shard: &str,
    mut others: Vec<u64>,
    registrations: &Registrations,
) -> Result<bool, ShardError> {
    if others.is_empty() {
        return Ok(true);
    }
    let proxies = registrations
        .proxies
        .get_or_try_init(|| cluster.meta.proxies());
    let Ok(proxies) = proxies.await else {
        return Ok(false);
    };
    note_other_proxies(cluster, own);
    // The state includes the whole catalog, so it is read only to confirm a departure.
    others.retain(|n| !proxies.iter().any(|proxy| proxy.incarnation == *n));
    if others.is_empty() {
        return Ok(true);
    }
    let Ok(state) = registrations
        .state
        .get_or_try_init(|| cluster.meta.state())
        .await
    else {
        return Ok(false);
    };
    for n in others {
        // A proxy that has registered since the state was read has a higher incarnation.
        let is_gone = n <= state.last_incarnation && !state.incarnations.contains_key(&n);
        if is_gone && conn.end(n).await? {
            tracing::info!(
                shard,
                incarnation = n,
                "dropped the accounts of a departed proxy"
            );
        }
    }
    Ok(false)
}
