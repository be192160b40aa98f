//! Background task that maintains this proxy's shard accounts and drops those of departed proxies.

use super::cleanup::{CLEANUP_INTERVAL, Cleanup};
use super::half_open;
use super::own_accounts::OwnAccounts;
use crate::definers::Definers;
use crate::{Cluster, server_ownership};
use catalog::Catalog;
use meta::Service;
use shard::ShardHandle;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::{JoinError, JoinHandle};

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
    let mut cleanup = Cleanup::new(&cluster);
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
        let catalog = cluster.catalog();
        let sets = own.book.count();
        let tasks: Vec<_> = managed(&cluster)
            .into_iter()
            .filter(|(_, h)| !h.health.is_down())
            .map(|(name, handle)| {
                let own = own.clone();
                let cluster = cluster.clone();
                let catalog = catalog.clone();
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
            let _ = server_ownership::name_cluster(&*cluster.meta).await;
            own.retire(&catalog);
            cleanup.run(&cluster, &own).await;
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
        let cluster = cluster.clone();
        let own = own.clone();
        let shard = name.clone();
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
    handle: ShardHandle,
) {
    let Some(manager) = handle.manager.clone() else {
        return;
    };
    if let Err(error) = own.ensure(&manager, catalog, &*cluster.meta).await {
        tracing::debug!(shard = name, error, "cannot create the proxy's accounts");
        return;
    }
    match own.login(&manager) {
        Ok(login) if login.user == handle.login.user && login.password == handle.login.password => {
        }
        Ok(login) => {
            tracing::info!(shard = name, account = %login.user, "switched to new accounts on the shard");
            cluster.shards.renew(name, ShardHandle { login, ..handle });
        }
        Err(error) => tracing::debug!(
            shard = name,
            error,
            "the proxy's own account is not available yet"
        ),
    }
}
