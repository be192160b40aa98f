//! Mode `compensating`: a branch that is not home commits first, and is undone if home does not follow.

use crate::session::Session;
use crate::session::branch::Branch;
use catalog::ShardId;
use std::time::{Duration, Instant};
use txn::Gid;
use txn::commit::BranchAnswer;
use txn::undo::driver::Undoing;
use txn::undo::finish::Finished;
use txn::undo::{Others, Undone};

/// Between two attempts to undo, while somebody else has locks there.
const TRY_AGAIN: Duration = Duration::from_millis(50);

/// Branches of a list whose changes can be undone: to prepare them is to commit them.
pub(super) fn kept(branches: &[Branch], list: &[ShardId]) -> Vec<ShardId> {
    let of_list = branches.iter().filter(|b| list.contains(&b.shard));
    let kept = of_list.filter(|b| b.lease.is_kept());
    kept.map(|b| b.shard).collect()
}

/// Those of them that have committed by now, or may have. Nothing more is sent to them.
pub(super) fn committed(
    branches: &mut [Branch],
    mut kept: Vec<ShardId>,
    answers: &[(ShardId, BranchAnswer)],
) -> Vec<ShardId> {
    let has_not = |shard: &ShardId| {
        let mut answers = answers.iter();
        answers.any(|(s, a)| s == shard && matches!(a, BranchAnswer::Refused(_)))
    };
    kept.retain(|shard| !has_not(shard));
    for branch in branches.iter_mut().filter(|b| kept.contains(&b.shard)) {
        if let Ok(conn) = branch.lease.conn() {
            conn.leave_provisional();
        }
    }
    kept
}

/// Undoes what these shards have committed; an error in words if something stays. Home is rolled back.
pub(super) async fn undo(s: &Session, gid: Gid, shards: &[ShardId]) -> Result<(), String> {
    let until = Instant::now() + s.worker.shared.transactions.decision_wait();
    for shard in shards {
        loop {
            let why = match undo_on(s, gid, *shard).await {
                Ok(Undone::Complete { .. } | Undone::Settled) => break,
                Ok(blocked @ (Undone::Blocked { .. } | Undone::Failed(_))) => {
                    return Err(blocked.to_string());
                }
                Ok(Undone::Again(why)) | Err(why) => why,
            };
            if Instant::now() > until {
                return Err(why);
            }
            // Recovery may hold the rows, and is to look again.
            s.worker.shared.recovery.hurry(gid);
            tokio::time::sleep(TRY_AGAIN).await;
        }
    }
    Ok(())
}

async fn undo_on(s: &Session, gid: Gid, shard: ShardId) -> Result<Undone, String> {
    let (catalog, known) = (s.worker.catalog(), s.worker.shared.shards());
    let handle = known.get(catalog.shard_name(shard));
    let handle = handle.ok_or("a shard is not there any more")?;
    let opened = Undoing::open(handle.strongest()).await;
    let mut undoing = opened.map_err(|e| e.to_string())?;
    let undone = undoing.undo(gid.bytes(), Others::Stay).await;
    undone.map_err(|e| e.to_string())
}

/// What was kept of a transaction that stays is not needed any more.
pub(super) fn forget(s: &Session, gid: Gid, branches: &mut [Branch]) {
    for branch in branches.iter_mut().filter(|b| !b.kept.is_empty()) {
        s.worker.shared.recovery.finished.add(Finished {
            gid,
            shard: branch.shard,
            tables: std::mem::take(&mut branch.kept),
        });
    }
}
