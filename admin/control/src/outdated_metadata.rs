//! Detects an older copy of an embedded metadata service's directory, such as a disk snapshot. With it, the
//! proxy would route by outdated rules, generate ids again, and restore revoked privileges.
//!
//! The proxy records on the shards how many changes the metadata has applied. A higher number on a shard
//! proves that the metadata has lost changes. Separate nodes are compared with the proxies' caches instead.

use crate::connection::{CONCURRENT_SHARDS_MAX, PROBE_TIMEOUT};
use crate::{Cluster, ShardConfig};
use catalog::{Capability, Catalog, Shard};
use futures_util::{StreamExt, TryStreamExt, stream};
use meta::MetaNode;
use meta_client::MetaService;
use shard::account::ManagementConn;
use shard::{Login, ShardError, ShardHandle, Timeouts};
use std::collections::HashMap;
use std::time::Duration;

/// Interval between records on all shards while the metadata changes.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// A shard has seen newer metadata than this proxy has.
#[derive(Debug, thiserror::Error)]
#[error(
    "meta.dir is an older copy of this cluster's metadata: it has {applied} changes, but shard {shard} has \
     seen {recorded}. Put back the current directory, or recover it with `shardctl restore --metadata-only`; \
     see docs/guides/restore.md"
)]
pub struct OutdatedMetadata {
    shard: String,
    applied: u64,
    recorded: u64,
}

/// Fails if a shard has seen newer metadata. Unreachable shards are left to [`watch`]. Call it before the
/// proxy registers: that is a change too, so repeated starts would catch up with the shards' number.
pub async fn check(
    node: &MetaNode,
    configured: &[ShardConfig],
    new_shards: Option<&ShardConfig>,
    timeouts: Timeouts,
) -> Result<(), OutdatedMetadata> {
    let catalog = node.watch().borrow().clone();
    let logins = recording_shards(&catalog).filter_map(|shard| {
        let account = configured.iter().find(|entry| entry.name == shard.name);
        let (host, port) = shard.primary().address();
        let primary = account.or(new_shards)?.on_server(&shard.name, host, port);
        primary.privileged_login(timeouts).ok()
    });
    stream::iter(logins)
        .map(async |login| compare(node, &login, &catalog).await.map(drop))
        .buffered(CONCURRENT_SHARDS_MAX)
        .try_collect()
        .await
}

/// Like [`check`], for a shard that was unreachable then. It fails before the proxy has its accounts there.
pub(crate) async fn check_shard(
    conn: &mut ManagementConn,
    shard: &str,
    meta: &dyn MetaService,
) -> Result<(), String> {
    let cluster = meta.watch().borrow().cluster.clone();
    let recorded = conn.metadata_changes(&cluster).await;
    let recorded = recorded.map_err(|error| error.to_string())?;
    if recorded == 0 {
        return Ok(());
    }
    let state = meta.state().await.map_err(|error| error.to_string())?;
    check_record(shard, state.changes, recorded).map_err(|error| error.to_string())
}

fn check_record(shard: &str, applied: u64, recorded: u64) -> Result<(), OutdatedMetadata> {
    if recorded <= applied {
        return Ok(());
    }
    Err(OutdatedMetadata {
        shard: shard.to_string(),
        applied,
        recorded,
    })
}

/// Keeps the shards' records current. Returns only if one of them has seen newer metadata.
pub async fn watch(node: &MetaNode, cluster: &Cluster) -> OutdatedMetadata {
    let witness = async {
        witness_changes(node, cluster).await;
        std::future::pending().await
    };
    tokio::select! {
        outdated = record_on_all_shards(node, cluster) => outdated,
        never = witness => never,
    }
}

/// Records each change on one shard before it is acknowledged.
async fn witness_changes(node: &MetaNode, cluster: &Cluster) {
    let mut requests = node.become_witness();
    let mut kept = None;
    loop {
        let mut waiting = Vec::new();
        let limit = requests.max_capacity();
        let arriving = requests.recv_many(&mut waiting, limit);
        match tokio::time::timeout(RECORD_INTERVAL, arriving).await {
            Ok(0) => return,
            Ok(_) => kept = record_on_one_shard(kept, cluster, node.applied_changes()).await,
            Err(_) => kept = None,
        }
    }
}

/// Tries the connection of the previous record, and then each shard. Returns the connection that worked.
async fn record_on_one_shard(
    kept: Option<ManagementConn>,
    cluster: &Cluster,
    applied: u64,
) -> Option<ManagementConn> {
    let catalog = cluster.catalog();
    let write = async |mut conn: ManagementConn| {
        let written = conn.record_metadata_changes(&catalog.cluster, applied);
        written.await.map(|()| conn)
    };
    if let Some(conn) = kept
        && let Some(conn) = if_available(write(conn)).await
    {
        return Some(conn);
    }
    for handle in writable_shards(cluster, &catalog) {
        let written = async { write(ManagementConn::connect(&handle.login).await?).await };
        if let Some(conn) = if_available(written).await {
            return Some(conn);
        }
    }
    None
}

/// Spreads the record, so that any one shard can prove a copy outdated.
async fn record_on_all_shards(node: &MetaNode, cluster: &Cluster) -> OutdatedMetadata {
    let mut recorded = HashMap::new();
    loop {
        let catalog = cluster.catalog();
        let applied = node.applied_changes();
        recorded.retain(|_, changes| *changes == applied);
        let mut behind = writable_shards(cluster, &catalog);
        behind.retain(|handle| !recorded.contains_key(&handle.login.shard));
        let mut results = stream::iter(&behind)
            .map(async |handle| (handle, record(node, handle, &catalog, applied).await))
            .buffer_unordered(CONCURRENT_SHARDS_MAX);
        while let Some((handle, result)) = results.next().await {
            match result {
                Ok(true) => drop(recorded.insert(handle.login.shard.clone(), applied)),
                Ok(false) => {}
                Err(outdated) => return outdated,
            }
        }
        tokio::time::sleep(RECORD_INTERVAL).await;
    }
}

/// The recording shards whose primary is neither down nor being replaced.
fn writable_shards(cluster: &Cluster, catalog: &Catalog) -> Vec<ShardHandle> {
    let handles = cluster.shards.all();
    recording_shards(catalog)
        .filter(|shard| shard.replication.change.is_none())
        .filter_map(|shard| handles.get(&shard.name))
        .filter(|handle| !handle.health.is_down())
        .cloned()
        .collect()
}

/// The MySQL and MariaDB shards, once the cluster has a name.
fn recording_shards(catalog: &Catalog) -> impl Iterator<Item = &Shard> {
    let shards = catalog.shards.values();
    shards.filter(|shard| !catalog.cluster.is_empty() && shard.has(Capability::NativeSql))
}

/// Returns true if the shard has recorded `applied`, and false if it is unavailable.
async fn record(
    node: &MetaNode,
    handle: &ShardHandle,
    catalog: &Catalog,
    applied: u64,
) -> Result<bool, OutdatedMetadata> {
    let Some(mut conn) = compare(node, &handle.login, catalog).await? else {
        // `check_shard` may be why the proxy has no account there.
        compare(node, handle.privileged_login(), catalog).await?;
        return Ok(false);
    };
    let written = conn.record_metadata_changes(&catalog.cluster, applied);
    Ok(if_available(written).await.is_some())
}

/// Returns the connection to a shard that has seen no newer metadata, or `None` if it is unavailable.
async fn compare(
    node: &MetaNode,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<ManagementConn>, OutdatedMetadata> {
    let read = async {
        let mut conn = ManagementConn::connect(login).await?;
        let recorded = conn.metadata_changes(&catalog.cluster).await?;
        Ok((conn, recorded))
    };
    let Some((conn, recorded)) = if_available(read).await else {
        return Ok(None);
    };
    // Counted only now: the witness may have recorded further changes in the meantime.
    check_record(&login.shard, node.applied_changes(), recorded)?;
    Ok(Some(conn))
}

async fn if_available<T>(work: impl Future<Output = Result<T, ShardError>>) -> Option<T> {
    let result = tokio::time::timeout(PROBE_TIMEOUT, work).await.ok()?;
    result
        .inspect_err(|error| tracing::debug!(%error, "cannot use the metadata's record on a shard"))
        .ok()
}
