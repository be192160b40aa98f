//! Operators: the result of binding.

use crate::bind::broadcast::BroadcastRoute;
use crate::bind::gather::GatherRoute;
use crate::bind::insert_select::InsertSelectRoute;
use crate::bind::lookup::LookupRoute;
use crate::bind::lookup_join::LookupJoinRoute;
use crate::bind::merge::MergeRoute;
use crate::bind::node::{Node, Properties};
use crate::bind::partial_aggregation::PartialRoute;
use crate::bind::reference_locks::KeyLockRoute;
use crate::bind::repartition::RepartitionRoute;
use crate::bind::scatter::{AnyShard, ScatterEffect, ScatterRoute};
use crate::bind::staged_write::StageRoute;
use crate::bind::subquery::SubqueriesRoute;
use crate::bind::write_by_key::WriteByKeyRoute;
use crate::plan::Shards;
use catalog::ShardId;

/// The executable form of a plan, bound to the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operator {
    /// Runs on one shard.
    One(ShardId),
    /// Runs on any one shard.
    Any,
    /// Runs unchanged on several shards.
    Scatter(ScatterRoute),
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
    /// Rows are redistributed by the key that combines them, and all shards then run the statement.
    Repartition(Box<RepartitionRoute>),
    /// The rows are looked up by id, and their shard runs the statement.
    Lookup(Box<LookupRoute>),
    /// The rows of an input are inserted.
    InsertSelect(Box<InsertSelectRoute>),
    /// Rows are copied into temporary tables on one shard, where the statement runs.
    Gather(Box<GatherRoute>),
    /// An input finds and locks the rows of an UPDATE or DELETE, and their shards write them by primary key.
    WriteByKey(Box<WriteByKeyRoute>),
    /// A staged write: the statement runs on temporary tables, and its changes are then applied to the
    /// shards.
    Stage(Box<StageRoute>),
}

impl Operator {
    /// The operator as the root of its tree.
    pub fn node(&self) -> &dyn Node {
        match self {
            Self::One(shard) => shard,
            Self::Any => &AnyShard,
            Self::Scatter(route) => route,
            Self::LockByKeys(route) => &**route,
            Self::Merge(route) => &**route,
            Self::Partial(route) => &**route,
            Self::Subqueries(route) => &**route,
            Self::LookupJoin(route) => &**route,
            Self::Broadcast(route) => &**route,
            Self::Repartition(route) => &**route,
            Self::Lookup(route) => &**route,
            Self::InsertSelect(route) => &**route,
            Self::Gather(route) => &**route,
            Self::WriteByKey(route) => &**route,
            Self::Stage(route) => &**route,
        }
    }

    /// The properties of the root.
    pub fn properties(&self) -> Properties<'_> {
        self.node().properties()
    }

    /// The shard that has all the statement's rows. Their global index entries may be elsewhere.
    pub fn only_shard(&self) -> Option<ShardId> {
        match self {
            Self::One(shard) => Some(*shard),
            Self::Scatter(ScatterRoute {
                shards,
                effect: ScatterEffect::TrackedWrite,
            }) if shards.len() == 1 => Some(shards[0]),
            _ => None,
        }
    }

    pub(super) fn scatter(shards: Shards, effect: ScatterEffect) -> Self {
        Self::Scatter(ScatterRoute { shards, effect })
    }

    /// This operator for a statement that may change global keys.
    pub(super) fn tracked(self) -> Self {
        let shards = match self {
            Self::One(shard) => [shard][..].into(),
            Self::Scatter(route) if route.effect == ScatterEffect::Write => route.shards,
            other => return other,
        };
        Self::scatter(shards, ScatterEffect::TrackedWrite)
    }
}
