//! Binds a partial aggregation: the queries for the shards, and the statement that combines their groups.

use crate::bind::args::Args;
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::filter::{FilterText, params_where};
use crate::bind::gather::GatherRoute;
use crate::bind::node::{Node, Properties, ShardSql};
use crate::bind::operator::Operator;
use crate::plan::select::gather::NO_LIMIT;
use crate::plan::select::partial_aggregation::{
    Aggregate, GroupColumn, Partial, PartialSelect, Source, TABLE,
};
use crate::plan::select::sql_template::SqlTemplate;
use crate::plan::select::strategy::Strategy;
use crate::plan::{KeyedTable, Shards};
use catalog::{ShardId, TableName};
use sql::ident::{quote_name, quote_qualified};
use sql::splice::{Splices, excerpt};
use sql::{TokenKind, TokenRange};

/// The partial aggregation of one SELECT, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartRoute {
    /// The shards that hold the rows.
    pub shards: Shards,
    /// The temporary table for the shards' results.
    pub table: TableName,
    /// The columns of that table.
    pub columns: Vec<String>,
    /// The number of leading grouping columns; the aggregates follow.
    pub groups: usize,
    /// The indexes of the SUM columns, which are exact only as DECIMAL.
    pub sums: Vec<usize>,
    /// The columns that need an index.
    pub indexed: Vec<String>,
    /// A query without parameters that has these columns.
    pub definition: Vec<u8>,
    /// The query that each shard runs.
    pub select: Vec<u8>,
    /// The indexes of the client's parameters that appear in `select`.
    pub params: Vec<u16>,
    /// A query that returns 1 if grouped strings compare equal but have different bytes; `None` without
    /// strings.
    pub ambiguity: Option<String>,
}

impl Aggregate {
    /// The aggregates that the shards compute for this one, as (function name, call text).
    pub(super) fn on_shards(&self, args: &Args<'_>) -> Vec<(&'static str, Vec<u8>)> {
        let call = |function: &'static str| {
            let arguments = excerpt(args.text, args.tokens, self.arguments);
            (
                function,
                [function.as_bytes(), b"(", &arguments, b")"].concat(),
            )
        };
        match self.function {
            "AVG" => vec![call("SUM"), call("COUNT")],
            function => vec![call(function)],
        }
    }

    /// The expression that combines the partial values, starting at column `first`. Set `may_be_empty` if the
    /// shards may send no rows.
    fn finish(&self, first: usize, may_be_empty: bool) -> String {
        let column = |at| quote_name(&column_name(at));
        match self.function {
            "COUNT" if may_be_empty => {
                format!("CAST(COALESCE(SUM({}), 0) AS SIGNED)", column(first))
            }
            "COUNT" => format!("CAST(SUM({}) AS SIGNED)", column(first)),
            "AVG" => format!(
                "(SUM({}) / NULLIF(CAST(SUM({}) AS SIGNED), 0))",
                column(first),
                column(first + 1)
            ),
            function => format!("{function}({})", column(first)),
        }
    }
}

fn column_name(n: usize) -> String {
    format!("__shardwright_{n}")
}

impl PartialSelect {
    /// Routes the part with index `number` for one execution, and adds the `splices` that make the client's
    /// text read its temporary table.
    pub(super) fn route(
        &self,
        args: &Args<'_>,
        number: usize,
        shards: Shards,
        splices: &mut Splices,
    ) -> PartRoute {
        let table = match number {
            0 => TableName::new(&self.database, TABLE),
            n => TableName::new(&self.database, format!("{TABLE}_{n}")),
        };
        let mut columns = Vec::from_iter(self.columns.iter().map(|c| c.name.clone()));
        let mut items = Vec::from_iter(
            self.columns
                .iter()
                .map(|c| c.qualified.clone().into_bytes()),
        );
        let mut sums = Vec::new();
        // Groups that only the shards form are missing if there are no rows.
        let is_table = matches!(self.source, Source::Table { .. });
        let may_be_empty = is_table || self.columns.iter().any(|c| !c.is_shown);
        for call in &self.calls {
            let finish = call.finish(items.len() - self.columns.len(), may_be_empty);
            splices.replace(call.whole.bytes(args.tokens), finish);
            for (function, text) in call.on_shards(args) {
                sums.extend((function == "SUM").then_some(columns.len()));
                columns.push(column_name(items.len() - self.columns.len()));
                items.push(text);
            }
        }
        let named = items.iter().zip(&columns);
        let named =
            named.map(|(item, name)| [item, &b" AS "[..], quote_name(name).as_bytes()].concat());
        let items = Vec::from_iter(named).join(&b", "[..]);
        let name = table.quoted();
        self.source.replace(
            &format!("{name} AS {}", quote_name(&self.alias)),
            args,
            splices,
        );
        let select = |source: &[u8], limit: &str| {
            let tail = format!("{} {limit}", self.group_by());
            [b"SELECT ", &items[..], b" ", source, tail.as_bytes()].concat()
        };
        let source = self.source.render(args);
        let indexed = self
            .columns
            .iter()
            .filter(|c| c.is_joined && c.may_be_indexed);
        PartRoute {
            shards,
            columns,
            groups: self.columns.len(),
            sums,
            indexed: indexed.map(|c| c.name.clone()).collect(),
            definition: select(&self.source.without_params(args), "LIMIT 0"),
            select: select(&source.text, NO_LIMIT),
            params: source.params,
            ambiguity: self.ambiguity(&name),
            table,
        }
    }

    /// Adds the `splices` that point column references at the temporary table.
    pub(super) fn rename_columns(&self, args: &Args<'_>, splices: &mut Splices) {
        for reference in &self.references {
            let mut text = quote_qualified(&self.alias, &self.columns[reference.column].name);
            if let Some(alias) = &reference.alias {
                text += &format!(" AS {}", quote_name(alias));
            }
            splices.replace(reference.tokens.bytes(args.tokens), text);
        }
    }

    fn group_by(&self) -> String {
        let group = |c: &GroupColumn| match self.source {
            // A join condition may tell apart strings that are equal under their collation.
            Source::Table { .. } if c.is_text => format!("{0}, CAST({0} AS BINARY)", c.qualified),
            _ => c.qualified.clone(),
        };
        let groups = Vec::from_iter(self.columns.iter().map(group)).join(", ");
        if groups.is_empty() {
            groups
        } else {
            format!(" GROUP BY {groups}")
        }
    }

    fn ambiguity(&self, table: &str) -> Option<String> {
        let texts = self.columns.iter().filter(|c| c.is_text && c.is_shown);
        let texts: Vec<String> = texts.map(|c| quote_name(&c.name)).collect();
        let differs = texts
            .iter()
            .map(|c| format!("COUNT(DISTINCT HEX({c})) > 1"));
        let differs: Vec<String> = differs.collect();
        let texts_listed = texts.join(", ");
        let differs = differs.join(" OR ");
        (!texts.is_empty()).then(|| {
            format!(
                "SELECT EXISTS (SELECT 1 FROM {table} GROUP BY {texts_listed} HAVING {differs})"
            )
        })
    }
}

impl Source {
    /// The FROM and WHERE clauses for the shards.
    pub(super) fn render(&self, args: &Args<'_>) -> FilterText {
        match self {
            Self::Block { tokens, .. } => FilterText::part(*tokens, args),
            Self::Table { tokens, conditions } => {
                let from = SqlTemplate::default().text("FROM ").excerpt(*tokens);
                from.text(" WHERE ").conjunction(conditions).render(args)
            }
        }
    }

    /// The FROM clause with NULL in place of its parameters.
    fn without_params(&self, args: &Args<'_>) -> Vec<u8> {
        let (mut sql, from) = match self {
            Self::Block { from, .. } => (SqlTemplate::default(), *from),
            Self::Table { tokens, .. } => (SqlTemplate::default().text("FROM "), *tokens),
        };
        let is_param = |at: &u32| {
            args.tokens
                .get(*at as usize)
                .is_some_and(|t| t.kind == TokenKind::Param)
        };
        let mut start = from.start;
        for at in (from.start..from.end).filter(is_param) {
            sql = sql.excerpt(TokenRange::new(start, at)).text(" NULL ");
            start = at + 1;
        }
        sql.excerpt(TokenRange::new(start, from.end))
            .render(args)
            .text
    }

    /// Adds the `splices` that make the statement read `table` instead.
    fn replace(&self, table: &str, args: &Args<'_>, splices: &mut Splices) {
        let place = self.tokens().bytes(args.tokens);
        match self {
            Self::Block { .. } => splices.replace(place, format!("FROM {table}")),
            Self::Table { conditions, .. } => {
                splices.replace(place, format!(" {table} "));
                for condition in conditions {
                    splices.replace(condition.bytes(args.tokens), " TRUE ");
                }
            }
        }
    }
}

/// A partial aggregation with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartialRoute {
    /// All shards involved.
    pub shards: Shards,
    /// The shard that runs the final statement.
    pub gather_shard: ShardId,
    /// The partial aggregations that the shards compute.
    pub parts: Vec<PartRoute>,
    /// The gather for the remaining tables.
    pub gather: Option<GatherRoute>,
    /// The statement consists of more than one aggregated SELECT.
    pub is_nested: bool,
    /// A part has a semi-join, so gathering the matching rows may transfer less than sending all groups.
    pub is_linked: bool,
    /// The strategy that this plan belongs to.
    pub strategy: Strategy,
    /// The client's statement, rewritten to read the temporary tables.
    pub finish: Vec<u8>,
    /// The indexes of the client's parameters that appear in `finish`.
    pub finish_params: Vec<u16>,
}

impl Partial {
    /// Routes the plan with the values of one execution; `None` if they or the session rule it out.
    pub(super) fn route(&self, cx: &RouteContext<'_>) -> Option<Operator> {
        if cx.session.select_limit.is_some() {
            return None;
        }
        let args = &cx.args;
        let mut splices = Splices::default();
        let mut parts = Vec::new();
        for (n, (part, keyed)) in self.parts.iter().enumerate() {
            let shards = KeyedTable::shards_of_all(keyed, args);
            parts.push(part.route(args, n, shards, &mut splices));
        }
        if self.is_nested {
            splices.keep_column_names(args.text, args.tokens);
        }
        for (part, _) in &self.parts {
            part.rename_columns(args, &mut splices);
        }
        let gather = self.rest.as_ref().map(|g| g.route(cx)).transpose().ok()?;
        let first = *parts.first()?.shards.first()?;
        let mut all: Shards = gather.as_ref().map(GatherRoute::shards).unwrap_or_default();
        all.extend(parts.iter().flat_map(|p| p.shards.iter().copied()));
        all.sort_unstable();
        all.dedup();
        let is_sent = |at| self.parts.iter().any(|(p, _)| p.source.holds(at));
        Some(Operator::Partial(Box::new(PartialRoute {
            shards: all,
            gather_shard: gather.as_ref().map_or(first, |c| c.gather_shard),
            parts,
            gather,
            is_nested: self.is_nested,
            is_linked: self.is_linked,
            strategy: self.strategy,
            finish: splices.apply(args.text),
            finish_params: params_where(args, |at| !is_sent(at)),
        })))
    }
}

impl Node for PartialRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "partial aggregation",
            shards: &self.shards,
            strategy: Some(self.strategy),
            gather: self.gather.as_ref(),
            gather_shard: Some(self.gather_shard),
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        for part in &self.parts {
            out.put("sql", String::from_utf8_lossy(&part.select));
        }
        out.put("final sql", String::from_utf8_lossy(&self.finish));
    }

    fn shard_sql(&self, _statement: FilterText) -> Vec<ShardSql> {
        let sql = |part: &PartRoute| ShardSql::new(&part.shards, &part.select, &part.params);
        self.parts.iter().map(sql).collect()
    }
}
