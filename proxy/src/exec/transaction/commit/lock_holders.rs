//! Detects that a distributed transaction has lost its locks on a shard. Another transaction may hold them by
//! now, so the changes on the other shards must not commit.

use crate::metrics::count;
use crate::session::ExecError;
use crate::session::branch::Branch;
use crate::session::branches::Branches;
use crate::worker::Worker;
use crate::worker::failover_buffer::Progress;
use errors::TransactionError;
use txn::commit::BranchWork;

/// Returns why a response of the branch's server does not prove its locks, if so: a replaced primary that
/// still runs responds as before.
pub(super) fn doubt(worker: &Worker, branch: &Branch) -> Option<String> {
    let catalog = worker.catalog();
    let is_in_doubt = branch.is_on_former_primary(&catalog)
        || worker.is_buffering(branch.shard, Progress::Admitted);
    is_in_doubt.then(|| {
        let shard = catalog.shard_name(branch.shard);
        format!("its locks on shard {shard} are on a primary that may have been replaced")
    })
}

/// Rolls back a distributed transaction that is already known to have lost locks, before any participant
/// commits provisionally. Sends no request otherwise.
pub(super) async fn check(worker: &Worker, branches: &mut Branches) -> Result<(), ExecError> {
    if branches.iter().filter(|b| b.open).nth(1).is_none() {
        return Ok(());
    }
    let loss = |branch: &mut Branch| {
        if !branch.open || branch.work() == BranchWork::Read {
            return None;
        }
        if branch.conn().is_ok_and(|conn| conn.is_closed()) {
            let shard = worker.catalog().shard_name(branch.shard).to_string();
            return Some(format!(
                "it lost the connection to shard {shard}, and its locks there"
            ));
        }
        doubt(worker, branch)
    };
    let Some(cause) = branches.iter_mut().find_map(loss) else {
        return Ok(());
    };
    count(&worker.shared.metrics.commits_refused);
    branches.rollback_all().await;
    Err(TransactionError::RolledBack { cause }.into())
}
