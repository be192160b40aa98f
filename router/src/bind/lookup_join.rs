//! Binds a lookup join: the query of each input, and the number of rows wanted.

use crate::bind::context::RouteContext;
use crate::bind::explain::SHOWN_LIMIT;
use crate::bind::filter::FilterText;
use crate::bind::key_set::KeySet;
use crate::bind::limit::RowLimit;
use crate::bind::node::{Child, Node, Properties};
use crate::bind::row_node::RowNode;
use crate::plan::Shards;
use crate::plan::select::lookup_join::{
    InputColumn, InputRole, JoinInput, JoinSortKey, LookupJoin,
};
use crate::plan::select::sql_template::SqlTemplate;
use crate::plan::select::strategy::Strategy;
use catalog::ShardId;
use sql::splice::without_version_delimiters;
use std::borrow::Cow;

/// The minimum number of driver rows for a page, if other inputs may remove some.
const DRIVER_ROWS_MIN: u64 = 16;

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
    /// OFFSET and LIMIT.
    pub limit: RowLimit,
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
            lock: input.lock,
        };
        Some(LookupJoinRoute {
            shards: shards.into(),
            inputs: self.inputs.iter().map(input).collect(),
            output: self.output.clone(),
            sort: self.sort.clone(),
            limit: RowLimit::of(self.limit, cx)?,
        })
    }
}

impl LookupJoinRoute {
    /// The number of joined rows after which the join can stop; `None` if it needs all.
    pub fn wanted(&self) -> Option<u64> {
        self.limit.end().filter(|_| self.sort.is_empty())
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

    fn query_with(&self, lists: &[Option<String>], limit: u64) -> FilterText {
        let is_test = matches!(self.role, InputRole::Semi | InputRole::Anti);
        let mut sql = FilterText::plain(if is_test {
            "SELECT DISTINCT "
        } else {
            "SELECT "
        });
        sql.push(&self.items);
        let mut items = Vec::new();
        let mut conditions = String::new();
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
        sql.push_str(&format!(" LIMIT {limit}{}", self.lock));
        sql
    }
}

impl Node for LookupJoinRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "lookup join",
            shards: &self.shards,
            strategy: Some(Strategy::LookupJoin),
            needs_read_views: true,
            needs_validation: true,
            ..Properties::default()
        }
    }

    fn children(&self) -> Vec<Child<'_>> {
        let all = self.inputs.iter().map(|input| {
            let limit = match input.role {
                InputRole::Driver => self.first_driver_rows(SHOWN_LIMIT as u64),
                _ => SHOWN_LIMIT as u64,
            };
            let any_keys = vec![Some("?".to_string()); input.keys.len()];
            Child::Input(input.role.name(), input.query_with(&any_keys, limit))
        });
        let inputs = self.inputs.len();
        let tree = RowNode::Join { inputs }.sorted_and_limited(self.sort.len(), self.limit);
        std::iter::once(Child::Part(Box::new(tree)))
            .chain(all)
            .collect()
    }
}
