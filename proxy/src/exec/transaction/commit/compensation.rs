//! Provisional commits of the `compensating` mode: a participant commits first, and is compensated if the
//! coordinator does not commit.

use crate::session::branch::Branch;
use crate::worker::Worker;
use catalog::ShardId;
use futures_util::future::join_all;
use std::time::{Duration, Instant};
use supervisor::Backoff;
use txn::Gid;
use txn::commit::BranchResponse;
use txn::undo::driver::UndoConnection;
use txn::undo::purge_queue::CommittedBranch;
use txn::undo::{ConflictPolicy, UndoOutcome};

/// Delay between compensation attempts while another session holds locks on the rows.
const UNDO_RETRY: Duration = Duration::from_millis(50);

/// Compensates the provisional commits on these shards, after the coordinator has rolled back.
pub(super) async fn undo(
    worker: &Worker,
    gid: Gid,
    shards: &[ShardId],
) -> Vec<(ShardId, BranchResponse)> {
    let deadline = Instant::now() + worker.shared.transactions.decision_wait();
    let undoing = shards.iter().map(|&shard| async move {
        (shard, undo_with_retries(worker, gid, shard, deadline).await)
    });
    join_all(undoing).await
}

async fn undo_with_retries(
    worker: &Worker,
    gid: Gid,
    shard: ShardId,
    deadline: Instant,
) -> BranchResponse {
    let mut retries = Backoff::fixed(UNDO_RETRY).until(deadline);
    loop {
        let why = match undo_on(worker, gid, shard).await {
            Ok(UndoOutcome::Complete { .. } | UndoOutcome::NothingToUndo) => {
                return BranchResponse::Done;
            }
            Ok(blocked @ (UndoOutcome::Blocked { .. } | UndoOutcome::Failed(_))) => {
                return BranchResponse::Refused(blocked.to_string());
            }
            Ok(UndoOutcome::Retry(why)) | Err(why) => why,
        };
        let Some(pause) = retries.next_pause() else {
            return BranchResponse::Lost(why);
        };
        // Recovery may hold locks on the rows; make it poll again.
        worker.shared.recovery.expedite(gid);
        tokio::time::sleep(pause).await;
    }
}

async fn undo_on(worker: &Worker, gid: Gid, shard: ShardId) -> Result<UndoOutcome, String> {
    let catalog = worker.catalog();
    let known = worker.shared.shards();
    let handle = known.get(catalog.shard_name(shard));
    let handle = handle.ok_or("the shard is no longer in the cluster")?;
    let opened = UndoConnection::open(handle.privileged_login()).await;
    let mut undoing = opened.map_err(|e| e.to_string())?;
    let undone = undoing.undo(gid.bytes(), ConflictPolicy::Block).await;
    undone.map_err(|e| e.to_string())
}

/// Queues the undo log of a committed transaction for purging.
pub(super) fn release_undo_log(
    worker: &Worker,
    gid: Gid,
    provisional: &[ShardId],
    branches: &mut [Branch],
) {
    let has_records = |b: &&mut Branch| !b.undo_tables.is_empty() || provisional.contains(&b.shard);
    for branch in branches.iter_mut().filter(has_records) {
        worker.shared.recovery.purge_queue.add(CommittedBranch {
            gid,
            shard: branch.shard,
            tables: std::mem::take(&mut branch.undo_tables),
        });
    }
}

/// Closes the connections whose provisional commit may have changed temporary tables, and thereby the
/// session. No undo reaches those tables, so a retry would apply the changes twice.
pub(super) fn discard_temporary_tables(
    worker: &Worker,
    provisional: &[ShardId],
    branches: &mut [Branch],
) {
    for branch in branches {
        // Only with replicas does this pin tell the tables of stored code from its variables.
        let has_tables =
            branch.pins.temporary_tables || branch.pins.stored_code && worker.may_fail_over();
        if provisional.contains(&branch.shard) && has_tables {
            branch.lease.discard();
        }
    }
}
