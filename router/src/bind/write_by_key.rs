//! Binds a write by primary key: its input, and the statement for the rows that a shard has.

use crate::analyze::semi_join::JoinKeyType;
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::{FilterText, is_datetime};
use crate::bind::limit::RowLimit;
use crate::bind::lookup_join::LookupJoinRoute;
use crate::bind::node::{Child, Node, Properties, Steps};
use crate::plan::Shards;
use crate::plan::ddl::steps::shards_of;
use crate::plan::dml::write_by_key::{WriteByKey, WriteTarget};
use crate::plan::global_keys::{RowValues, StoredValue};
use crate::plan::locking::subquery_locks::with_shared_subqueries;
use crate::plan::select::sql_template::SqlTemplate;
use crate::plan::select::strategy::Strategy;
use catalog::KeyUsage;
use sql::Lexed;
use std::collections::BTreeMap;

/// A write by primary key with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteByKeyRoute {
    /// The table that is written.
    pub target: WriteTarget,
    /// The shards that may have rows to write; never empty.
    pub target_shards: Shards,
    /// All shards that may be used, starting with the one most likely to have every table.
    pub shards: Shards,
    /// The preferred input, which locks the rows and returns their keys.
    pub join: Option<LookupJoinRoute>,
    /// The same input as one query.
    pub query: Option<FilterText>,
    head: FilterText,
    order: FilterText,
    /// For a table without a primary key: the WHERE clause that each shard repeats.
    condition: Option<FilterText>,
    /// The values that every row must already have, by their position in the input.
    restated: BTreeMap<usize, Option<StoredValue>>,
}

impl WriteByKey {
    /// Routes the write with the values of one execution; `None` if they or the session rule it out.
    pub(super) fn route(&self, cx: &RouteContext<'_>) -> Option<WriteByKeyRoute> {
        // LOCK TABLES admits a table only under the names that it was given.
        if cx.session.locked_tables || !cx.session.choice.allows(Strategy::WriteByKey) {
            return None;
        }
        let args = &cx.args;
        let table = &self.target.keys.table;
        let target_shards = match self.keyed.iter().find(|keyed| keyed.table.id == table.id) {
            Some(keyed) => keyed.at_least_one(args),
            None => Shards::from_iter(shards_of(cx.catalog, table)),
        };
        let mut shards = target_shards.clone();
        self.keyed
            .iter()
            .for_each(|keyed| keyed.shards(args, &mut shards));
        shards.extend(self.unsharded_on);
        shards.sort_unstable_by_key(|shard| (Some(*shard) != self.unsharded_on, *shard));
        shards.dedup();
        let join = self.join.as_ref().and_then(|join| join.route(cx, &shards));
        let query = self.input_query(cx);
        let head = self.render_locking(&self.head, cx)?;
        let keys = &self.target.keys;
        let mut restated = BTreeMap::new();
        for key in &self.restated {
            let at = keys.position(&key.column)?;
            restated.insert(
                at,
                keys.columns[at].evaluate(key.value, KeyUsage::Store, args)?,
            );
        }
        (!target_shards.is_empty() && (join.is_some() || query.is_some())).then(|| {
            WriteByKeyRoute {
                target: self.target.clone(),
                target_shards,
                shards,
                // sql_select_limit does not apply to writes.
                join: join.map(|join| LookupJoinRoute {
                    limit: RowLimit::default(),
                    ..join
                }),
                query,
                head,
                order: self.order.render(args),
                condition: self
                    .condition
                    .as_ref()
                    .map(|condition| condition.render(args)),
                restated,
            }
        })
    }

    fn render_locking(&self, sql: &SqlTemplate, cx: &RouteContext<'_>) -> Option<FilterText> {
        let mut sql = sql.render(&cx.args);
        let lexed = Lexed::new(&sql.text, cx.args.mode, self.flavor).ok()?;
        sql.text = with_shared_subqueries(&sql.text, &lexed.tokens);
        Some(sql)
    }

    fn input_query(&self, cx: &RouteContext<'_>) -> Option<FilterText> {
        let mut sql = self.render_locking(self.query.as_ref()?, cx)?;
        match self.limit {
            Some(limit) => sql.push_str(&format!(" LIMIT {}", cx.args.count(limit)?)),
            None if cx.session.select_limit.is_some() => {
                sql.push_str(&format!(" LIMIT {}", i64::MAX))
            }
            None => {}
        }
        sql.push_str(" FOR UPDATE");
        Some(sql)
    }
}

impl WriteByKeyRoute {
    /// The keys in a row of the input; `None` unless literals can name them under every sql_mode.
    pub fn read_row(&self, cells: &[Option<Vec<u8>>]) -> Option<RowValues> {
        let keys = &self.target.keys;
        let row = keys.read_row(cells).ok()?;
        let is_valid = |at: &usize| {
            JoinKeyType::of(&keys.columns[*at].column) != Some(JoinKeyType::DateTime)
                || row[*at].as_deref().is_none_or(is_datetime)
        };
        keys.primary()
            .iter()
            .flat_map(|key| &key.columns)
            .all(is_valid)
            .then_some(row)
    }

    /// True if the input's rows have no keys, and only tell how many rows each shard writes.
    pub fn counts_rows(&self) -> bool {
        self.condition.is_some()
    }

    /// True if the statement leaves the sharding key and the id of `row` as they are.
    pub fn keeps_keys(&self, row: &RowValues) -> bool {
        self.restated
            .iter()
            .all(|(at, value)| row.get(*at) == Some(value))
    }

    /// The statement that writes `rows`.
    pub fn statement<'r>(&self, rows: impl Iterator<Item = &'r RowValues>) -> FilterText {
        if let Some(condition) = &self.condition {
            return self.statement_with_limit(condition, &rows.count().to_string());
        }
        let keys = &self.target.keys;
        let values = Vec::from_iter(rows.filter_map(|row| keys.primary()?.value(row)));
        match keys.primary().filter(|_| !values.is_empty()) {
            Some(key) => self.statement_where(&keys.row_condition(key, &Vec::from_iter(&values))),
            None => self.statement_where("FALSE"),
        }
    }

    fn statement_with_limit(&self, condition: &FilterText, rows: &str) -> FilterText {
        let mut sql = self.head.clone();
        sql.push(condition);
        sql.push(&self.order);
        sql.push_str(&format!(" LIMIT {rows}"));
        sql
    }

    fn statement_where(&self, condition: &str) -> FilterText {
        let mut sql = self.head.clone();
        sql.push_str(&format!(" WHERE {condition}"));
        sql.push(&self.order);
        sql
    }
}

impl Node for WriteByKeyRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: if self.counts_rows() {
                "write by row count"
            } else {
                "write by primary key"
            },
            shards: &self.shards,
            strategy: Some(Strategy::WriteByKey),
            steps: Steps::Internal,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let sql = match &self.condition {
            Some(condition) => self.statement_with_limit(condition, "?"),
            None => self.statement_where("?"),
        };
        out.put("sql", String::from_utf8_lossy(&sql.text));
        let with_ids = false;
        out.global_keys(&self.target.keys, with_ids);
    }

    fn children(&self) -> Vec<Child<'_>> {
        let join = self.join.as_ref().map(|join| Child::Operator(join));
        Vec::from_iter(join.or_else(|| Some(Child::Input("input", self.query.clone()?))))
    }
}
