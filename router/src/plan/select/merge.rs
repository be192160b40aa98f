//! Plans streaming merges: each shard sorts, groups and limits its own rows, and the proxy merges the streams
//! row by row.

mod derived_values;
mod distinct;
pub(crate) mod fold;
mod group;
mod having;
mod local_groups;
pub(crate) mod locking_read;
pub(super) mod planner;
mod sort_expressions;
mod union;

use crate::analyze::Analysis;
use crate::analyze::comparison::Comparison;
use crate::parse::value_source::ValueSource;
use crate::plan::Planner;
use sql::TokenRange;

pub use fold::{FoldedConcat, FoldedDouble, Statistic};
pub use locking_read::SortedColumn;

/// A merge plan: how to rewrite a query for the shards and combine their results.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Merge {
    /// The last token of the select list; hidden columns are added after it.
    pub(crate) last_item: u32,
    /// The hidden columns.
    pub(crate) hidden: Vec<Hidden>,
    /// `last_item` and `hidden` for each further branch of a UNION ALL.
    pub(crate) other_parts: Vec<(u32, Vec<Hidden>)>,
    /// The order in which each shard returns rows and the merge emits them.
    pub(crate) keys: Vec<SortKey>,
    /// The rewrite of the client's ORDER BY and LIMIT.
    pub(crate) tail: Tail,
    /// The HAVING conditions.
    pub(crate) having: Vec<Having<ValueSource>>,
    /// The output order of the groups; empty if it is the input order.
    pub(crate) output_order: Vec<SortKey>,
    /// The query has SQL_CALC_FOUND_ROWS.
    pub(crate) counts_all: bool,
    /// The LIMIT clause.
    pub(crate) limit: Option<Limit>,
    /// Set if rows with equal leading keys are combined into groups.
    pub(crate) groups: Option<GroupMerge>,
    /// Set if the shards send the rows of each group individually.
    pub(crate) fold: Option<Box<fold::Fold>>,
    /// Pairs of literal tokens that must be equal: the plan is reused for texts with other values.
    pub(crate) equal: Vec<(u32, u32)>,
    /// The query is a locking read, and a non-locking probe may locate its rows first.
    pub(crate) probes_first: bool,
    /// The query's clauses, if it may be probed and reads a single table.
    pub(crate) locked: Option<Box<locking_read::LockedClauses>>,
}

/// A column that is added to the select list and not returned to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hidden {
    pub(crate) before: String,
    /// The part of the client's text that the column repeats.
    pub(crate) tokens: Option<TokenRange>,
    pub(crate) after: String,
}

impl Hidden {
    /// The expression `template`, in which `{}` stands for `tokens`.
    fn around(template: &str, tokens: TokenRange) -> Self {
        let (before, after) = template.split_once("{}").unwrap_or_default();
        Self {
            before: before.into(),
            tokens: Some(tokens),
            after: after.into(),
        }
    }

    /// The sort value of one of the statement's expressions.
    fn sort_value(by: &Comparison, tokens: TokenRange) -> Self {
        Self::around(by.selected("{}").as_deref().unwrap_or("({})"), tokens)
    }

    /// A column or value that does not appear in the statement.
    fn column(before: String) -> Self {
        Self {
            before,
            tokens: None,
            after: String::new(),
        }
    }
}

/// A sort key of the merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortKey {
    /// The column to compare.
    pub at: ColumnAt,
    /// How the column's values compare.
    pub by: Comparison,
    /// True for DESC.
    pub is_descending: bool,
}

impl SortKey {
    fn new(at: ColumnAt, by: Comparison) -> Self {
        Self {
            at,
            by,
            is_descending: false,
        }
    }

    fn descending(mut self, is_descending: bool) -> Self {
        self.is_descending = is_descending;
        self
    }
}

/// The rewrite of the query's trailing clauses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    /// The last token of the clause that precedes ORDER BY.
    pub(crate) after_token: u32,
    /// The client's ORDER BY, if the shards get a different one.
    pub(crate) order_by: Option<TokenRange>,
    /// The shards' sort order, which replaces it.
    pub(crate) sort: Vec<(TokenRange, bool)>,
    /// Expressions appended to `sort`. They do not change the order, but make the column metadata match that
    /// of a statement sorted by them.
    pub(crate) sort_also: Option<TokenRange>,
    /// The client's HAVING, which the shards cannot evaluate: the whole clause, and its condition.
    pub(crate) having: Option<(TokenRange, TokenRange)>,
    /// The client's LIMIT clause.
    pub(crate) limit: Option<TokenRange>,
    /// An extra GROUP BY expression for the shards, and the token after which it is inserted.
    pub(crate) group_also: Option<(u32, TokenRange)>,
}

/// The operands of LIMIT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) rows: ValueSource,
    pub(crate) offset: Option<ValueSource>,
    /// The limit is pushed down: no shard needs to return more rows.
    pub(crate) is_pushed: bool,
}

/// How the rows of one group are combined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMerge {
    /// The number of leading sort keys that identify a group.
    pub keys: usize,
    /// How each select item is combined.
    pub columns: Vec<Combine>,
    /// How hidden columns are combined.
    pub added: Vec<(ColumnAt, Combine)>,
}

/// A HAVING condition that compares a numeric aggregate with a literal or parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Having<Number> {
    /// The column with the aggregate.
    pub at: ColumnAt,
    /// The comparison operator.
    pub operator: Comparator,
    /// The right operand; in decimal digits once it is bound.
    pub value: Number,
}

/// A comparison operator, as the orderings of its operands for which it holds.
pub type Comparator = &'static [std::cmp::Ordering];

/// How the values of one column are combined across the rows of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Combine {
    /// The first value: all are equal, or any will do.
    First,
    /// The sum.
    Sum,
    /// The sum, counting only one row per value of the last sort key.
    SumDistinct,
    /// MIN or MAX: the value of the row that sorts first by this key.
    Extreme(SortKey),
    /// Bitwise AND.
    BitAnd,
    /// Bitwise OR.
    BitOr,
    /// Bitwise XOR.
    BitXor,
    /// The quotient of the sums of two hidden columns.
    Average {
        /// The column with the sums.
        sum: ColumnAt,
        /// The column with the counts.
        count: ColumnAt,
        /// Only one row counts per value of the last sort key.
        is_distinct: bool,
    },
    /// A floating-point aggregate, computed row by row.
    Double(FoldedDouble),
    /// The concatenation of the strings of all rows.
    Concat(FoldedConcat),
}

impl Merge {
    /// Adapts the plan to SQL_CALC_FOUND_ROWS. A group that spans shards counts once, so all groups must be
    /// read.
    fn counting_all(mut self) -> Option<Self> {
        if let Some(groups) = &self.groups {
            // How a server counts the single row of an aggregate query depends on its plan.
            (groups.keys > 0).then_some(())?;
            self.limit.as_mut()?.is_pushed = false;
        }
        Some(self)
    }

    /// True if a sort key is a DATE_FORMAT, whose format decides per execution whether the merge is usable.
    pub(crate) fn has_formats(&self) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|key| matches!(key.by, Comparison::Formatted(_)))
    }
}

impl Planner<'_> {
    /// Plans a merge for this query, if its result would match that of a single server.
    pub(crate) fn merge(self, analysis: &Analysis<'_>) -> Option<Merge> {
        let flags = self.flags;
        let of_session = flags.uses_session_values()
            || flags.writes_user_variables
            || flags.sets_last_insert_id
            || flags.into_file;
        // If there are no rows, a second read is needed to produce the result.
        let locks_distinct = flags.locking && analysis.calls.iter().any(|c| c.is_distinct);
        if of_session || analysis.needs_gather || locks_distinct {
            return None;
        }
        if analysis.block_of(0).is_none() {
            return union::merge(analysis).filter(|_| !flags.locking && !flags.calc_found_rows);
        }
        let find = || planner::MergePlanner::new(analysis);
        let folds = |m: &Merge| m.fold.is_some();
        let merge = find()?.merge().filter(|m| !(flags.locking && folds(m)));
        let merge = if flags.calc_found_rows {
            // Shards can count their complete groups and send only the first ones.
            find()?.whole_groups().or(merge)?.counting_all()
        } else if merge.as_ref().is_some_and(folds) {
            find()?.whole_groups().or(merge)
        } else {
            merge.or_else(|| find()?.whole_groups())
        };
        let merge = merge?;
        let can_probe = self.can_probe_first(analysis);
        let locked = can_probe.then(|| self.locked_clauses(analysis)).flatten();
        // Only locking shows whether a row is available, so rows must be tried in order, unless any will do.
        let can_skip = locked.is_some() || merge.keys.is_empty();
        Some(Merge {
            probes_first: can_probe && (can_skip || !flags.skips_locked),
            counts_all: flags.calc_found_rows,
            locked: locked.map(Box::new),
            ..merge
        })
    }
}

/// The position of a column in the rows that the shards send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnAt {
    /// The select item with this index.
    Visible(usize),
    /// The hidden column with this index.
    Hidden(usize),
}
