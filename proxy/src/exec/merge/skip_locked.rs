//! LIMIT with SKIP LOCKED whose rows cannot be tried in their order (`claims.rs`): each shard locks its first
//! rows, and other workers would skip those that this one does not get.
//!
//! A shard that gave no row goes back to a savepoint. That frees its locks if the transaction had used no
//! table there before; InnoDB keeps them otherwise. Without SKIP LOCKED they must stay: they keep out new
//! rows that would come first.

use crate::session::{Session, Stop};
use catalog::ShardId;
use router::Traits;
use router::plan::merge::MergeRoute;

const SAVEPOINT: &str = "__shardwright_skip_locked";

/// Sets the savepoints, if it is such a statement and its locks outlive it.
pub(super) fn prepare(s: &mut Session, route: &MergeRoute, traits: Traits) -> Result<bool, Stop> {
    let takes_some = traits.skips_locked && route.limit.is_some() && route.groups.is_none();
    let is_open = |shard: &ShardId| s.branches.iter().any(|b| b.shard == *shard && b.open);
    if !takes_some || !traits.changes_nothing || !route.shards.iter().all(is_open) {
        return Ok(false);
    }
    for shard in &route.shards {
        s.branches
            .held(*shard)?
            .conn()?
            .plan_transaction_savepoint(SAVEPOINT);
    }
    Ok(true)
}

/// Lets go of the rows on these shards.
pub(super) async fn release(s: &mut Session, shards: &[ShardId]) -> Result<(), Stop> {
    for shard in shards {
        if let Err(e) = s
            .branches
            .held(*shard)?
            .conn()?
            .rollback_to(SAVEPOINT)
            .await
        {
            return Err(s.branches.abort(e).await);
        }
    }
    Ok(())
}
