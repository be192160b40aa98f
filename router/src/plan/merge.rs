//! Reads whose parts can be put together row by row: each shard sorts, groups and limits its own rows, and
//! the streams are merged.

mod computed;
mod distinct;
mod expressions;
mod find;
mod first_locked;
mod fold;
mod group;
mod having;
mod locked_table;
mod partial;
mod resolved;
mod route;
mod union;
mod whole;

use crate::analyze::Analysis;
use crate::analyze::comparison::Comparison;
use crate::args::Source;
use crate::plan::Read;
use sql::TokenRange;

pub use first_locked::FirstLocked;
pub use fold::{FoldRoute, FoldedDouble, FoldedText, Statistic};
pub use locked_table::{LockingRead, SortedColumn};
pub use partial::part::PartRoute;
pub use partial::{Partial, PartialRoute};
pub use resolved::{ResolveRoute, Subqueries, SubqueryRoute};
pub use route::{ColumnAt, HavingValue, MergeRoute, SortKey};

/// How to merge the answers of shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merge {
    /// Where columns are added to the select list: behind this token.
    last_item: u32,
    /// Columns that are added.
    hidden: Vec<Hidden>,
    /// The same two for each further part of a UNION ALL.
    other_parts: Vec<(u32, Vec<Hidden>)>,
    /// What each item of the select list may be sorted by, if ORDER BY names it; empty with a star.
    items: Vec<Option<Key>>,
    /// The order in which rows come from each shard, and leave.
    keys: Vec<(Key, bool)>,
    /// ORDER BY and LIMIT of the client: what is put in their place.
    tail: Tail,
    /// LIMIT.
    limit: Option<Limit>,
    /// Rows with equal first keys become one.
    groups: Option<GroupMerge>,
    /// Shards send the rows of these groups one by one.
    fold: Option<Box<fold::Fold>>,
    /// Pairs of literals that must be equal: a plan serves texts with other values too.
    equal: Vec<(u32, u32)>,
    /// It locks, and may look first where its rows are.
    looks_first: bool,
    /// Its clauses, if it does and reads one table.
    locked: Option<Box<locked_table::LockedClauses>>,
}

/// A column that is added to what is selected.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Hidden {
    /// What an expression of the statement compares by.
    Of(Comparison, TokenRange),
    /// A column or a value that the statement does not name.
    Column(String),
    /// `SUM` or `COUNT` of the arguments that stand here.
    Call(&'static str, TokenRange),
    /// A part of the statement between two texts.
    Around(&'static str, TokenRange, &'static str),
}

/// What rows are compared by.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Key {
    /// A column that was added.
    Hidden(usize, Comparison),
    /// An item of the select list.
    Item(usize, Comparison),
    /// ORDER BY 2: the item whose number this token is.
    Position(u32),
}

/// The text behind the last clause before ORDER BY.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Tail {
    /// The token in front of it.
    behind: u32,
    /// The client's ORDER BY, if shards have another one.
    order_by: Option<TokenRange>,
    /// What shards sort by instead.
    sort: Vec<(TokenRange, bool)>,
    /// Expressions that stand behind these: they change no order, but columns are described as those of a
    /// statement that sorts by them.
    sort_also: Option<TokenRange>,
    /// The client's HAVING, which shards cannot judge: all of it, and its condition.
    having: Option<(TokenRange, TokenRange)>,
    /// The client's LIMIT.
    limit: Option<TokenRange>,
    /// An expression that shards group by too, and the token that it stands behind.
    group_also: Option<(u32, TokenRange)>,
}

/// LIMIT with its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limit {
    rows: Source,
    offset: Option<Source>,
    /// A shard need not give more rows than these.
    is_pushed: bool,
}

/// How rows of one group become one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMerge {
    /// How many of the keys in which rows arrive make a group.
    pub keys: usize,
    /// What becomes of each item of the select list.
    pub columns: Vec<Combine>,
    /// What becomes of columns that were added, by their numbers.
    pub added: Vec<(usize, Combine)>,
    /// HAVING.
    having: Vec<Having>,
    /// The groups leave in another order than they arrive in.
    pub is_sorted_again: bool,
    /// The keys of that order.
    leave: Vec<(Key, bool)>,
}

/// A condition of HAVING: a number of a group against one of the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Having {
    at: ColumnAt,
    operator: Comparator,
    value: Source,
}

/// How two numbers are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparator {
    /// =
    Equal,
    /// <>
    Different,
    /// <
    Less,
    /// <=
    LessOrEqual,
    /// >
    Greater,
    /// >=
    GreaterOrEqual,
}

impl Comparator {
    /// True if it holds for values that compare so.
    pub fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Comparator::Equal => order.is_eq(),
            Comparator::Different => order.is_ne(),
            Comparator::Less => order.is_lt(),
            Comparator::LessOrEqual => order.is_le(),
            Comparator::Greater => order.is_gt(),
            Comparator::GreaterOrEqual => order.is_ge(),
        }
    }
}

/// How the values of a column in the rows of one group become one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Combine {
    /// They are equal, or any of them does.
    First,
    /// Their sum.
    Sum,
    /// Their sum, where of rows with one value of the last key one counts.
    SumOfDifferent,
    /// The smallest, by how a column compares.
    Min(ColumnAt, Comparison),
    /// The largest.
    Max(ColumnAt, Comparison),
    /// All bits that all have.
    BitAnd,
    /// All bits that one has.
    BitOr,
    /// All bits that an odd number of them have.
    BitXor,
    /// The quotient of the sums of two added columns.
    Average {
        /// Number of the added column with the sums.
        sum: usize,
        /// That with the counts.
        count: usize,
        /// Of rows with one value of the last key, one counts.
        is_distinct: bool,
    },
    /// Computed in floating point from each row in turn.
    Double(FoldedDouble),
    /// The texts of all rows, one behind the other.
    Concat(FoldedText),
}

impl Merge {
    /// For SQL_CALC_FOUND_ROWS. Groups that several shards have count once, so all of them must come.
    fn counting_all(mut self) -> Option<Self> {
        if let Some(groups) = &self.groups {
            // What a server counts of the one row of aggregates depends on its plan.
            (groups.keys > 0).then_some(())?;
            self.limit.as_mut()?.is_pushed = false;
        }
        Some(self)
    }

    /// True if the format of a DATE_FORMAT decides in each execution whether it can be used.
    pub(super) fn has_formats(&self) -> bool {
        self.keys.iter().any(|(key, _)| match key {
            Key::Hidden(_, by) | Key::Item(_, by) => matches!(by, Comparison::Formatted(_)),
            Key::Position(_) => false,
        })
    }
}

impl Read<'_> {
    /// How to merge this query, if that gives what one server would give.
    pub(super) fn merge(self, a: &Analysis<'_>) -> Option<Merge> {
        let traits = self.traits;
        let of_session = traits.of_session()
            || traits.writes_user_variables
            || traits.sets_last_insert_id
            || traits.into_file;
        // Without any row, a second read says what the answer is.
        let locks_distinct = traits.locking && a.calls.iter().any(|c| c.is_distinct);
        if of_session || a.needs_rows_together || locks_distinct {
            return None;
        }
        if a.block_of(0).is_none() {
            return union::merge(a).filter(|_| !traits.locking && !traits.calc_found_rows);
        }
        let find = || find::Finder::new(a);
        let folds = |m: &Merge| m.fold.is_some();
        let merge = find()?.merge().filter(|m| !(traits.locking && folds(m)));
        let merge = match traits.calc_found_rows {
            // Shards can count whole groups, and send the first ones alone.
            true => find()?.whole_groups().or(merge)?.counting_all(),
            false if merge.as_ref().is_some_and(folds) => find()?.whole_groups().or(merge),
            false => merge.or_else(|| find()?.whole_groups()),
        };
        let (merge, can_look) = (merge?, self.can_look_first(a));
        let locked = can_look.then(|| self.locked_clauses(a)).flatten();
        // Only a lock shows whether a row is free: rows must be tried in order, unless any rows do.
        let can_skip = locked.is_some() || merge.keys.is_empty();
        Some(Merge {
            looks_first: can_look && (can_skip || !traits.skips_locked),
            locked: locked.map(Box::new),
            ..merge
        })
    }
}
