//! Decides whether the aggregates of a SELECT can be computed from per-shard aggregates.

use super::{Aggregate, GroupColumn, PartialSelect, Reference, Source, TABLE};
use crate::analyze::Analysis;
use crate::analyze::block::{
    AnalyzedExpr, Binding, Block, BlockId, Body, ColumnRef, FromItem, Query, QueryPosition,
};
use crate::analyze::calls::Call;
use crate::analyze::column_origin::Origin;
use crate::analyze::comparison::{Comparison, of_column};
use crate::analyze::distinct_pushdown::is_grouped_as_string;
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::tie_breakers;
use crate::analyze::semi_join::{JoinKeyType, operands};
use crate::plan::select::merge::planner::MergePlanner;
use catalog::SameName;
use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_qualified;
use sql::{TokenKind, TokenRange};

/// The reason why the shards must group by a column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnRole {
    /// GROUP BY uses it.
    Shown,
    /// It is an argument of `COUNT(DISTINCT ...)`, which is not rewritten.
    Counted,
    /// An equality with a column of the same type uses it.
    JoinKey,
    /// Another condition with other tables uses it, or a subquery selects it. It gets no index: MariaDB would
    /// convert the other value to the index's type, and so find 1 for 1.2.
    Compared,
}

impl ColumnRole {
    fn is_joined(self) -> bool {
        matches!(self, Self::JoinKey | Self::Compared)
    }
}

/// Builds one fragment of a partial aggregation.
pub(in crate::plan::select) struct PartialPlanner<'s, 'a> {
    a: &'s Analysis<'a>,
    query: &'s Query<'a>,
    block: &'s Block<'a>,
    values: MergePlanner<'s, 'a>,
    /// The block's instances that belong to the source.
    own: Vec<TableInstanceId>,
    out: PartialSelect,
}

impl<'s, 'a> PartialPlanner<'s, 'a> {
    /// Plans a grouped SELECT whose FROM and WHERE each shard can evaluate alone.
    pub(super) fn colocated_block(
        analysis: &'s Analysis<'a>,
        id: BlockId,
    ) -> Option<PartialSelect> {
        Self::block(analysis, id).filter(|_| analysis.has_colocated_source(id))
    }

    /// Plans a grouped SELECT that does not depend on the rest of the statement, wherever its rows are.
    pub(in crate::plan::select) fn block(
        analysis: &'s Analysis<'a>,
        id: BlockId,
    ) -> Option<PartialSelect> {
        let block = &analysis.blocks[id];
        let from = block.clauses?.from?.whole;
        let end = block.clauses?.conditions.map_or(from.end, |c| c.whole.end);
        let tokens = TokenRange::new(from.start, end);
        let mut planner = Self::new(analysis, id, Source::Block { tokens, from })?;
        let is_independent = |e: &&AnalyzedExpr<'_>| {
            e.instances
                .iter()
                .all(|i| planner.out.instances.contains(i))
                && (!e.has_unresolved || block.outer_block.is_none())
        };
        let inner = analysis
            .blocks
            .iter()
            .filter(|b| b.tokens().is_none_or(|t| tokens.holds(t)));
        let inner_items = inner.clone().flat_map(|b| &b.items);
        let mut expressions = block.source_conditions();
        expressions.extend(inner.flat_map(Block::expressions));
        let is_steady = |e: &AnalyzedExpr<'_>| {
            !e.reads_variables && !analysis.properties(e).effects.differs_between_shards()
        };
        // The temporary table is defined without parameter values, so they must not determine its types.
        let mut typed_by_params = inner_items
            .filter_map(|item| item.tokens)
            .filter(|t| from.holds(*t));
        if !expressions
            .iter()
            .all(|e| is_independent(e) && is_steady(e))
            || typed_by_params.any(|t| planner.values.has_params(t))
            || analysis.depends_on_context(tokens)
        {
            return None;
        }
        planner.add_groups()?;
        // Empty input yields one group, or none with GROUP BY; the shards' query must do the same.
        let has_groups =
            block.group_by.is_empty() || planner.out.columns.iter().any(|c| c.is_shown);
        // DISTINCT pushdown covers a single table without aggregates.
        let reduces = !planner.out.calls.is_empty()
            || planner.own.len() > 1 && !planner.out.columns.is_empty();
        planner.finish().filter(|_| has_groups && reduces)
    }

    /// Plans the grouping of one table by the columns that its SELECT joins or groups by. The SELECT must
    /// aggregate only that table, or be a subquery for which duplicates do not matter.
    pub(super) fn table(
        analysis: &'s Analysis<'a>,
        table_instance_id: TableInstanceId,
    ) -> Option<PartialSelect> {
        let id = analysis.instances[table_instance_id].block;
        let tokens = analysis.instances[table_instance_id].tokens?;
        let block = &analysis.blocks[id];
        // On the nullable side of an outer join, a row that is filtered out would come back as NULLs.
        let is_pushed = |c: &AnalyzedExpr<'_>| {
            !analysis.is_on_nullable_side(table_instance_id)
                && c.instances == [table_instance_id]
                && c.queries.is_empty()
                && !c.has_unresolved
                && analysis.properties(c).is_row_local()
        };
        let pushed = block.conditions.iter().filter(|c| is_pushed(c));
        let mut conditions: Vec<_> = pushed.map(|c| c.tokens).collect::<Option<_>>()?;
        // These add the conjuncts of ON.
        for predicate in analysis.pushdown_predicates(table_instance_id) {
            if predicate.is_row_local && !conditions.contains(&predicate.tokens) {
                conditions.push(predicate.tokens);
            }
        }
        let mut planner = Self::new(analysis, id, Source::Table { tokens, conditions })?;
        let is_correlated =
            |q: &Query<'_>| q.outer.contains(&table_instance_id) || q.has_unresolved;
        if block.from.iter().any(FromItem::has_implicit_columns)
            || analysis.queries.iter().any(is_correlated)
        {
            return None;
        }
        let mut joined = block.source_conditions();
        joined.retain(|c| !c.tokens.is_some_and(|t| planner.out.source.holds(t)));
        if !block.group_by.is_empty() || analysis.combines_rows(block) {
            planner.add_groups()?;
        } else {
            let query = planner.query;
            let is_exists = analysis.is_under_exists(block);
            let items = (0..block.items.len()).map(|n| block.value(n));
            let has_wildcard = items.clone().any(|item| item.is_none());
            let needs_any_row = is_exists && query.order_by.is_empty() && query.offset.is_none();
            let is_limited = !(query.expressions().is_empty() || needs_any_row);
            if !analysis.is_set(query)
                || is_limited
                || !block.having.is_empty()
                || has_wildcard && !is_exists
            {
                return None;
            }
            joined.extend(items.flatten());
        }
        for expression in joined {
            let role = planner.role_in(expression);
            for column in &expression.columns {
                if column.binding == Binding::Instance(table_instance_id) {
                    planner.add_column(column, role)?;
                }
            }
        }
        planner
            .finish()
            .filter(|p| p.columns.iter().any(|c| c.is_joined))
    }

    fn new(analysis: &'s Analysis<'a>, id: BlockId, source: Source) -> Option<Self> {
        let values = MergePlanner::of_block(analysis, id)?;
        let query = values.query;
        let block = values.block;
        let is_inside = |i: &usize| {
            analysis.instances[*i]
                .tokens
                .is_some_and(|t| source.tokens().holds(t))
        };
        let instances = Vec::from_iter((0..analysis.instances.len()).filter(is_inside));
        let own = Vec::from_iter(block.instances.iter().copied().filter(is_inside));
        let table = instances
            .iter()
            .find_map(|i| analysis.instances[*i].table())?;
        let out = PartialSelect {
            block: id,
            database: table.name.database.clone(),
            alias: match own[..] {
                [only] => analysis.instances[only].label.clone(),
                _ => TABLE.to_string(),
            },
            source,
            instances,
            columns: Vec::new(),
            references: Vec::new(),
            calls: Vec::new(),
        };
        let is_plain = !block.is_distinct() && !values.has_windows() && block.windows.is_empty();
        is_plain.then_some(Self {
            a: analysis,
            query,
            block,
            values,
            own,
            out,
        })
    }

    /// The role of the columns in a join condition, or in the select list of a subquery.
    fn role_in(&self, expression: &AnalyzedExpr<'a>) -> ColumnRole {
        let is_equality = operands(expression.expr).is_some_and(|(a, b)| is_name(a) && is_name(b));
        let stored = |n: usize| Some(self.stored_column(expression.columns.get(n)?)?.1);
        let is_alike = |(a, b): (&Column, &Column)| {
            a.data_type == b.data_type && a.collation == b.collation
                || JoinKeyType::of_both(a, b).is_some()
        };
        if is_equality && stored(0).zip(stored(1)).is_some_and(is_alike) {
            ColumnRole::JoinKey
        } else {
            ColumnRole::Compared
        }
    }

    fn finish(self) -> Option<PartialSelect> {
        let out = &self.out;
        let names = out.columns.iter().map(|c| &c.qualified);
        let is_ascii = names
            .chain([&out.alias, &out.database])
            .all(|n| n.is_ascii());
        (is_ascii && (!out.has_average() || self.gives_decimals())).then_some(self.out)
    }

    /// False under IN and ANY, where a server may compare an average as a floating-point number.
    fn gives_decimals(&self) -> bool {
        let mut query = self.query;
        while let QueryPosition::Operand(around) = query.position {
            query = &self.a.queries[around];
        }
        !matches!(query.position, QueryPosition::Expression(_)) || self.a.is_scalar_subquery(query)
    }

    /// Adds the columns and aggregates of all expressions that are evaluated on the groups.
    fn add_groups(&mut self) -> Option<()> {
        let block = self.block;
        let items = (0..block.items.len()).map(|n| block.value(n));
        let mut expressions: Vec<&AnalyzedExpr<'_>> = items.collect::<Option<_>>()?;
        expressions.extend(block.group_by.iter().chain(&block.having));
        // The ORDER BY of a UNION does not belong to the block.
        if matches!(self.query.body, Body::Block(_)) {
            expressions.extend(self.query.order_by.iter().map(|o| &o.value));
        }
        expressions
            .into_iter()
            .try_for_each(|e| self.add_expression(e))
    }

    fn add_expression(&mut self, expression: &'s AnalyzedExpr<'a>) -> Option<()> {
        if expression.has_unresolved || expression.is_unrecognized || expression.reads_variables {
            return None;
        }
        let a = self.a;
        let mut calls = Vec::new();
        let mut places = Vec::new();
        let aggregates = a.calls_of(expression);
        for call in aggregates.filter(|c| c.is_aggregate()) {
            places.push(call.tokens?);
            if call.is_distinct {
                // Strings that are equal under their collation count once, whichever a shard returns.
                call.name.eq_ignore_ascii_case("COUNT").then_some(())?;
                for column in a.plain_arguments(call, expression)? {
                    self.add_column(column, ColumnRole::Counted)?;
                }
            } else {
                calls.push(self.aggregate_of(call, expression)?)
            }
        }
        let is_inside = |t: &TokenRange| places.iter().any(|o| o != t && o.holds(*t));
        let stands_apart = |q: &usize| {
            let query = &a.queries[*q];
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
            match column.binding {
                _ if is_inside(&column.tokens?) => {}
                Binding::Item(_) => {}
                Binding::Instance(i) if self.own.contains(&i) => {
                    (is_group || self.is_grouped_by(column)).then_some(())?;
                    self.add_column(column, ColumnRole::Shown)?;
                }
                // The value must not depend on which row of a group a server takes.
                Binding::Instance(i)
                    if is_group || self.is_grouped_by(column) || self.is_grouped_by_key(i) => {}
                _ => return None,
            }
        }
        self.out.calls.extend(calls);
        Some(())
    }

    /// Makes the shards group by a column, if its values survive a round trip through a temporary table.
    fn add_column(&mut self, column: &ColumnRef<'a>, role: ColumnRole) -> Option<()> {
        let i = column.instance()?;
        let own_name = &column.name.last().filter(|_| self.own.contains(&i))?.value;
        let is_text = match (self.stored_column(column), self.values.origin(column)?) {
            (Some((_, stored)), _) => is_text_group(stored, role)?,
            (None, Origin::Value(value))
                if self.values.is_number(value) && !self.values.is_divided(column) =>
            {
                false
            }
            (None, _) => return None,
        };
        if is_text && role == ColumnRole::Shown && !self.is_grouped_by(column) {
            return None;
        }
        let qualified = quote_qualified(&self.a.instances[i].label, own_name);
        let columns = &mut self.out.columns;
        let known = columns.iter().position(|c| c.qualified.is_name(&qualified));
        let at = known.unwrap_or_else(|| {
            let name = if columns.iter().any(|c| c.name.is_name(own_name)) {
                format!("__shardwright_group_{}", columns.len())
            } else {
                own_name.clone()
            };
            columns.push(GroupColumn {
                qualified,
                name,
                is_text,
                is_shown: false,
                is_joined: false,
                may_be_indexed: true,
            });
            columns.len() - 1
        });
        columns[at].is_shown |= role == ColumnRole::Shown;
        columns[at].is_joined |= role.is_joined();
        columns[at].may_be_indexed &= role != ColumnRole::Compared;
        if self.own.len() > 1 {
            let is_item = self
                .block
                .items
                .iter()
                .any(|item| item.tokens == column.tokens);
            self.out.references.push(Reference {
                tokens: column.tokens?,
                column: at,
                alias: (is_item && columns[at].name != *own_name).then(|| own_name.clone()),
            });
        }
        Some(())
    }

    /// The table column that a reference returns unchanged, also through derived tables.
    fn stored_column(&self, column: &ColumnRef<'a>) -> Option<(&'s TableDefinition, &'s Column)> {
        match self.values.origin(column)? {
            Origin::Column(i) => {
                let definition = &*self.a.instances[i].table()?.definition;
                Some((definition, definition.column(&column.name.last()?.value)?))
            }
            Origin::Value(value) => self.stored_column(value.plain_column()?),
        }
    }

    /// True if no average is converted to floating point. For that, a server uses more digits than it
    /// displays, and more than a quotient of sums has.
    fn keeps_averages(&self, expression: &AnalyzedExpr<'_>, aggregates: &[Aggregate]) -> bool {
        const DECIMAL: [&str; 6] = ["COALESCE", "IFNULL", "NULLIF", "IF", "ROUND", "TRUNCATE"];
        if !aggregates.iter().any(|a| a.function == "AVG") {
            return true;
        }
        let calls = self.a.calls_of(expression);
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

    /// The GROUP BY expressions, with aliases and ordinals resolved.
    fn groups(&self) -> impl Iterator<Item = &'s AnalyzedExpr<'a>> {
        self.block
            .group_by
            .iter()
            .filter_map(|g| self.values.resolve_alias(g))
    }

    /// True if `expression` is a GROUP BY expression, or is written identically.
    fn is_group(&self, expression: &AnalyzedExpr<'_>) -> bool {
        self.block
            .group_by
            .iter()
            .any(|g| std::ptr::eq(g, expression))
            || self.groups().any(|g| g.expr == expression.expr)
    }

    /// True if GROUP BY lists the column itself.
    fn is_grouped_by(&self, column: &ColumnRef<'_>) -> bool {
        column
            .name
            .last()
            .is_some_and(|name| self.is_grouped_by_name(column.binding, &name.value))
    }

    fn is_grouped_by_name(&self, binding: Binding, name: &str) -> bool {
        let mut columns = self.groups().filter_map(AnalyzedExpr::plain_column);
        columns
            .any(|c| c.binding == binding && c.name.last().is_some_and(|n| n.value.is_name(name)))
    }

    /// True if GROUP BY lists the primary key of an instance.
    fn is_grouped_by_key(&self, id: TableInstanceId) -> bool {
        let key = self.a.instances[id]
            .table()
            .map_or(&[][..], |t| tie_breakers(&t.definition));
        !key.is_empty()
            && key
                .iter()
                .all(|c| self.is_grouped_by_name(Binding::Instance(id), c))
    }

    /// Plans a decomposable aggregate: one that can be computed from its values over subsets of the rows.
    fn aggregate_of(&self, call: &'s Call, expression: &AnalyzedExpr<'a>) -> Option<Aggregate> {
        let whole = call.tokens?;
        let arguments = call.arguments?;
        if self.values.hides_digits(expression, arguments) || self.values.has_params(whole) {
            return None;
        }
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let known = [
            "SUM", "COUNT", "AVG", "MIN", "MAX", "BIT_AND", "BIT_OR", "BIT_XOR",
        ];
        let function = *known.iter().find(|k| **k == name)?;
        // A row that an outer join adds for a missing group has no partial values, so it must not count.
        let may_be_missing = matches!(self.out.source, Source::Table { .. })
            && self.own.iter().any(|i| self.a.is_on_nullable_side(*i));
        let is_column = |c: &ColumnRef<'_>| c.tokens == Some(arguments);
        if may_be_missing && !expression.columns.iter().any(is_column) {
            return None;
        }
        let inside = |c: &&ColumnRef<'_>| c.tokens.is_none_or(|t| arguments.holds(t));
        for column in expression.columns.iter().filter(inside) {
            matches!(column.binding, Binding::Instance(i) if self.own.contains(&i)).then_some(())?;
            if matches!(function, "MIN" | "MAX") && !self.has_unique_extreme(column) {
                return None;
            }
        }
        Some(Aggregate {
            function,
            whole,
            arguments,
        })
    }

    /// False for strings, of which a server returns whichever equal value it reads first, and for types whose
    /// order a temporary table may change.
    fn has_unique_extreme(&self, column: &ColumnRef<'a>) -> bool {
        match (self.stored_column(column), self.values.origin(column)) {
            (Some((table, stored)), _) => {
                matches!(
                    of_column(table, &stored.name),
                    Some(Comparison::Value | Comparison::Bytes)
                )
            }
            (None, Some(Origin::Value(value))) => self.values.is_number(value),
            (None, _) => false,
        }
    }
}

/// Whether a grouping column is a character string; `None` if the shards cannot group by it exactly.
fn is_text_group(column: &Column, role: ColumnRole) -> Option<bool> {
    if role != ColumnRole::Shown {
        // Servers compare long strings by all their bytes, but may group them by a prefix.
        is_grouped_as_string(column)?;
    }
    match column.base_type() {
        "char" | "varchar" if role.is_joined() && column.may_change_in_utf8() => None,
        "char" | "varchar" => Some(true),
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "date"
        | "datetime" | "time" | "year" | "binary" | "varbinary" => Some(false),
        _ => None,
    }
}
