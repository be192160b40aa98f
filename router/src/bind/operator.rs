//! Operators: the result of binding.

use crate::bind::broadcast::BroadcastRoute;
use crate::bind::gather::GatherRoute;
use crate::bind::lookup::LookupRoute;
use crate::bind::lookup_join::LookupJoinRoute;
use crate::bind::merge::MergeRoute;
use crate::bind::partial_aggregation::PartialRoute;
use crate::bind::reference_locks::KeyLockRoute;
use crate::bind::staged_write::StageRoute;
use crate::bind::subquery::SubqueriesRoute;
use crate::plan::Shards;
use crate::plan::select::strategy::Strategy;
use catalog::ShardId;

/// The executable form of a plan, bound to the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operator {
    /// Runs on one shard.
    One(ShardId),
    /// Runs on any one shard.
    Any,
    /// Runs on several shards; their rows are concatenated.
    Scatter(Shards),
    /// Each shard modifies its own rows; the statement is atomic.
    Write(Shards),
    /// Like `Write`, between two reads of the rows' global keys. If that cannot tell how they changed, the
    /// statement is staged.
    Track(Shards),
    /// Every shard runs the same write; affected rows are counted once.
    Replicate(Shards),
    /// Every shard locks the same rows, and the first shard returns the result.
    LockAllShards(Shards),
    /// Runs on some shards; all shards then lock, by primary key, the reference table rows that were used.
    LockByKeys(Box<KeyLockRoute>),
    /// Several shards sort and group their rows, and the proxy merges the streams.
    Merge(Box<MergeRoute>),
    /// Several shards send partial aggregates to one shard, which finishes the statement.
    Partial(Box<PartialRoute>),
    /// Subqueries run first, and the statement is replanned with their results as constants.
    Subqueries(Box<SubqueriesRoute>),
    /// The proxy joins the rows of several inputs, which it looks up by key.
    LookupJoin(Box<LookupJoinRoute>),
    /// Small tables are copied to the shards of a large one, which then run the statement.
    Broadcast(Box<BroadcastRoute>),
    /// The rows are looked up by id, and their shard runs the statement. If they are not all on one shard, or
    /// may move to another, the fallback operator runs.
    Lookup(Box<(LookupRoute, Operator)>),
    /// Rows are copied into temporary tables on one shard, where the statement runs.
    Gather(Box<GatherRoute>),
    /// A staged write: the statement runs on temporary tables, and its changes are then applied to the
    /// shards.
    Stage(Box<StageRoute>),
}

impl Operator {
    /// This operator for a statement that may change global keys.
    pub(super) fn tracked(self) -> Self {
        match self {
            Self::One(shard) => Self::Track([shard][..].into()),
            Self::Write(shards) => Self::Track(shards),
            Self::Lookup(both) => Self::Lookup(Box::new((both.0, both.1.tracked()))),
            other => other,
        }
    }

    /// The strategy of a read operator that may decline.
    pub fn strategy(&self) -> Option<Strategy> {
        Some(match self {
            Self::Merge(_) => Strategy::Merge,
            Self::LookupJoin(_) => Strategy::LookupJoin,
            Self::Subqueries(_) => Strategy::Subqueries,
            Self::Broadcast(_) => Strategy::Broadcast,
            Self::Partial(route) => route.strategy,
            Self::Gather(_) => Strategy::Gather,
            _ => return None,
        })
    }

    /// The shard on which the operator fills temporary tables first, if it has any.
    pub fn gather_shard(&self) -> Option<ShardId> {
        match self {
            Self::Gather(route) => Some(route.gather_shard),
            Self::Partial(route) => Some(route.gather_shard),
            Self::Broadcast(route) => Some(route.gather.gather_shard),
            Self::Stage(route) => Some(route.gather.gather_shard),
            _ => None,
        }
    }

    /// The operator that runs if the lookup by id is skipped.
    pub fn unresolved(self) -> Self {
        match self {
            Self::Lookup(both) => both.1.unresolved(),
            other => other,
        }
    }
}
