//! Keeps the accounts in place for as long as the proxy runs, and ends those of proxies that are gone.

use super::{OwnAccounts, VISIT_TIME, half_open};
use crate::Cluster;
use crate::definers::Definers;
use crate::owner;
use crate::probe::connect;
use catalog::Catalog;
use meta::Service;
use shard::account::Manager;
use shard::{Login, ShardError, ShardHandle};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::{JoinError, JoinHandle};

/// How often the shards are searched for accounts that are missing or left over.
const CLEAN_EVERY: Duration = Duration::from_secs(5);
/// How often the own incarnation is compared with that of the accounts.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Starts the background task.
pub fn start(cluster: Arc<Cluster>, service: Rc<Service>, own: Rc<OwnAccounts>) {
    let mut watches = HashMap::new();
    let task = async move || keep(cluster.clone(), &service, own.clone(), &mut watches).await;
    supervisor::spawn_local("shard_accounts", task);
}

async fn keep(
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
        // What was changed before the registration was not held up for this proxy: no worker may use the
        // new accounts by an older catalog.
        let is_current = cluster.proxy.epoch() >= now.epoch;
        if now.incarnation != 0 && now.incarnation != own.incarnation.get() && is_current {
            own.become_incarnation(now.incarnation);
        }
        let (catalog, sets) = (cluster.catalog(), own.book.count());
        let visits: Vec<_> = managed(&cluster)
            .into_iter()
            .filter(|(_, h)| !h.health.is_down())
            .map(|(name, handle)| {
                let (own, cluster, catalog) = (own.clone(), cluster.clone(), catalog.clone());
                let definers = definers.clone();
                // One shard that is slow does not hold up the others.
                tokio::task::spawn_local(async move {
                    take_care(&own, &cluster, &catalog, &name, handle).await;
                    definers.follow(&cluster, &catalog, &name).await
                })
            })
            .collect();
        let mut all_follow = true;
        for visit in visits {
            all_follow &= match visit.await.map_err(JoinError::try_into_panic) {
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                follows => follows.unwrap_or(false),
            };
        }
        own.book.note_made(sets);
        if all_follow {
            own.book.note_followed(catalog.epoch);
            supervisor::succeeded();
        }
        if cleaned.elapsed() > CLEAN_EVERY {
            // The service may have been down when this proxy started.
            let _ = owner::name_cluster(&*cluster.meta).await;
            own.retire(&catalog);
            clean(&cluster, &own).await;
            cleaned = Instant::now();
        }
        let _ = tokio::time::timeout(LOOK_EVERY, own.book.asked()).await;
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

/// Shards where this process makes its accounts itself.
fn managed(cluster: &Cluster) -> Vec<(String, ShardHandle)> {
    let shards = cluster.shards.all();
    let managed = shards.iter().filter(|(_, h)| h.manager.is_some());
    managed.map(|(n, h)| (n.clone(), h.clone())).collect()
}

async fn take_care(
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
        tracing::debug!(shard = name, error, "accounts are missing");
        return;
    }
    match own.login(&manager) {
        Ok(login) if login.user == h.login.user && login.password == h.login.password => {}
        Ok(login) => {
            tracing::info!(shard = name, account = %login.user, "the shard is used with other accounts");
            cluster.shards.renew(name, ShardHandle { login, ..h });
        }
        Err(error) => tracing::debug!(shard = name, error, "no account of its own yet"),
    }
}

/// Ends accounts of incarnations that are no more, and notices if own ones are missing.
async fn clean(cluster: &Cluster, own: &OwnAccounts) {
    for (name, handle) in managed(cluster) {
        let Some(manager) = &handle.manager else {
            continue;
        };
        let visit = async {
            match clean_one(cluster, own, manager).await? {
                true => bring_globals(&cluster.catalog(), manager).await,
                false => Ok(()),
            }
        };
        let visit = tokio::time::timeout(VISIT_TIME, visit);
        match visit.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(shard = name, %error, "accounts were not checked"),
            Err(_) => tracing::debug!(shard = name, "accounts were not checked in time"),
        }
    }
}

/// A server that has started again has forgotten what SET GLOBAL said, and a new one never heard of it.
async fn bring_globals(catalog: &Catalog, manager: &Login) -> Result<(), ShardError> {
    if catalog.globals.is_empty() {
        return Ok(());
    }
    connect(manager)
        .await?
        .bring_globals(&catalog.globals)
        .await
}

/// False if the server is another cluster's by now.
async fn clean_one(
    cluster: &Cluster,
    own: &OwnAccounts,
    manager: &Login,
) -> Result<bool, ShardError> {
    let mut m = Manager::connect(manager).await?;
    m.require_writable().await?;
    if !m.belongs_to(&cluster.catalog().cluster).await? {
        // What looks forgotten there is the other one's.
        return Ok(false);
    }
    // In this order: who has an account by now was registered before, and so is in the state.
    let accounts = m.list().await?;
    own.forget_missing(&manager.shard, &accounts);
    let mine = own.incarnation.get();
    let unused = own.unused(accounts.iter().filter(|n| n.incarnation == mine));
    m.drop_accounts(&unused).await?;
    let mut others: Vec<u64> = accounts.iter().map(|n| n.incarnation).collect();
    others.retain(|n| *n != mine);
    others.sort_unstable();
    others.dedup();
    if others.is_empty() {
        return Ok(true);
    }
    let Ok(state) = cluster.meta.state().await else {
        return Ok(true);
    };
    let ms = state.setting("fence_after_ms").and_then(|v| v.parse().ok());
    own.fence_after.set(ms.map(Duration::from_millis));
    for n in others {
        let is_gone = n <= state.last_incarnation && !state.incarnations.contains_key(&n);
        if is_gone && m.end(n).await? {
            let shard = &*manager.shard;
            tracing::info!(
                shard,
                incarnation = n,
                "ended the accounts of a proxy that is gone"
            );
        }
    }
    Ok(true)
}
