//! DISTINCT pushdown: finds tables whose duplicate rows cannot affect the result. This applies under
//! DISTINCT, in operands of UNION, INTERSECT and EXCEPT, in IN subqueries, and under duplicate-insensitive
//! aggregates. The first row with each value represents all of them.

use crate::analyze::Analysis;
use crate::analyze::block::{
    AnalyzedExpr, Binding, Block, BlockId, Body, ColumnRef, FromItem, Query, QueryId, QueryPosition,
};
use crate::analyze::calls::Call;
use crate::analyze::comparison::is_quiet;
use crate::analyze::instance::TableInstanceId;
use catalog::definition::{Column, TableDefinition, UniqueKey};
use sql::{Op, TokenKind, TokenRange};
use sqlparser::ast::{Expr, SetOperator};

/// The longest string, in characters, that servers group by in full: at four bytes each it fits
/// max_sort_length.
const CHARS_MAX: u32 = 255;

/// Describes how to deduplicate the rows of an instance that satisfy all its pushed predicates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DistinctPushdown {
    /// The columns that distinguish rows, each with true for a character string. Strings are distinct if
    /// their bytes differ.
    pub columns: Vec<(String, bool)>,
    /// The primary key columns, in whose order a server finds rows.
    pub key: Vec<String>,
    /// The primary key is a single integer column.
    pub has_integer_key: bool,
}

impl<'a> Analysis<'a> {
    /// The DISTINCT pushdown for an instance; `None` if duplicates may affect the result or cannot occur.
    pub fn distinct_pushdown(
        &self,
        table_instance_id: TableInstanceId,
    ) -> Option<DistinctPushdown> {
        let id = self.instances[table_instance_id].block;
        let block = &self.blocks[id];
        let table = self.instances[table_instance_id].table()?;
        let query = &self.queries[block.query?];
        let definition = &*table.definition;
        let is_plain = matches!(block.from[..], [FromItem::Instance(_)])
            && !block.has_rollup
            && !self.blocks.iter().any(|b| b.has_outer_aggregate)
            && self.pushdown_predicates(table_instance_id).len() == block.conditions.len();
        if !self.is_exactly_analyzed() || !is_plain {
            return None;
        }
        let items = (0..block.items.len()).map(|n| block.value(n));
        let mut expressions: Vec<&AnalyzedExpr<'a>> = items.collect::<Option<_>>()?;
        expressions.extend(&block.group_by);
        if matches!(query.body, Body::Block(_)) {
            expressions.extend(query.order_by.iter().map(|o| &o.value));
        }
        let has_groups = !block.group_by.is_empty()
            || expressions.iter().any(|p| self.properties(p).has_aggregate);
        // An expression that is evaluated per row would raise its warning once per row.
        let may_warn = |p: &&AnalyzedExpr<'a>| {
            !self.properties(p).has_aggregate && !is_warning_free(p, definition)
        };
        let repeats = !has_groups && (!block.having.is_empty() || !self.is_deduplicated(block, id));
        if repeats || expressions.iter().any(may_warn) || self.is_sorted_from_outside(query) {
            return None;
        }
        let mut columns = Vec::new();
        for expression in expressions.into_iter().chain(&block.having) {
            self.add_columns(expression, table_instance_id, definition, &mut columns)?;
        }
        let has_all = |k: &UniqueKey| {
            k.columns
                .iter()
                .all(|c| columns.iter().any(|own| own.0 == *c))
        };
        let mut keys = definition.unique_keys.iter();
        let primary = definition.whole_primary_key()?;
        let is_number = |c: &String| {
            definition
                .column(c)
                .is_some_and(|c| c.base_type().ends_with("int"))
        };
        (!keys.any(has_all)).then(|| DistinctPushdown {
            has_integer_key: matches!(&primary.columns[..], [one] if is_number(one)),
            key: primary.columns.clone(),
            columns,
        })
    }

    /// `(SELECT ...) ORDER BY x` may sort by a column that the SELECT does not name.
    fn is_sorted_from_outside(&self, query: &Query<'_>) -> bool {
        let QueryPosition::Operand(parent) = query.position else {
            return false;
        };
        let parent = &self.queries[parent];
        matches!(parent.body, Body::Query(_))
            && (!parent.order_by.is_empty() || self.is_sorted_from_outside(parent))
    }

    /// Appends the columns that an expression uses; `None` if it uses anything else or is sensitive to
    /// duplicates.
    fn add_columns(
        &self,
        expression: &AnalyzedExpr<'a>,
        id: TableInstanceId,
        definition: &TableDefinition,
        out: &mut Vec<(String, bool)>,
    ) -> Option<()> {
        let properties = self.properties(expression);
        let is_unknown =
            properties.has_window || properties.has_unknown_call || properties.is_unrecognized;
        if is_unknown || expression.has_unresolved || !expression.queries.is_empty() {
            return None;
        }
        for call in self.calls_of(expression).filter(|c| c.is_aggregate()) {
            let is = |names: [&str; 2]| names.iter().any(|n| call.name.eq_ignore_ascii_case(n));
            let ignores_repeats =
                is(["MIN", "MAX"]) || call.is_distinct && is(["COUNT", "GROUP_CONCAT"]);
            self.plain_arguments(call, expression)
                .filter(|_| ignores_repeats)?;
        }
        for named in &expression.columns {
            let column = definition.column(&named.name.last()?.value);
            let column = match (named.binding, column) {
                (Binding::Item(_), None) => continue,
                // The alias of a select list item may also refer to the column.
                (Binding::Item(_), Some(column)) => column,
                (Binding::Instance(own), Some(column)) if own == id => column,
                _ => return None,
            };
            let column = (column.name.clone(), is_grouped_as_string(column)?);
            if !out.contains(&column) {
                out.push(column);
            }
        }
        Some(())
    }

    /// The columns in the arguments of an aggregate, if these contain no other expressions.
    pub(crate) fn plain_arguments<'p>(
        &self,
        call: &Call,
        expression: &'p AnalyzedExpr<'a>,
    ) -> Option<Vec<&'p ColumnRef<'a>>> {
        const WORDS: [&str; 6] = ["DISTINCT", "ORDER", "BY", "ASC", "DESC", "SEPARATOR"];
        let arguments = call.arguments?;
        let outline = self.outline.as_ref()?;
        let is_inside = |c: &&ColumnRef<'_>| c.tokens.is_some_and(|t| arguments.holds(t));
        let columns: Vec<_> = expression.columns.iter().filter(is_inside).collect();
        let is_plain = |at: u32| {
            let token = TokenRange::new(at, at + 1);
            let is_text = self
                .tokens
                .get(at as usize)
                .is_some_and(|t| t.kind == TokenKind::Str);
            columns
                .iter()
                .any(|c| c.tokens.is_some_and(|t| t.holds(token)))
                || outline.is_op(at, Op::Comma)
                || outline.is_word(at, &WORDS)
                || is_text && outline.is_word(at - 1, &["SEPARATOR"])
        };
        (arguments.start..arguments.end)
            .all(is_plain)
            .then_some(columns)
    }

    /// True if a block's duplicate rows are removed before anything counts them.
    fn is_deduplicated(&self, block: &Block<'a>, id: BlockId) -> bool {
        if block.is_distinct() {
            return true;
        }
        let mut operand = None::<QueryId>;
        let mut next = block.query;
        while let Some(q) = next {
            let query = &self.queries[q];
            let is_operand = |body: &Body<'_>| match body {
                Body::Block(b) => *b == id,
                Body::Query(inner) => Some(*inner) == operand,
                _ => false,
            };
            match removes_duplicates(&query.body, &is_operand) {
                _ if counts_duplicates(&query.body) => return false,
                Some(true) => return true,
                Some(false) if !query.has_limit() => {}
                _ => return false,
            }
            let QueryPosition::Operand(parent) = query.position else {
                return self.is_set(query);
            };
            operand = Some(q);
            next = Some(parent);
        }
        false
    }
}

/// Whether a set operator above the operand removes duplicates; `None` if the operand is not in this body.
fn removes_duplicates(body: &Body<'_>, is_operand: &impl Fn(&Body<'_>) -> bool) -> Option<bool> {
    match body {
        Body::Set {
            all, left, right, ..
        } => {
            let below = removes_duplicates(left, is_operand)
                .or_else(|| removes_duplicates(right, is_operand))?;
            Some(below || !all)
        }
        body => is_operand(body).then_some(false),
    }
}

/// True if the body contains INTERSECT ALL or EXCEPT ALL.
fn counts_duplicates(body: &Body<'_>) -> bool {
    matches!(body, Body::Set { operator, all, left, right }
        if *all && *operator != SetOperator::Union || counts_duplicates(left) || counts_duplicates(right))
}

/// True if evaluating the expression cannot raise a warning.
fn is_warning_free(expression: &AnalyzedExpr<'_>, definition: &TableDefinition) -> bool {
    expression.plain_column().is_some()
        || matches!(expression.expr, Expr::Value(_))
        || is_quiet(expression.expr, &|_| Some(definition))
}

/// Whether a column is grouped as a character string. `None` if values of one group may differ even when the
/// server groups by bytes.
pub(crate) fn is_grouped_as_string(column: &Column) -> Option<bool> {
    let length = column.data_type.split(['(', ')']).nth(1);
    let is_short = length
        .and_then(|n| n.parse::<u32>().ok())
        .is_some_and(|n| n <= CHARS_MAX);
    match column.base_type() {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "date"
        | "datetime" | "timestamp" | "time" | "year" | "enum" | "set" => Some(false),
        "binary" | "varbinary" if is_short => Some(false),
        "char" | "varchar" if is_short => Some(true),
        _ => None,
    }
}
