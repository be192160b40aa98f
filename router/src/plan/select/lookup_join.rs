//! Plans lookup joins, which the proxy runs without temporary tables. It reads the rows of a driving
//! fragment, and for each further fragment the rows that have their keys. A fragment is a set of co-located
//! tables with a statement of its own, so the shards evaluate all expressions and conditions but the key
//! equalities.

mod fragments;
mod planner;

use super::filter::FilterText;
use super::gather::key_set::KeySet;
use super::sql_template::SqlTemplate;
use crate::analyze::semi_join::JoinKeyType;
use crate::args::ValueSource;
use crate::plan::{RouteContext, Shards};
use catalog::ShardId;
use sql::splice::without_version_delimiters;
use std::borrow::Cow;

/// The minimum number of driver rows for a page, if other inputs may remove some.
const DRIVER_ROWS_MIN: u64 = 16;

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
    items: Sql,
    /// FROM and WHERE.
    source: Sql,
    /// ORDER BY, or nothing.
    order: Sql,
}

/// A sort column that the proxy compares, because it is not the driver's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JoinSortKey {
    /// The column, an integer or a date.
    pub at: InputColumn,
    /// The column's type.
    pub kind: JoinKeyType,
    /// True for DESC.
    pub is_descending: bool,
}

/// A planned lookup join.
#[derive(Debug, Clone)]
pub(super) struct LookupJoin {
    inputs: Vec<JoinInput<SqlTemplate>>,
    output: Vec<InputColumn>,
    sort: Vec<JoinSortKey>,
    limit: Option<ValueSource>,
    offset: Option<ValueSource>,
    /// The LIMITs of EXISTS subqueries, which must not be zero.
    subquery_limits: Vec<ValueSource>,
}

/// A lookup join with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookupJoinRoute {
    /// All shards that the statement may read.
    pub shards: Shards,
    /// The inputs in join order, starting with the driver.
    pub inputs: Vec<JoinInput<FilterText>>,
    /// The source of each result column.
    pub output: Vec<InputColumn>,
    /// The order of the result; empty if it is that of the driver.
    pub sort: Vec<JoinSortKey>,
    /// The number of rows to skip.
    pub offset: u64,
    /// The number of rows to return; `None` for all.
    pub limit: Option<u64>,
}

impl LookupJoin {
    /// Routes the join with the values of one execution; `None` if they rule it out.
    pub(super) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<LookupJoinRoute> {
        let args = &cx.args;
        // Versioned comments are part of the names of result columns.
        let has_comments = matches!(
            without_version_delimiters(args.text, args.tokens),
            Cow::Owned(_)
        );
        if has_comments
            || self
                .subquery_limits
                .iter()
                .any(|n| args.count(*n) <= Some(0))
        {
            return None;
        }
        let input = |input: &JoinInput<SqlTemplate>| JoinInput {
            role: input.role,
            width: input.width,
            keys: input.keys.clone(),
            items: input.items.render(args),
            source: input.source.render(args),
            order: input.order.render(args),
        };
        Some(LookupJoinRoute {
            shards: shards.into(),
            inputs: self.inputs.iter().map(input).collect(),
            output: self.output.clone(),
            sort: self.sort.clone(),
            offset: self.offset.map_or(Some(0), |n| args.count(n))?,
            limit: match self.limit {
                Some(rows) => Some(args.count(rows)?),
                None => cx.session.select_limit,
            },
        })
    }
}

impl LookupJoinRoute {
    /// The number of joined rows after which the join can stop; `None` if it needs all.
    pub fn wanted(&self) -> Option<u64> {
        let limit = self.limit.filter(|_| self.sort.is_empty());
        limit.map(|limit| limit.saturating_add(self.offset))
    }

    /// True if no input from index `first` on can remove a row.
    pub fn keeps_rows_from(&self, first: usize) -> bool {
        self.inputs
            .iter()
            .skip(first)
            .all(|input| input.role == InputRole::Left)
    }

    /// The number of driver rows for the first attempt. `rows_max + 1` shows whether there are too many.
    pub fn first_driver_rows(&self, rows_max: u64) -> u64 {
        let guess = match self.wanted() {
            Some(wanted) if self.keeps_rows_from(1) => wanted.max(1),
            Some(wanted) => wanted.saturating_mul(2).max(DRIVER_ROWS_MIN),
            None => u64::MAX,
        };
        guess.min(rows_max + 1)
    }
}

impl JoinInput<FilterText> {
    /// The query for the first `limit` rows that have one of `values` in each key column.
    pub fn query(&self, values: &[KeySet], limit: u64) -> FilterText {
        self.query_with(
            &Vec::from_iter(values.iter().map(KeySet::padded_list)),
            limit,
        )
    }

    /// The query with a placeholder for each list of values, for EXPLAIN.
    pub fn query_for_any_keys(&self, limit: u64) -> FilterText {
        self.query_with(&vec![Some("?".to_string()); self.keys.len()], limit)
    }

    fn query_with(&self, lists: &[Option<String>], limit: u64) -> FilterText {
        let is_test = matches!(self.role, InputRole::Semi | InputRole::Anti);
        let mut sql = FilterText::plain(if is_test {
            "SELECT DISTINCT "
        } else {
            "SELECT "
        });
        sql.push(&self.items);
        let (mut items, mut conditions) = (Vec::new(), String::new());
        for (key, list) in self.keys.iter().zip(lists) {
            let column = &key.inner;
            conditions += &list.as_ref().map_or(" AND FALSE".to_string(), |l| {
                format!(" AND {column} IN ({l})")
            });
            match list.as_ref().filter(|_| key.has_collation()) {
                Some(list) => {
                    // The literals contain no commas.
                    let reversed = Vec::from_iter(list.rsplit(',')).join(",");
                    items.extend([list, &reversed].map(|l| format!("FIELD({column}, {l})")));
                }
                None => items.push(column.clone()),
            }
        }
        for (n, item) in items.iter().enumerate() {
            let comma = if n + self.width > 0 { ", " } else { "" };
            sql.push_str(&format!("{comma}{item} AS `__shardwright_match_{n}`"));
        }
        sql.push(&self.source);
        sql.push_str(&conditions);
        sql.push(&self.order);
        sql.push_str(&format!(" LIMIT {limit}"));
        sql
    }
}
