//! Ends connections that a cut in the network has left on a shard. Fencing does not see to them: a proxy
//! that reaches the metadata service is not fenced, whichever shard it has lost.

use super::OwnAccounts;
use crate::Cluster;
use shard::account::{HalfOpenSearch, Manager};
use shard::{Login, ShardError};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Between two searches; well below the least `fence_after_ms`, as others take them for signs of life.
const SEARCH_EVERY: Duration = Duration::from_millis(1_500);

/// Runs for as long as the shard has this name, and this process its accounts there. A task of its own: no
/// other shard may hold it up.
pub(super) async fn watch(cluster: Arc<Cluster>, own: Rc<OwnAccounts>, shard: String) {
    let mut kept: Option<(Login, HalfOpenSearch)> = None;
    loop {
        tokio::time::sleep(SEARCH_EVERY).await;
        let handle = cluster.shards.all().get(&shard).cloned();
        let Some((login, manager)) = handle.and_then(|h| Some((h.login, h.manager?))) else {
            return;
        };
        let way = |l: &Login| (l.user.clone(), l.host.clone(), l.port);
        let search = match kept.take().filter(|(was, _)| way(was) == way(&login)) {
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
                kept = search.map(|search| (login, search));
                supervisor::succeeded();
            }
            Err(error) => tracing::debug!(shard, %error, "half-open connections were not searched"),
        }
    }
}

/// Gives the search back, unless it may be on another server than the one that has the address by now.
async fn end_found(
    cluster: &Cluster,
    own: &OwnAccounts,
    manager: &Login,
    mut search: HalfOpenSearch,
) -> Result<Option<HalfOpenSearch>, ShardError> {
    let silence = own.fence_after.get().unwrap_or(Duration::MAX);
    let found = search.next(silence).await?;
    if found.is_empty() {
        return Ok(Some(search));
    }
    let mut m = Manager::connect(manager).await?;
    if !m.belongs_to(&cluster.catalog().cluster).await? {
        return Ok(Some(search));
    }
    let ended = m.end_threads(&found).await?;
    if ended.is_empty() {
        return Ok(None);
    }
    tracing::warn!(
        shard = &*manager.shard,
        threads = ?ended,
        "ended connections whose proxy was cut off from the shard"
    );
    Ok(Some(search))
}
