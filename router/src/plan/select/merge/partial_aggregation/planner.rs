//! Decides whether the aggregates of a SELECT can be computed from per-shard aggregates.

use super::partial_select::{Aggregate, GroupColumn, PartialSelect};
use crate::analyze::block::{AnalyzedExpr, Binding, Body, ColumnRef, FromItem, QueryPosition};
use crate::analyze::calls::Call;
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::analyze::distinct_pushdown::is_grouped_as_string;
use crate::args::ValueSource;
use crate::plan::select::merge::planner::MergePlanner;
use catalog::definition::TableDefinition;
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{Expr, Value};

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// Plans the outermost SELECT, if its subqueries are all in conditions, which each shard evaluates.
    pub(super) fn whole_statement(&self) -> Option<PartialSelect> {
        // The shards get only FROM and WHERE, whose names a preceding WITH could redefine.
        let has_names = !self.query.ctes.is_empty();
        let is_alone = self.computed_pieces()?.iter().all(|p| p.queries.is_empty());
        self.part().filter(|_| is_alone && !has_names)
    }

    /// Plans a SELECT anywhere in a statement, if it depends only on the rows of one sharded table.
    pub(in crate::plan::select::merge) fn inner_part(&self) -> Option<PartialSelect> {
        let (a, block) = (self.a, self.block);
        let [instance] = block.instances[..] else {
            return None;
        };
        a.instances[instance].sharding()?;
        let is_own = |c: &ColumnRef<'_>| match c.binding {
            Binding::Instance(i) => i == instance,
            Binding::Item(_) => true,
            Binding::Unknown => false,
        };
        let mut all = self.computed_pieces()?.into_iter().chain(&block.conditions);
        let is_of_row = |p: &AnalyzedExpr<'_>| {
            p.queries.is_empty() && !p.has_unresolved && a.properties(p).is_row_local()
        };
        if !all.all(|p| p.columns.iter().all(is_own)) || !block.conditions.iter().all(is_of_row) {
            return None;
        }
        self.part()
            .filter(|p| !p.has_average() || self.gives_decimals())
    }

    /// False under IN and ANY, where a server may compare an average as a floating-point number.
    fn gives_decimals(&self) -> bool {
        let mut query = self.query;
        while let QueryPosition::Operand(around) = query.position {
            query = &self.a.queries[around];
        }
        !matches!(query.position, QueryPosition::Expression(_)) || self.a.is_scalar_subquery(query)
    }

    /// The expressions that are evaluated on the groups; `None` if the select list has a `*`.
    fn computed_pieces(&self) -> Option<Vec<&'s AnalyzedExpr<'a>>> {
        let block = self.block;
        let items = (0..block.items.len()).map(|n| self.item(n));
        let mut out: Vec<&AnalyzedExpr<'_>> = items.collect::<Option<_>>()?;
        out.extend(block.group_by.iter().chain(&block.having));
        // The ORDER BY of a UNION does not belong to the block.
        if matches!(self.query.body, Body::Block(_)) {
            out.extend(self.query.order_by.iter().map(|o| &o.value));
        }
        Some(out)
    }

    fn part(&self) -> Option<PartialSelect> {
        let block = self.block;
        let [FromItem::Instance(id)] = block.from[..] else {
            return None;
        };
        if block.is_distinct() || self.has_windows() {
            return None;
        }
        let instance = &self.a.instances[id];
        let table = instance.table()?;
        let clauses = block.clauses?;
        let from = clauses.from?.whole;
        let end = clauses.conditions.map_or(from.end, |c| c.whole.end);
        let mut out = PartialSelect {
            instance: id,
            table: table.name.clone(),
            alias: instance.label.clone(),
            columns: Vec::new(),
            calls: Vec::new(),
            counted: Vec::new(),
            positions: block
                .group_by
                .iter()
                .filter_map(|g| self.position(g))
                .collect(),
            source: TokenRange::new(from.start, end),
        };
        for expression in self.computed_pieces()? {
            self.add_piece(expression, &table.definition, &mut out)?;
        }
        let is_new = |c: &GroupColumn| out.columns.iter().all(|g| g.name != c.name);
        out.counted.retain(is_new);
        let names = out.columns.iter().chain(&out.counted).map(|c| &c.name);
        let is_plain = names
            .chain([&out.alias, &out.table.database])
            .all(|n| n.is_ascii());
        // Empty input yields one group, or none with GROUP BY; the shards' query must do the same.
        let has_groups = block.group_by.is_empty() || !out.columns.is_empty();
        (is_plain && has_groups && !out.calls.is_empty()).then_some(out)
    }

    /// Adds the columns and aggregates that `expression` needs to `out`; `None` if it is unsupported.
    fn add_piece(
        &self,
        expression: &'s AnalyzedExpr<'a>,
        definition: &TableDefinition,
        out: &mut PartialSelect,
    ) -> Option<()> {
        if expression.has_unresolved || expression.is_unrecognized || expression.reads_variables {
            return None;
        }
        let (mut calls, mut places) = (Vec::new(), Vec::new());
        let aggregates = expression.calls.iter().map(|c| &self.a.calls[*c]);
        for call in aggregates.filter(|c| c.is_aggregate()) {
            places.push(call.tokens?);
            if call.is_distinct {
                self.add_counted(call, expression, definition, out)?
            } else {
                calls.push(self.aggregate_of(call, expression, definition)?)
            }
        }
        let is_inside = |t: &TokenRange| places.iter().any(|o| o != t && o.holds(*t));
        let stands_apart = |q: &usize| {
            let query = &self.a.queries[*q];
            query.outer.is_empty() && query.tokens.is_some_and(|t| !is_inside(&t))
        };
        if places.iter().any(is_inside)
            || !expression.queries.iter().all(stands_apart)
            || !self.keeps_averages(expression, &calls)
        {
            return None;
        }
        let is_group = self.is_group(expression);
        for column in &expression.columns {
            if column.tokens.is_some_and(|t| is_inside(&t)) {
                continue;
            }
            match column.binding {
                Binding::Item(_) => {}
                Binding::Instance(_) if is_group || self.is_grouped_by(column) => {
                    let name = &column.name.last()?.value;
                    let column = group_column(definition, name, self.is_grouped_by(column))?;
                    if !out.columns.contains(&column) {
                        out.columns.push(column);
                    }
                }
                _ => return None,
            }
        }
        for call in calls {
            if !out.calls.contains(&call) {
                out.calls.push(call);
            }
        }
        Some(())
    }

    /// `COUNT(DISTINCT a, b)` is not rewritten; the shards also group by these columns.
    fn add_counted(
        &self,
        call: &Call,
        expression: &AnalyzedExpr<'_>,
        definition: &TableDefinition,
        out: &mut PartialSelect,
    ) -> Option<()> {
        if !call.name.eq_ignore_ascii_case("COUNT") {
            return None;
        }
        for column in self.a.plain_arguments(call, expression)? {
            let name = &column.name.last()?.value;
            let own = column.binding == Binding::Instance(out.instance);
            // Servers count long strings by all their bytes, but may group them by a prefix.
            is_grouped_as_string(definition.column(name)?)?;
            let column = group_column(definition, name, true).filter(|_| own)?;
            if !out.counted.contains(&column) {
                out.counted.push(column);
            }
        }
        Some(())
    }

    /// True if no average is converted to floating point. For that, a server uses more digits than it
    /// displays, and more than a quotient of sums has.
    fn keeps_averages(&self, expression: &AnalyzedExpr<'_>, aggregates: &[Aggregate]) -> bool {
        const DECIMAL: [&str; 6] = ["COALESCE", "IFNULL", "NULLIF", "IF", "ROUND", "TRUNCATE"];
        if !aggregates.iter().any(|a| a.function == "AVG") {
            return true;
        }
        let calls = expression.calls.iter().map(|c| &self.a.calls[*c]);
        let mut others = calls.filter(|c| !c.is_aggregate());
        let is_decimal = |c: &Call| DECIMAL.iter().any(|d| c.name.eq_ignore_ascii_case(d));
        let Some(range) = expression.tokens else {
            return false;
        };
        let mut tokens = (range.start..range.end).filter(|at| {
            let token = TokenRange::new(*at, *at + 1);
            !aggregates.iter().any(|a| a.whole.holds(token))
        });
        let may_be_double = |at: u32| {
            let kind = self.a.tokens.get(at as usize).map(|t| t.kind);
            matches!(
                kind,
                Some(TokenKind::Float | TokenKind::Str | TokenKind::Param)
            )
        };
        let text = expression.expr.to_string().to_ascii_uppercase();
        let is_cast = [" DOUBLE", " FLOAT", " REAL"]
            .iter()
            .any(|t| text.contains(t));
        others.all(is_decimal)
            && !tokens.any(may_be_double)
            && !is_cast
            && expression.queries.is_empty()
    }

    /// The position in `GROUP BY 2`: its source, and its value in this text.
    fn position(&self, group: &AnalyzedExpr<'_>) -> Option<(ValueSource, u64)> {
        let Expr::Value(value) = group.expr else {
            return None;
        };
        let Value::Number(digits, _) = &value.value else {
            return None;
        };
        source(self.a.tokens, group.expr).zip(digits.parse().ok())
    }

    /// Resolves a GROUP BY position or alias to its expression.
    fn grouped_by(&self, group: &'s AnalyzedExpr<'a>) -> Option<&'s AnalyzedExpr<'a>> {
        match self.position(group) {
            Some((_, n)) => self.item(usize::try_from(n).ok()?.checked_sub(1)?),
            None => self.resolve_alias(group),
        }
    }

    /// True if `expression` is a GROUP BY expression, or is written identically.
    fn is_group(&self, expression: &AnalyzedExpr<'_>) -> bool {
        let mut groups = self.block.group_by.iter();
        groups.any(|g| {
            let resolved = self.grouped_by(g);
            std::ptr::eq(g, expression) || resolved.is_some_and(|m| m.expr == expression.expr)
        })
    }

    /// True if GROUP BY lists the column itself.
    fn is_grouped_by(&self, column: &ColumnRef<'_>) -> bool {
        let last = |c: &ColumnRef<'_>| c.name.last().map(|n| n.value.to_lowercase());
        let mut groups = self
            .block
            .group_by
            .iter()
            .filter_map(|g| self.grouped_by(g));
        groups.any(|g| g.plain_column().is_some_and(|c| last(c) == last(column)))
    }

    /// Plans a decomposable aggregate: one that can be computed from its values over subsets of the rows.
    fn aggregate_of(
        &self,
        call: &'s Call,
        expression: &AnalyzedExpr<'_>,
        definition: &TableDefinition,
    ) -> Option<Aggregate> {
        let (whole, arguments) = (call.tokens?, call.arguments?);
        if self.hides_digits(expression, arguments) || self.has_params(whole) {
            return None;
        }
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let known = [
            "SUM", "COUNT", "AVG", "MIN", "MAX", "BIT_AND", "BIT_OR", "BIT_XOR",
        ];
        let function = *known.iter().find(|k| **k == name)?;
        if matches!(function, "MIN" | "MAX") {
            // Which of several equal strings a server returns depends on the row order.
            let inside = |c: &&ColumnRef<'_>| c.tokens.is_some_and(|t| arguments.holds(t));
            for column in expression.columns.iter().filter(inside) {
                let name = &column.name.last()?.value;
                let by = crate::analyze::comparison::of_column(definition, name)?;
                let is_datetime = definition.column(name)?.data_type.starts_with("timestamp");
                if is_datetime || !matches!(by, Comparison::Value | Comparison::Bytes) {
                    return None;
                }
            }
        }
        Some(Aggregate {
            function,
            whole,
            arguments,
        })
    }
}

/// The grouping column `name`, if its values survive a round trip through a temporary table.
fn group_column(definition: &TableDefinition, name: &str, is_plain: bool) -> Option<GroupColumn> {
    let column = definition.column(name)?;
    let is = |kinds: &[&str]| kinds.iter().any(|k| column.data_type.starts_with(k));
    let is_text = is(&["char", "varchar"]);
    let exact = [
        "tinyint",
        "smallint",
        "mediumint",
        "int",
        "bigint",
        "decimal",
        "date",
        "time(",
        "year",
        "binary",
        "varbinary",
    ];
    let known = column.data_type == "time" || is(&exact) || is_text && is_plain;
    known.then(|| GroupColumn {
        name: column.name.clone(),
        is_text,
    })
}
