//! Background task that maintains this proxy's shard accounts and drops those of departed proxies.

use super::half_open;
use super::own_accounts::{OwnAccounts, SHARD_TIMEOUT};
use crate::connection::connect;
use crate::definers::Definers;
use crate::{Cluster, ownership};
use catalog::Catalog;
use meta::Service;
use shard::account::ManagementConn;
use shard::{Login, ShardError, ShardHandle};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::{JoinError, JoinHandle};

/// Interval between scans of the shards for missing or orphaned accounts.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between comparisons of the proxy's incarnation with that of its accounts.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts the account maintenance task.
pub fn start(cluster: Arc<Cluster>, service: Rc<Service>, own: Rc<OwnAccounts>) {
    let mut watches = HashMap::new();
    let task = async move || maintain(cluster.clone(), &service, own.clone(), &mut watches).await;
    supervisor::spawn_local("shard_accounts", task);
}

async fn maintain(
    cluster: Arc<Cluster>,
    service: &Service,
    own: Rc<OwnAccounts>,
    watches: &mut HashMap<String, JoinHandle<()>>,
) {
    let mut cleaned = Instant::now();
    let definers = Rc::new(Definers::default());
    loop {
        watch_new_shards(&cluster, &own, watches);
        let now = service.registered();
        // Changes made before the registration did not wait for this proxy, so no worker may use the new
        // accounts with an older catalog.
        let is_current = cluster.proxy.epoch() >= now.epoch;
        if now.incarnation != 0 && now.incarnation != own.incarnation.get() && is_current {
            own.become_incarnation(now.incarnation);
        }
        let (catalog, sets) = (cluster.catalog(), own.book.count());
        let tasks: Vec<_> = managed(&cluster)
            .into_iter()
            .filter(|(_, h)| !h.health.is_down())
            .map(|(name, handle)| {
                let (own, cluster, catalog) = (own.clone(), cluster.clone(), catalog.clone());
                let definers = definers.clone();
                // One task per shard, so that a slow shard does not delay the others.
                tokio::task::spawn_local(async move {
                    ensure_accounts(&own, &cluster, &catalog, &name, handle).await;
                    definers.sync(&cluster, &catalog, &name).await
                })
            })
            .collect();
        let mut all_synced = true;
        for task in tasks {
            all_synced &= match task.await.map_err(JoinError::try_into_panic) {
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                synced => synced.unwrap_or(false),
            };
        }
        own.book.mark_created(sets);
        if all_synced {
            own.book.mark_definers_synced(catalog.epoch);
            supervisor::succeeded();
        }
        if cleaned.elapsed() > CLEANUP_INTERVAL {
            // The metadata service may have been down when this proxy started.
            let _ = ownership::name_cluster(&*cluster.meta).await;
            own.retire(&catalog);
            clean(&cluster, &own).await;
            cleaned = Instant::now();
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, own.book.wait_requested()).await;
    }
}

fn watch_new_shards(
    cluster: &Arc<Cluster>,
    own: &Rc<OwnAccounts>,
    watches: &mut HashMap<String, JoinHandle<()>>,
) {
    watches.retain(|_, watch| !watch.is_finished());
    for (name, _) in managed(cluster) {
        let (cluster, own, shard) = (cluster.clone(), own.clone(), name.clone());
        let watch = move || half_open::watch(cluster.clone(), own.clone(), shard.clone());
        let start = || supervisor::spawn_local("half_open_connections", watch);
        watches.entry(name).or_insert_with(start);
    }
}

/// Returns the shards on which this process creates its own accounts.
fn managed(cluster: &Cluster) -> Vec<(String, ShardHandle)> {
    let shards = cluster.shards.all();
    let managed = shards.iter().filter(|(_, h)| h.manager.is_some());
    managed.map(|(n, h)| (n.clone(), h.clone())).collect()
}

async fn ensure_accounts(
    own: &OwnAccounts,
    cluster: &Cluster,
    catalog: &Catalog,
    name: &str,
    h: ShardHandle,
) {
    let Some(manager) = h.manager.clone() else {
        return;
    };
    if let Err(error) = own.ensure(&manager, catalog, &*cluster.meta).await {
        tracing::debug!(shard = name, error, "cannot create the proxy's accounts");
        return;
    }
    match own.login(&manager) {
        Ok(login) if login.user == h.login.user && login.password == h.login.password => {}
        Ok(login) => {
            tracing::info!(shard = name, account = %login.user, "switched to new accounts on the shard");
            cluster.shards.renew(name, ShardHandle { login, ..h });
        }
        Err(error) => tracing::debug!(
            shard = name,
            error,
            "the proxy's own account is not available yet"
        ),
    }
}

/// Drops the accounts of past incarnations and detects missing accounts of this one.
async fn clean(cluster: &Cluster, own: &OwnAccounts) {
    for (name, handle) in managed(cluster) {
        let Some(manager) = &handle.manager else {
            continue;
        };
        let task = async {
            if clean_one(cluster, own, manager).await? {
                bring_globals(&cluster.catalog(), manager).await
            } else {
                Ok(())
            }
        };
        let task = tokio::time::timeout(SHARD_TIMEOUT, task);
        match task.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(shard = name, %error, "account check failed"),
            Err(_) => tracing::debug!(shard = name, "account check timed out"),
        }
    }
}

/// Reapplies the catalog's SET GLOBAL values, which a restarted or newly added server lacks.
async fn bring_globals(catalog: &Catalog, manager: &Login) -> Result<(), ShardError> {
    if catalog.globals.is_empty() {
        return Ok(());
    }
    connect(manager).await?.sync_globals(&catalog.globals).await
}

/// Cleans up the accounts on one shard. Returns false if the server now belongs to another cluster.
async fn clean_one(
    cluster: &Cluster,
    own: &OwnAccounts,
    manager: &Login,
) -> Result<bool, ShardError> {
    let mut conn = ManagementConn::connect(manager).await?;
    conn.require_writable().await?;
    if !conn.belongs_to(&cluster.catalog().cluster).await? {
        // Accounts that look orphaned there belong to the other cluster.
        return Ok(false);
    }
    // List accounts before reading the state: a proxy registers before it creates accounts, so every live
    // owner is in the state.
    let accounts = conn.list().await?;
    own.forget_missing(&manager.shard, &accounts);
    let mine = own.incarnation.get();
    let unused = own.unused(accounts.iter().filter(|n| n.incarnation == mine));
    conn.drop_accounts(&unused).await?;
    let mut others: Vec<u64> = accounts.iter().map(|n| n.incarnation).collect();
    others.retain(|n| *n != mine);
    others.sort_unstable();
    others.dedup();
    if others.is_empty() {
        return Ok(true);
    }
    let Ok(proxies) = cluster.meta.proxies().await else {
        return Ok(true);
    };
    let fence_after_ms = cluster.catalog().integer_setting("fence_after_ms");
    own.fence_after
        .set(Some(Duration::from_millis(fence_after_ms)));
    // The state includes the whole catalog, so it is read only to confirm a departure.
    others.retain(|n| !proxies.iter().any(|proxy| proxy.incarnation == *n));
    if others.is_empty() {
        return Ok(true);
    }
    let Ok(state) = cluster.meta.state().await else {
        return Ok(true);
    };
    for n in others {
        let is_gone = n <= state.last_incarnation && !state.incarnations.contains_key(&n);
        if is_gone && conn.end(n).await? {
            let shard = &*manager.shard;
            tracing::info!(
                shard,
                incarnation = n,
                "dropped the accounts of a departed proxy"
            );
        }
    }
    Ok(true)
}
