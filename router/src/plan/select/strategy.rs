//! The strategies for a cross-shard statement, and the choice among them for one execution.

use catalog::TableId;

/// A way to run a cross-shard statement. Each may decline before it has sent or changed a row, and the next
/// one then runs. Those up to the gather combine rows of several shards, and are in order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// The proxy merges sorted rows or groups.
    Merge,
    /// The proxy joins rows that it looks up by key.
    LookupJoin,
    /// Subqueries run first and become constants.
    Subqueries,
    /// Small tables are copied to the shards of a large one.
    Broadcast,
    /// The shards group a large table by its join columns, before the join.
    TableAggregation,
    /// The shards aggregate co-located joins.
    PartialAggregation,
    /// Rows are locked by a read, and then written by primary key.
    WriteByKey,
    /// The result of a query fills the staging table of an INSERT.
    InsertSelect,
    /// Rows are redistributed over the shards by the key that combines them.
    Repartition,
    /// Rows are copied to one shard.
    Gather,
    /// The shard of the rows is found by a unique key.
    Lookup,
    /// The shards run a write unchanged, between two reads of its rows' global keys.
    TrackedWrite,
}

/// A set of strategies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Strategies(u16);

impl Strategies {
    /// Every strategy that precedes the gather.
    pub const ALL_BUT_GATHER: Self = Self((1 << Strategy::Gather as u8) - 1);

    /// Every strategy that precedes the repartition.
    pub const BEFORE_REPARTITION: Self = Self((1 << Strategy::Repartition as u8) - 1);

    /// This set without `strategy`.
    pub fn without(self, strategy: Strategy) -> Self {
        Self(self.0 & !(1 << strategy as u8))
    }

    /// Adds a strategy.
    pub fn insert(&mut self, strategy: Strategy) {
        self.0 |= 1 << strategy as u8;
    }

    /// True if the set has `strategy`.
    pub fn contains(self, strategy: Strategy) -> bool {
        self.0 & 1 << strategy as u8 != 0
    }

    /// The strategies of either set.
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// What an execution has learned that affects the choice of its strategy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PlanChoice {
    /// The strategies that have declined, or that the session or the estimates rule out.
    pub declined: Strategies,
    /// The table whose rows are too many to copy, by the shards' estimates.
    pub large_table: Option<TableId>,
}

impl PlanChoice {
    /// True unless `strategy` has been ruled out.
    pub fn allows(self, strategy: Strategy) -> bool {
        !self.declined.contains(strategy)
    }
}
