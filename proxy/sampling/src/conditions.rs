//! Finds the conditions of a statement that an index could serve, for each of its tables.

use catalog::{Catalog, SameName, Table};
use sql::name_case::stored_name;
use sql::{Flavor, LexMode, Lexed};
use sqlparser::ast::{
    BinaryOperator as Op, Expr, JoinConstraint, JoinOperator, OrderByKind, Query, Select,
    Statement, TableFactor, TableWithJoins, Value, Visit, Visitor, visit_expressions,
};
use std::ops::ControlFlow;
use std::sync::Arc;

/// How a condition restricts a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Restriction {
    /// To constants.
    Equal,
    /// To the value of another table's column.
    Joined,
    Range,
    /// To the first rows in its order, by ORDER BY with LIMIT.
    First,
}

/// A table of a statement, with its restricted columns.
#[derive(Debug, Clone)]
pub(crate) struct FilteredTable {
    /// The name in the server's plan.
    pub alias: String,
    pub table: Arc<Table>,
    pub columns: Vec<(Restriction, String)>,
}

struct Collector<'a> {
    catalog: &'a Catalog,
    database: &'a str,
    tables: Vec<FilteredTable>,
    /// The top-level conjuncts of all WHERE and ON clauses.
    conditions: Vec<Expr>,
    /// The columns of USING clauses.
    using: Vec<String>,
    /// The first sort key of each ORDER BY with LIMIT.
    sort_keys: Vec<Expr>,
}

/// Returns the catalog's tables in a statement; none if it cannot be parsed.
pub(crate) fn filtered_tables(
    text: &str,
    database: &str,
    catalog: &Catalog,
    flavor: Flavor,
) -> Vec<FilteredTable> {
    let text = text.as_bytes();
    let mode = LexMode::default();
    let lexed = Lexed::new(text, mode, flavor).ok();
    let parsed = lexed.and_then(|lexed| sql::parse::parse(text, &lexed.tokens, mode).ok());
    let mut found = Collector {
        catalog,
        database,
        tables: Vec::new(),
        conditions: Vec::new(),
        using: Vec::new(),
        sort_keys: Vec::new(),
    };
    if let Some(parsed) = parsed.filter(|parsed| parsed.hazard.is_none()) {
        let _ = parsed.ast.visit(&mut found);
    }
    for condition in std::mem::take(&mut found.conditions) {
        found.apply(&condition);
    }
    for key in std::mem::take(&mut found.sort_keys) {
        found.restrict(&key, Restriction::First, None);
    }
    for table in &mut found.tables {
        let shared = found
            .using
            .iter()
            .filter_map(|name| table.table.definition.column(name));
        table
            .columns
            .extend(shared.map(|c| (Restriction::Joined, c.name.clone())));
    }
    found.tables
}

impl Visitor for Collector<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        match statement {
            Statement::Update(update) => {
                self.add_clauses([&update.table], update.selection.as_ref())
            }
            Statement::Delete(delete) => self.add_clauses([], delete.selection.as_ref()),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let order = query
            .order_by
            .as_ref()
            .filter(|_| query.limit_clause.is_some());
        if let Some(OrderByKind::Expressions(keys)) = order.map(|order| &order.kind) {
            self.sort_keys
                .extend(keys.first().map(|key| key.expr.clone()));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.add_clauses(&select.from, select.selection.as_ref());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, .. } = factor {
            let stored = |name: &str| stored_name(name, self.catalog.lower_case_names).into_owned();
            let mut parts = name
                .0
                .iter()
                .rev()
                .filter_map(|part| Some(&*part.as_ident()?.value));
            let name = parts.next().unwrap_or_default();
            let database = parts.next().unwrap_or(self.database);
            if let Some(table) = self
                .catalog
                .table(&stored(database), &stored(name))
                .filter(|t| !t.is_view())
            {
                self.tables.push(FilteredTable {
                    alias: alias
                        .as_ref()
                        .map_or(name, |alias| &alias.name.value)
                        .to_string(),
                    table: table.clone(),
                    columns: Vec::new(),
                });
            }
        }
        ControlFlow::Continue(())
    }
}

fn literal(expr: &Expr) -> Option<&Value> {
    match expr {
        Expr::Value(value) => Some(&value.value),
        _ => None,
    }
}

impl Collector<'_> {
    fn add_clauses<'t>(
        &mut self,
        from: impl IntoIterator<Item = &'t TableWithJoins>,
        filter: Option<&'t Expr>,
    ) {
        use JoinOperator::*;
        let mut todo = Vec::from_iter(filter);
        for join in from.into_iter().flat_map(|table| &table.joins) {
            let (Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on)
            | CrossJoin(on) | StraightJoin(on)) = &join.join_operator
            else {
                continue;
            };
            match on {
                JoinConstraint::On(condition) => todo.push(condition),
                JoinConstraint::Using(names) => {
                    let names = names.iter().filter_map(|name| name.0.last()?.as_ident());
                    self.using.extend(names.map(|name| name.value.clone()));
                }
                _ => {}
            }
        }
        while let Some(condition) = todo.pop() {
            match condition {
                Expr::Nested(inner) => todo.push(inner),
                Expr::BinaryOp {
                    left,
                    op: Op::And,
                    right,
                } => todo.extend([&**right, left]),
                other => self.conditions.push(other.clone()),
            }
        }
    }

    /// The index of the table that has this column, and the column's name; `None` unless exactly one has.
    fn column(&self, expr: &Expr) -> Option<(usize, String)> {
        let (alias, name) = match expr {
            Expr::Identifier(name) => (None, name),
            Expr::CompoundIdentifier(parts) => (parts.iter().nth_back(1), parts.last()?),
            _ => return None,
        };
        let tables = self.tables.iter().enumerate();
        let named = tables.filter(|(_, t)| alias.is_none_or(|alias| t.alias.is_name(&alias.value)));
        let mut having = named
            .filter_map(|(n, t)| Some((n, t.table.definition.column(&name.value)?.name.clone())));
        having.next().filter(|_| having.next().is_none())
    }

    /// Records that `column` is compared with `operand`.
    fn restrict(&mut self, column: &Expr, mut restriction: Restriction, operand: Option<&Expr>) {
        let Some((n, name)) = self.column(column) else {
            return;
        };
        let mut uses = Vec::new();
        let _ = visit_expressions(&operand.cloned(), |expr| {
            uses.extend(self.column(expr).map(|(table, _)| table));
            ControlFlow::<()>::Continue(())
        });
        let table = &mut self.tables[n];
        let is_string = table
            .table
            .definition
            .column(&name)
            .is_some_and(|c| !c.collation.is_empty());
        // The server converts the column to a number, so that no index applies.
        let is_converted =
            is_string && matches!(operand.and_then(literal), Some(Value::Number(..)));
        if is_converted
            || uses.contains(&n)
            || !uses.is_empty() && restriction == Restriction::Range
        {
            return;
        }
        if !uses.is_empty() {
            restriction = Restriction::Joined;
        }
        table.columns.push((restriction, name));
    }

    fn apply(&mut self, condition: &Expr) {
        match condition {
            Expr::BinaryOp { left, op, right } => {
                let restriction = match op {
                    Op::Eq | Op::Spaceship => Restriction::Equal,
                    Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => Restriction::Range,
                    _ => return,
                };
                self.restrict(left, restriction, Some(right));
                self.restrict(right, restriction, Some(left));
            }
            Expr::InList {
                expr,
                list,
                negated: false,
            } => self.restrict(expr, Restriction::Equal, list.first()),
            Expr::IsNull(expr) => self.restrict(expr, Restriction::Equal, None),
            Expr::Between {
                expr,
                negated: false,
                low,
                ..
            } => self.restrict(expr, Restriction::Range, Some(low)),
            Expr::Like {
                expr,
                negated: false,
                pattern,
                ..
            } => {
                let pattern = literal(pattern).and_then(|value| value.clone().into_string());
                if pattern.is_some_and(|text| !text.starts_with(['%', '_'])) {
                    self.restrict(expr, Restriction::Range, None);
                }
            }
            _ => {}
        }
    }
}
