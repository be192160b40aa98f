//! Partial aggregation: the shards group the rows of a fragment, their groups go to a temporary table, and
//! the rewritten statement runs on it, with any other tables gathered.
//!
//! A fragment is the FROM and WHERE of any SELECT whose tables are co-located. It may also be one large table
//! of a join or semi-join, which is then grouped by its join columns too (eager aggregation, Yan and Larson
//! 1995).

pub(super) mod planner;

use super::gather::Gather;
use super::merge::planner::MergePlanner;
use super::strategy::Strategy;
use crate::analyze::Analysis;
use crate::analyze::block::{BlockId, Body};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::semi_join::SemiJoin;
use crate::plan::{KeyedTable, Planner};
use catalog::TableId;
use planner::PartialPlanner;
use sql::TokenRange;

/// The temporary table for the shards' results; further tables get a numeric suffix.
pub(crate) const TABLE: &str = "__shardwright_partial";

/// The maximum number of fragments in a statement; further SELECTs read gathered rows.
const PARTS_MAX: usize = 32;

/// A plan that finishes a statement on partial aggregates.
#[derive(Debug, Clone)]
pub(crate) struct Partial {
    /// Each fragment with its sharded tables.
    pub(crate) parts: Vec<(PartialSelect, Vec<KeyedTable>)>,
    /// The gather for the statement's other tables.
    pub(crate) rest: Option<Gather>,
    pub(crate) is_nested: bool,
    pub(crate) is_linked: bool,
    pub(crate) strategy: Strategy,
}

/// The first candidates that do not overlap an earlier one.
fn disjoint(candidates: impl Iterator<Item = PartialSelect>) -> Vec<PartialSelect> {
    let mut parts = Vec::new();
    for part in candidates {
        let overlaps =
            |p: &PartialSelect| p.block == part.block || p.source.holds(part.source.tokens());
        if parts.len() < PARTS_MAX && !parts.iter().any(overlaps) {
            parts.push(part);
        }
    }
    parts
}

impl Planner<'_> {
    /// Plans partial aggregation, if its result would match that of a single server. `gather` is the plan
    /// that would be used otherwise. With `large_table`, the plan must group that table before a join.
    pub(super) fn partial(
        self,
        analysis: &Analysis<'_>,
        gather: Option<&Gather>,
        large_table: Option<TableId>,
    ) -> Option<Partial> {
        if self.needs_session() || !MergePlanner::are_blocks_supported(analysis) {
            return None;
        }
        let links = analysis.semi_joins();
        let is_linked = |p: &PartialSelect| {
            let leaves =
                |l: &SemiJoin| p.instances.contains(&l.from.0) != p.instances.contains(&l.to.0);
            links.iter().any(leaves)
        };
        // The join matches of a few rows are fewer than all groups.
        let compares = |i| {
            analysis
                .pushdown_predicates(i)
                .iter()
                .any(|r| r.values.is_some())
        };
        let has_few = (0..analysis.instances.len())
            .any(|i| compares(i) || analysis.limit_pushdown(i).is_some());
        let blocks =
            (0..analysis.blocks.len()).filter_map(|b| PartialPlanner::colocated_block(analysis, b));
        let mut candidates = Vec::from_iter(blocks.filter(|p| !(has_few && is_linked(p))));
        // The largest fragments come first, and exclude those within them.
        candidates.sort_by_key(|p| p.source.tokens().start);
        let large = large_table
            .into_iter()
            .flat_map(|t| analysis.instances_of(t));
        candidates.extend(large.filter_map(|i| PartialPlanner::table(analysis, i)));
        let parts = disjoint(candidates.into_iter().filter(|p| self.can_combine(p)));
        let covered = Vec::from_iter(parts.iter().flat_map(|p| &p.instances).copied());
        let groups_table = parts
            .iter()
            .any(|p| matches!(p.source, Source::Table { .. }));
        if parts.is_empty() || groups_table != large_table.is_some() {
            return None;
        }
        let is_left = |i: usize| analysis.instances[i].table().is_some() && !covered.contains(&i);
        let has_rest = (0..analysis.instances.len()).any(is_left);
        if has_rest && self.names.tables.iter().any(|t| t.is_view()) {
            return None;
        }
        let rest = if has_rest {
            Some(gather?.without(analysis, &covered)?)
        } else {
            None
        };
        let is_top =
            |p: &PartialSelect| matches!(analysis.queries[0].body, Body::Block(b) if b == p.block);
        let with_tables = |p: PartialSelect| {
            let sharded = analysis.local_instances(p.source.tokens()).into_iter();
            let keyed = sharded
                .filter_map(|i| KeyedTable::of(analysis, i))
                .collect();
            (p, keyed)
        };
        Some(Partial {
            is_nested: groups_table || rest.is_some() || !parts.iter().all(is_top),
            is_linked: parts.iter().any(is_linked),
            strategy: if groups_table {
                Strategy::TableAggregation
            } else {
                Strategy::PartialAggregation
            },
            parts: parts.into_iter().map(with_tables).collect(),
            rest,
        })
    }

    pub(super) fn can_combine(self, part: &PartialSelect) -> bool {
        self.ctx.flavor.mariadb || !part.has_average()
    }
}

/// The rows that the shards group.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    /// The FROM and WHERE clauses of a SELECT.
    Block {
        /// Both clauses.
        tokens: TokenRange,
        /// The FROM clause alone.
        from: TokenRange,
    },
    /// One table of a SELECT.
    Table {
        /// The table reference.
        tokens: TokenRange,
        /// The conjuncts of WHERE and ON that filter that table alone.
        conditions: Vec<TokenRange>,
    },
}

/// A fragment whose groups replace its rows in the statement.
#[derive(Debug, Clone)]
pub(crate) struct PartialSelect {
    /// The SELECT that is finished on the groups.
    pub block: BlockId,
    pub source: Source,
    /// All instances within the source.
    pub instances: Vec<TableInstanceId>,
    /// The database and alias of the temporary table.
    pub database: String,
    pub alias: String,
    pub columns: Vec<GroupColumn>,
    /// The references to `columns` in the statement, if the source has several tables.
    pub references: Vec<Reference>,
    /// The aggregates without DISTINCT.
    pub calls: Vec<Aggregate>,
}

/// A column that the shards group by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupColumn {
    /// The qualified and quoted name in the source.
    pub qualified: String,
    /// The name in the temporary table.
    pub name: String,
    /// The column is a string, so equal values may have different bytes.
    pub is_text: bool,
    /// The statement groups by the column, and so may return its values.
    pub is_shown: bool,
    /// A join condition uses the column.
    pub is_joined: bool,
    /// Every join condition on the column finds the same rows with an index as without one.
    pub may_be_indexed: bool,
}

/// A reference to a grouping column outside of aggregates.
#[derive(Debug, Clone)]
pub(crate) struct Reference {
    pub tokens: TokenRange,
    /// The index of the column.
    pub column: usize,
    /// The name to keep, for a select list item whose column has another name in the temporary table.
    pub alias: Option<String>,
}

/// An aggregate function call and its token ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Aggregate {
    pub function: &'static str,
    pub whole: TokenRange,
    pub arguments: TokenRange,
}

impl PartialSelect {
    /// True if the SELECT has an AVG, which MySQL carries with different precision than the equivalent
    /// quotient.
    pub(in crate::plan::select) fn has_average(&self) -> bool {
        self.calls.iter().any(|c| c.function == "AVG")
    }
}

impl Source {
    /// The tokens that hold the source's tables.
    pub(crate) fn tokens(&self) -> TokenRange {
        let (Self::Block { tokens, .. } | Self::Table { tokens, .. }) = self;
        *tokens
    }

    /// True if the shards evaluate these tokens.
    pub(crate) fn holds(&self, inner: TokenRange) -> bool {
        self.tokens().holds(inner)
            || matches!(self, Self::Table { conditions, .. } if conditions.iter().any(|c| c.holds(inner)))
    }
}
