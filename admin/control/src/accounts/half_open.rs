//! Kills half-open connections that a network partition left on a shard. Fencing does not cover them: a proxy
//! that still reaches the metadata service is not fenced, whichever shard it has lost.

use super::own_accounts::OwnAccounts;
use crate::Cluster;
use shard::account::{HalfOpenSearch, ManagementConn};
use shard::{Login, ShardError};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between heartbeats or scans. Must be well below the minimum `fence_after_ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(1_500);

/// Scans a shard for as long as it keeps this name and this process manages accounts on it. Each shard has
/// its own task, so that a slow shard cannot delay the others.
pub(super) async fn watch(cluster: Arc<Cluster>, own: Rc<OwnAccounts>, shard: String) {
    let mut cached: Option<(Login, HalfOpenSearch)> = None;
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        let handle = cluster.shards.all().get(&shard).cloned();
        let Some((login, manager)) = handle.and_then(|h| Some((h.login, h.manager?))) else {
            return;
        };
        let endpoint = |l: &Login| (l.user.clone(), l.host.clone(), l.port);
        let search = match cached
            .take()
            .filter(|(previous, _)| endpoint(previous) == endpoint(&login))
        {
            Some((_, search)) => Ok(Some(search)),
            None => HalfOpenSearch::open(&login).await,
        };
        let searched = match search {
            Ok(Some(search)) => end_found(&cluster, &own, &manager, search).await,
            Ok(None) => continue,
            Err(error) => Err(error),
        };
        match searched {
            Ok(search) => {
                cached = search.map(|search| (login, search));
                supervisor::succeeded();
            }
            Err(error) => tracing::debug!(shard, %error, "cannot scan for half-open connections"),
        }
    }
}

/// Runs one scan and kills the connections found. Returns `search` for reuse, or `None` if it may be
/// connected to a server that no longer has the shard's address.
async fn end_found(
    cluster: &Cluster,
    own: &OwnAccounts,
    manager: &Login,
    mut search: HalfOpenSearch,
) -> Result<Option<HalfOpenSearch>, ShardError> {
    let silence = own.fence_after.get().unwrap_or(Duration::MAX);
    let own_silence = Duration::from_millis(cluster.catalog().integer_setting("fence_after_ms"));
    let found = search.next(silence, own_silence).await?;
    if found.is_empty() {
        return Ok(Some(search));
    }
    let mut conn = ManagementConn::connect(manager).await?;
    if !conn.belongs_to(&cluster.catalog().cluster).await? {
        return Ok(Some(search));
    }
    let killed = conn.kill_threads(&found).await?;
    if killed.is_empty() {
        return Ok(None);
    }
    tracing::warn!(
        shard = &*manager.shard,
        threads = ?killed,
        "killed connections of a proxy that was partitioned from the shard"
    );
    Ok(Some(search))
}
