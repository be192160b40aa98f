//! Announces a commit that moves rows between shards to every proxy before it starts
//! (docs/decisions/cross-shard-writes.md).

use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::worker::Worker;
use catalog::ShardId;
use errors::TransactionError;
use futures_util::future::join_all;
use peers::call::{KeyUpdate, KeyUpdateEnded, TableBits};
use shard::ShardError;
use txn::key_updates::{LocalKeyUpdate, MARKER_GID};

/// An announced commit. If it is dropped without [`Announcement::end`], proxies query the shards for its
/// outcome.
pub(super) struct Announcement {
    gid: String,
    _own: LocalKeyUpdate,
}

impl Announcement {
    /// Withdraws the announcement. No branch of the transaction may remain on any shard.
    pub(super) fn end(self, worker: &Worker) {
        worker.shared.key_updates.end(&self.gid);
        let peers = worker.shared.peers.clone();
        let gid = self.gid;
        tokio::task::spawn_local(async move {
            peers.call_all(KeyUpdateEnded { gid }).await;
        });
    }
}

/// Writes the marker to the shards. Must run before the proxy list is read, so that a proxy not yet
/// listed finds the markers.
async fn write_markers(worker: &Worker, shards: &[ShardId]) -> Result<(), ShardError> {
    let moves = &worker.shared.key_updates;
    let unmarked = shards.iter().filter(|s| !moves.is_marked(**s));
    let writing = unmarked.map(|&shard| async move {
        let mut conn = worker.own_conn(&worker.catalog(), shard).await?;
        conn.abort_unless_committed(MARKER_GID).await?;
        moves.note_marked(shard);
        Ok::<_, ShardError>(())
    });
    join_all(writing).await.into_iter().collect()
}

/// Announces that rows of these tables are moving. Rolls back the transaction if a proxy may have missed the
/// announcement.
pub(super) async fn announce(
    worker: &Worker,
    branches: &mut Branches,
    tables: TableBits,
) -> Result<Announcement, ExecError> {
    let open = branches.iter().filter(|b| b.open);
    let shards: Vec<_> = open.map(|b| b.shard).collect();
    // A transaction that commits in one phase has no global id yet.
    let new_id = || txn::recovery_service::new_gid(&worker.catalog(), *shards.first()?);
    let Some(gid) = branches.transaction.gid().or_else(new_id) else {
        branches.rollback_all().await;
        return Err(TransactionError::NoTransactionId.into());
    };
    if let Err(error) = write_markers(worker, &shards).await {
        branches.rollback_all().await;
        let cause = error.to_string();
        return Err(TransactionError::RolledBack { cause }.into());
    }
    let key_update = KeyUpdate {
        gid: gid.to_string(),
        tables,
        shards,
    };
    let announced = Announcement {
        gid: key_update.gid.clone(),
        _own: worker.shared.key_updates.commit(key_update.clone()),
    };
    // Boxed, so that the future of an ordinary COMMIT stays small.
    let replies = Box::pin(worker.shared.peers.call_all_with_retries(key_update)).await;
    let unconfirmed = replies.per_proxy.iter().find_map(|reply| {
        let silent = reply.result.as_ref().err();
        let silent = silent.filter(|silent| !silent.has_no_key_updates())?;
        Some(format!("proxy {} {silent}", reply.proxy.name))
    });
    let Some(why) = replies.stale.or(unconfirmed) else {
        return Ok(announced);
    };
    branches.rollback_all().await;
    announced.end(worker);
    Err(TransactionError::KeyUpdateUnacknowledged { why }.into())
}
