//! Lists the current lock waits of all primaries and proxies.

use crate::Cluster;
use crate::connection::connect;
use admin_types::statistics::{LockList, LockWaitView};
use futures_util::future::join_all;
use sampling::ServerLocks;
use shard::Login;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long a list is reused. Frequent reads would delay the detection of cross-shard deadlocks.
const AGE_MAX: Duration = Duration::from_millis(1_500);
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The latest list, shared by all callers.
#[derive(Default)]
pub(crate) struct LockListCache(Mutex<Option<(Instant, LockList)>>);

async fn read(cluster: &Cluster, login: &Login) -> Result<ServerLocks, String> {
    let read = async {
        let mut conn = connect(login).await?;
        let address = login.address();
        ServerLocks::read(
            &mut conn,
            &address,
            &cluster.proxies.0,
            cluster.proxy.literals(),
            usize::MAX,
        )
        .await
    };
    let why = match tokio::time::timeout(READ_TIMEOUT, read).await {
        Ok(Ok(Some(locks))) => return Ok(locks),
        Ok(Ok(None)) => {
            "other tools keep its list of transactions from being refreshed".to_string()
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it did not respond".to_string(),
    };
    Err(format!(
        "the lock waits of {} are missing: {why}",
        login.shard
    ))
}

impl LockListCache {
    pub(crate) async fn get(&self, cluster: &Cluster) -> LockList {
        let mut cached = self.0.lock().await;
        if let Some((_, list)) = cached.as_ref().filter(|(at, _)| at.elapsed() < AGE_MAX) {
            return list.clone();
        }
        let shards = cluster.shards.all();
        let mut list = LockList::default();
        for result in join_all(shards.values().map(|shard| read(cluster, &shard.login))).await {
            match result {
                Ok(locks) => list.waits.extend(
                    locks
                        .waits()
                        .map(|(client, wait)| LockWaitView { client, wait }),
                ),
                Err(error) => list.errors.push(error),
            }
        }
        let literals = cluster.proxy.literals();
        for (client, hold) in sampling::clients(&cluster.proxies.0, literals).await {
            let is_listed = |w: &LockWaitView| w.client.session == client.session;
            if let Some(wait) = hold.filter(|_| !list.waits.iter().any(is_listed)) {
                list.waits.push(LockWaitView { client, wait });
            }
        }
        list.waits
            .sort_by_key(|w| (std::cmp::Reverse(w.client.seconds), w.client.session));
        list.errors.sort();
        *cached = Some((Instant::now(), list.clone()));
        list
    }
}
