//! One partially aggregated SELECT: the query for the shards, and the expressions that combine their results.

use crate::analyze::instance::TableInstanceId;
use crate::args::{Args, ValueSource};
use crate::plan::query_plan::Shards;
use crate::plan::select::gather::NO_LIMIT;
use catalog::TableName;
use sql::ident::{quote_name, quote_qualified};
use sql::splice::{Splices, excerpt};
use sql::{TokenKind, TokenRange};

/// The temporary table for the shards' results; further tables get a numeric suffix.
const TABLE: &str = "__shardwright_partial";

/// A SELECT that is finished on partial aggregates.
#[derive(Debug, Clone)]
pub(in crate::plan::select::merge) struct PartialSelect {
    pub instance: TableInstanceId,
    pub table: TableName,
    pub alias: String,
    /// The columns referenced outside aggregates.
    pub columns: Vec<GroupColumn>,
    /// Further columns, which are arguments of `COUNT(DISTINCT ...)`.
    pub counted: Vec<GroupColumn>,
    /// The positions in GROUP BY, checked at each execution: the plan is reused for texts with other values.
    pub positions: Vec<(ValueSource, u64)>,
    /// The aggregates without DISTINCT.
    pub calls: Vec<Aggregate>,
    /// The FROM and WHERE clauses.
    pub source: TokenRange,
}

/// A column that the shards group by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::plan::select::merge) struct GroupColumn {
    pub name: String,
    /// The column is a string, so equal values may have different bytes.
    pub is_text: bool,
}

/// An aggregate function call and its token ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::plan::select::merge) struct Aggregate {
    pub function: &'static str,
    pub whole: TokenRange,
    pub arguments: TokenRange,
}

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
    pub(in crate::plan::select::merge) fn on_shards(
        &self,
        args: &Args<'_>,
    ) -> Vec<(&'static str, Vec<u8>)> {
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

    /// The expression that combines the partial values, starting at column `n`. Set `may_be_empty` if the
    /// shards may send no rows.
    fn finish(&self, n: usize, may_be_empty: bool) -> String {
        let column = |n| quote_name(&column_name(n));
        match self.function {
            "COUNT" if may_be_empty => format!("CAST(COALESCE(SUM({}), 0) AS SIGNED)", column(n)),
            "COUNT" => format!("CAST(SUM({}) AS SIGNED)", column(n)),
            "AVG" => format!(
                "(SUM({}) / NULLIF(CAST(SUM({}) AS SIGNED), 0))",
                column(n),
                column(n + 1)
            ),
            function => format!("{function}({})", column(n)),
        }
    }
}

fn column_name(n: usize) -> String {
    format!("__shardwright_{n}")
}

impl PartialSelect {
    /// True if the SELECT has an AVG, which MySQL carries with different precision than the equivalent
    /// quotient.
    pub(in crate::plan::select::merge) fn has_average(&self) -> bool {
        self.calls.iter().any(|c| c.function == "AVG")
    }

    /// Routes the part with index `number` for one execution, and adds the `splices` that make the client's
    /// text read its temporary table.
    pub(super) fn route(
        &self,
        args: &Args<'_>,
        (number, shards): (usize, Shards),
        splices: &mut Splices,
    ) -> PartRoute {
        let table = match number {
            0 => TableName::new(&self.table.database, TABLE),
            n => TableName::new(&self.table.database, format!("{TABLE}_{n}")),
        };
        let alias = quote_name(&self.alias);
        let grouped = self.columns.iter().chain(&self.counted);
        let mut columns: Vec<String> = grouped.map(|c| c.name.clone()).collect();
        let own = |c: &String| format!("{alias}.{}", quote_name(c));
        let groups: Vec<String> = columns.iter().map(own).collect();
        let (mut items, mut sums) = (groups.join(", ").into_bytes(), Vec::new());
        let mut n = 0;
        for call in &self.calls {
            let finish = call.finish(n, !self.counted.is_empty());
            splices.replace(call.whole.bytes(args.tokens), finish);
            for (function, text) in call.on_shards(args) {
                if function == "SUM" {
                    sums.push(columns.len());
                }
                if !items.is_empty() {
                    items.extend_from_slice(b", ");
                }
                items.extend_from_slice(&text);
                items.extend_from_slice(format!(" AS {}", quote_name(&column_name(n))).as_bytes());
                columns.push(column_name(n));
                n += 1;
            }
        }
        let name = quote_qualified(&table.database, &table.table);
        splices.replace(
            self.source.bytes(args.tokens),
            format!("FROM {name} AS {alias}"),
        );
        let group_by = if groups.is_empty() {
            " ".to_string()
        } else {
            format!(" GROUP BY {} ", groups.join(", "))
        };
        let select = |source: &[u8], tail: &str| {
            let tail = format!("{group_by}{tail}");
            [b"SELECT ", &items[..], b" ", source, tail.as_bytes()].concat()
        };
        let real = quote_qualified(&self.table.database, &self.table.table);
        PartRoute {
            shards,
            columns,
            groups: groups.len(),
            sums,
            definition: select(format!("FROM {real} AS {alias}").as_bytes(), "LIMIT 0"),
            select: select(&excerpt(args.text, args.tokens, self.source), NO_LIMIT),
            params: params_where(args, |at| self.source.holds(at)),
            ambiguity: self.ambiguity(&name),
            table,
        }
    }

    fn ambiguity(&self, table: &str) -> Option<String> {
        let texts = self.columns.iter().filter(|c| c.is_text);
        let texts: Vec<String> = texts.map(|c| quote_name(&c.name)).collect();
        let differs = texts
            .iter()
            .map(|c| format!("COUNT(DISTINCT HEX({c})) > 1"));
        let differs: Vec<String> = differs.collect();
        let (texts_listed, differs) = (texts.join(", "), differs.join(" OR "));
        (!texts.is_empty()).then(|| {
            format!(
                "SELECT EXISTS (SELECT 1 FROM {table} GROUP BY {texts_listed} HAVING {differs})"
            )
        })
    }
}

/// The indexes of the parameters whose token positions satisfy `is_wanted`.
pub(in crate::plan::select::merge) fn params_where(
    args: &Args<'_>,
    is_wanted: impl Fn(TokenRange) -> bool,
) -> Vec<u16> {
    let params = args.tokens.iter().zip(0u32..);
    let params = params
        .filter(|(t, _)| t.kind == TokenKind::Param)
        .zip(0u16..);
    let wanted = params.filter(|((_, at), _)| is_wanted(TokenRange::new(*at, at + 1)));
    wanted.map(|(_, n)| n).collect()
}
