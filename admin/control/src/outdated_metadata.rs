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
use shard::{Login, ShardError, Timeouts};
use std::collections::HashMap;
use std::time::Duration;

/// Interval between records while the metadata changes. The loss of later changes goes unnoticed.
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
    let applied = node.applied_changes();
    let logins = recording_shards(&catalog).filter_map(|shard| {
        let account = configured.iter().find(|entry| entry.name == shard.name);
        let (host, port) = shard.primary().address();
        let primary = account.or(new_shards)?.on_server(&shard.name, host, port);
        primary.privileged_login(timeouts).ok()
    });
    stream::iter(logins)
        .map(async |login| compare(&login, &catalog, applied).await.map(drop))
        .buffered(CONCURRENT_SHARDS_MAX)
        .try_collect()
        .await
}

/// Keeps the shards' records current. Returns only if one of them has seen newer metadata.
pub async fn watch(node: &MetaNode, cluster: &Cluster) -> OutdatedMetadata {
    let mut recorded = HashMap::new();
    loop {
        let catalog = cluster.catalog();
        let applied = node.applied_changes();
        let handles = cluster.shards.all();
        recorded.retain(|name, changes| *changes == applied && handles.contains_key(name));
        let behind: Vec<_> = recording_shards(&catalog)
            .filter(|shard| !recorded.contains_key(&shard.name))
            .filter(|shard| shard.replication.change.is_none())
            .filter_map(|shard| handles.get_key_value(&shard.name))
            .filter(|(_, handle)| !handle.health.is_down())
            .collect();
        let mut results = stream::iter(behind)
            .map(async |(name, handle)| (name, record(&handle.login, &catalog, applied).await))
            .buffer_unordered(CONCURRENT_SHARDS_MAX);
        while let Some((name, result)) = results.next().await {
            match result {
                Ok(true) => drop(recorded.insert(name.clone(), applied)),
                Ok(false) => {}
                Err(outdated) => return outdated,
            }
        }
        tokio::time::sleep(RECORD_INTERVAL).await;
    }
}

/// The MySQL and MariaDB shards, once the cluster has a name.
fn recording_shards(catalog: &Catalog) -> impl Iterator<Item = &Shard> {
    let shards = catalog.shards.values();
    shards.filter(|shard| !catalog.cluster.is_empty() && shard.has(Capability::NativeSql))
}

/// Returns true if the shard has recorded `applied`, and false if it is unavailable.
async fn record(login: &Login, catalog: &Catalog, applied: u64) -> Result<bool, OutdatedMetadata> {
    let Some(mut conn) = compare(login, catalog, applied).await? else {
        return Ok(false);
    };
    let written = conn.record_metadata_changes(&catalog.cluster, applied);
    Ok(if_available(login, written).await.is_some())
}

/// Returns the connection to a shard whose record is at most `applied`, or `None` if it is unavailable.
async fn compare(
    login: &Login,
    catalog: &Catalog,
    applied: u64,
) -> Result<Option<ManagementConn>, OutdatedMetadata> {
    let read = async {
        let mut conn = ManagementConn::connect(login).await?;
        let recorded = conn.metadata_changes(&catalog.cluster).await?;
        Ok((conn, recorded))
    };
    match if_available(login, read).await {
        Some((_, recorded)) if recorded > applied => Err(OutdatedMetadata {
            shard: login.shard.to_string(),
            applied,
            recorded,
        }),
        read => Ok(read.map(|(conn, _)| conn)),
    }
}

async fn if_available<T>(
    login: &Login,
    work: impl Future<Output = Result<T, ShardError>>,
) -> Option<T> {
    let result = tokio::time::timeout(PROBE_TIMEOUT, work).await.ok()?;
    let shard = &*login.shard;
    result
        .inspect_err(|error| tracing::debug!(shard, %error, "cannot use the metadata's record"))
        .ok()
}
