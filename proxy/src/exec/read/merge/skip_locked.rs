//! Releases unneeded locks of a LIMIT with SKIP LOCKED whose rows cannot be locked one by one in order. Each
//! shard locks its first rows, and other queue consumers would skip those that this session does not return.
//!
//! A shard that contributed no row rolls back to a savepoint. That frees its locks if the transaction had not
//! used a table there before; otherwise InnoDB keeps them. Without SKIP LOCKED the locks must stay, because
//! they block new rows that would sort first.

use crate::session::ExecError;
use crate::session::branches::Branches;
use catalog::ShardId;
use router::StatementFlags;
use router::bind::merge::MergeRoute;

const SAVEPOINT: &str = "__shardwright_skip_locked";

/// Sets the savepoints for a LIMIT with SKIP LOCKED whose locks outlive it. Returns true if it set them.
pub(super) fn prepare(
    branches: &mut Branches,
    route: &MergeRoute,
    flags: StatementFlags,
) -> Result<bool, ExecError> {
    let takes_some = flags.skips_locked && route.limit.rows.is_some() && route.groups.is_none();
    let is_open = |shard: &ShardId| branches.iter().any(|b| b.shard == *shard && b.open);
    if !takes_some || !flags.changes_nothing || !route.shards.iter().all(is_open) {
        return Ok(false);
    }
    for shard in &route.shards {
        branches
            .held(*shard)?
            .conn()?
            .plan_transaction_savepoint(SAVEPOINT);
    }
    Ok(true)
}

/// Releases the row locks on the shards whose count of result rows is zero.
pub(super) async fn release(
    branches: &mut Branches,
    route: &MergeRoute,
    counts: &[u64],
) -> Result<(), ExecError> {
    for (shard, _) in route.shards.iter().zip(counts).filter(|(_, n)| **n == 0) {
        let conn = branches.held(*shard)?.conn()?;
        if let Err(e) = conn.rollback_to(SAVEPOINT).await {
            return Err(branches.abort(e).await);
        }
    }
    Ok(())
}
