//! Plans lookup joins, which the proxy runs without temporary tables. It reads the rows of a driving
//! fragment, and for each further fragment the rows that have their keys. A fragment is a set of co-located
//! tables with a statement of its own, so the shards evaluate all expressions and conditions but the key
//! equalities.

mod fragments;
mod planner;

use super::merge::Limit;
use super::sql_template::SqlTemplate;
use crate::analyze::semi_join::JoinKeyType;
use crate::parse::value_source::ValueSource;

/// How the rows of an input combine with those joined so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputRole {
    /// The first input, which determines the order.
    Driver,
    /// An inner join.
    Inner,
    /// The nullable side of a left outer join.
    Left,
    /// Rows are kept if they have a match.
    Semi,
    /// Rows are kept if they have no match.
    Anti,
}

impl InputRole {
    /// The name in EXPLAIN SHARD.
    pub fn name(self) -> &'static str {
        match self {
            Self::Driver => "driver",
            Self::Inner => "inner join",
            Self::Left => "left join",
            Self::Semi => "semi-join",
            Self::Anti => "anti-join",
        }
    }
}

/// A column in the result of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InputColumn {
    /// The index of the input.
    pub input: usize,
    /// The index of the column.
    pub column: usize,
}

/// An equality between a column of an input and a column of an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookupKey {
    /// The column that supplies the values.
    pub outer: InputColumn,
    /// The qualified and quoted name of the input's own column.
    pub inner: String,
    /// The type of both columns.
    pub kind: JoinKeyType,
}

impl LookupKey {
    /// True if only a server can tell which values are equal. A lookup then returns the positions of the
    /// first and the last listed value that its row matches, instead of the row's own value.
    pub fn has_collation(&self) -> bool {
        matches!(self.kind, JoinKeyType::Text | JoinKeyType::Ascii)
    }
}

/// One input of a lookup join. `Sql` is a template in a plan, and text in a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinInput<Sql> {
    /// How the input is joined.
    pub role: InputRole,
    /// The number of columns that precede those for `keys`.
    pub width: usize,
    /// The join condition; empty for the driver.
    pub keys: Vec<LookupKey>,
    pub(crate) items: Sql,
    /// FROM and WHERE.
    pub(crate) source: Sql,
    /// ORDER BY, or nothing.
    pub(crate) order: Sql,
    /// A locking clause, or nothing.
    pub(crate) lock: &'static str,
}

/// A sort column that the proxy compares, because it is not the driver's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JoinSortKey {
    /// The column, an integer or a date.
    pub at: InputColumn,
    /// True for DESC.
    pub is_descending: bool,
}

/// A planned lookup join.
#[derive(Debug, Clone)]
pub(crate) struct LookupJoin {
    pub(crate) inputs: Vec<JoinInput<SqlTemplate>>,
    pub(crate) output: Vec<InputColumn>,
    pub(crate) sort: Vec<JoinSortKey>,
    pub(crate) limit: Option<Limit>,
    /// The LIMITs of EXISTS subqueries, which must not be zero.
    pub(crate) subquery_limits: Vec<ValueSource>,
}
