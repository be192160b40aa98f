//! Provisional commits of the `compensating` mode: a participant commits first, and is compensated if the
//! coordinator does not commit.

use crate::session::Session;
use crate::session::branch::Branch;
use catalog::ShardId;
use std::time::{Duration, Instant};
use txn::Gid;
use txn::commit::BranchResponse;
use txn::undo::driver::UndoConnection;
use txn::undo::purge_queue::CommittedBranch;
use txn::undo::{ConflictPolicy, UndoOutcome};

/// Delay between compensation attempts while another session holds locks on the rows.
const UNDO_RETRY: Duration = Duration::from_millis(50);

/// Returns the listed branches that have an undo log. Preparing such a branch commits it provisionally.
pub(super) fn compensable(branches: &[Branch], list: &[ShardId]) -> Vec<ShardId> {
    let listed = branches.iter().filter(|b| list.contains(&b.shard));
    let undo_logged = listed.filter(|b| b.lease.is_undo_logged());
    undo_logged.map(|b| b.shard).collect()
}

/// Narrows the compensable branches to those that have, or may have, committed. They get no further requests.
pub(super) fn retain_committed(
    branches: &mut [Branch],
    mut shards: Vec<ShardId>,
    responses: &[(ShardId, BranchResponse)],
) -> Vec<ShardId> {
    let was_refused = |shard: &ShardId| {
        let mut responses = responses.iter();
        responses.any(|(s, a)| s == shard && matches!(a, BranchResponse::Refused(_)))
    };
    shards.retain(|shard| !was_refused(shard));
    for branch in branches.iter_mut().filter(|b| shards.contains(&b.shard)) {
        if let Ok(conn) = branch.lease.conn() {
            conn.leave_provisional();
        }
    }
    shards
}

/// Compensates the provisional commits on these shards, after the coordinator has rolled back. Returns a
/// description of the problem if any change remains.
pub(super) async fn undo(s: &Session, gid: Gid, shards: &[ShardId]) -> Result<(), String> {
    let until = Instant::now() + s.worker.shared.transactions.decision_wait();
    for shard in shards {
        loop {
            let why = match undo_on(s, gid, *shard).await {
                Ok(UndoOutcome::Complete { .. } | UndoOutcome::NothingToUndo) => break,
                Ok(blocked @ (UndoOutcome::Blocked { .. } | UndoOutcome::Failed(_))) => {
                    return Err(blocked.to_string());
                }
                Ok(UndoOutcome::Retry(why)) | Err(why) => why,
            };
            if Instant::now() > until {
                return Err(why);
            }
            // Recovery may hold locks on the rows; make it poll again.
            s.worker.shared.recovery.expedite(gid);
            tokio::time::sleep(UNDO_RETRY).await;
        }
    }
    Ok(())
}

async fn undo_on(s: &Session, gid: Gid, shard: ShardId) -> Result<UndoOutcome, String> {
    let (catalog, known) = (s.worker.catalog(), s.worker.shared.shards());
    let handle = known.get(catalog.shard_name(shard));
    let handle = handle.ok_or("the shard is no longer in the cluster")?;
    let opened = UndoConnection::open(handle.privileged_login()).await;
    let mut undoing = opened.map_err(|e| e.to_string())?;
    let undone = undoing.undo(gid.bytes(), ConflictPolicy::Block).await;
    undone.map_err(|e| e.to_string())
}

/// Queues the undo log of a committed transaction for purging.
pub(super) fn release_undo_log(s: &Session, gid: Gid, branches: &mut [Branch]) {
    for branch in branches.iter_mut().filter(|b| !b.undo_tables.is_empty()) {
        s.worker.shared.recovery.purge_queue.add(CommittedBranch {
            gid,
            shard: branch.shard,
            tables: std::mem::take(&mut branch.undo_tables),
        });
    }
}
