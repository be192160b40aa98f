//! Predicate pushdown: finds the conditions that every needed row of a table satisfies, and that a shard can
//! evaluate in advance without an observable difference.
//!
//! Comparisons of columns with values of the same type cannot fail or warn and mean the same everywhere.
//! Other single-row conditions need the session's settings and time, and are valid only if no shard raises a
//! warning or an error. Omitting a predicate is always correct.

mod row_local;
mod type_check;

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, ColumnRef, FromItem, Join, JoinKind};
use crate::analyze::condition::source;
use crate::analyze::instance::TableInstanceId;
use crate::parse::value_source::ValueSource;
use sql::TokenRange;
use sqlparser::ast::Expr;
use type_check::TypeChecker;

pub use type_check::ComparedKind;

/// A predicate on the rows of one table instance that can be pushed down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushdownPredicate {
    /// The token range of the predicate.
    pub tokens: TokenRange,
    /// The referenced columns: token range and name.
    pub columns: Vec<(TokenRange, String)>,
    /// If its values have these types at execution, the predicate cannot warn and is independent of the
    /// session. `None` if that is never the case.
    pub values: Option<Vec<(ValueSource, ComparedKind)>>,
    /// A shard can evaluate the predicate under the session's settings, whatever its values are.
    pub is_row_local: bool,
    /// The referenced columns of type TIMESTAMP.
    pub timestamps: Vec<String>,
}

/// The conditions that a row of an instance must satisfy, possibly with rows of other tables, to be needed.
pub(super) struct FilterConditions<'s, 'a> {
    /// The conjuncts of ON and WHERE.
    pub expressions: Vec<&'s AnalyzedExpr<'a>>,
    /// The joins that the ON conjuncts belong to, for their USING columns.
    pub joins: Vec<&'s Join<'a>>,
}

impl<'a> Analysis<'a> {
    /// The predicates that can be pushed down to an instance; empty if the statement may have been misparsed.
    pub(crate) fn pushdown_predicates(&self, id: TableInstanceId) -> Vec<PushdownPredicate> {
        if self.doubt.is_some() || !self.is_understood {
            return Vec::new();
        }
        let all = self.filter_conditions(id).expressions.into_iter();
        all.filter_map(|p| self.pushdown_predicate(id, p)).collect()
    }

    /// The first ORDER BY item of the statement that is the relevance of a full-text search in one table,
    /// with that table's instance.
    pub(crate) fn relevance_order(&self) -> Option<(TableInstanceId, PushdownPredicate)> {
        let block = self.block_of(0).filter(|_| self.is_exactly_analyzed())?;
        let mut items = self.queries[0].order_by.iter().map(|item| &item.value);
        let (search, words) = items.find_map(|item| match item.expr {
            Expr::MatchAgainst { match_value, .. } => Some((item, match_value)),
            _ => None,
        })?;
        let i = search.columns.first()?.instance()?;
        if block.is_distinct() || !block.group_by.is_empty() || self.is_on_nullable_side(i) {
            return None;
        }
        let words = source(self.tokens, &Expr::Value(words.clone()))?;
        let predicate = PushdownPredicate {
            tokens: search.tokens?,
            columns: self.columns_of(i, search.columns.iter())?,
            values: Some(vec![(words, ComparedKind::Text)]),
            is_row_local: false,
            timestamps: Vec::new(),
        };
        Some((i, predicate))
    }

    /// The token ranges and names of an expression's columns; `None` unless all belong to instance `id`.
    fn columns_of<'c>(
        &self,
        id: TableInstanceId,
        references: impl Iterator<Item = &'c ColumnRef<'c>>,
    ) -> Option<Vec<(TokenRange, String)>> {
        let mut columns = Vec::new();
        for column in references.filter(|c| !self.is_unit(c)) {
            if column.binding != Binding::Instance(id) {
                return None;
            }
            columns.push((column.tokens?, column.name.last()?.value.clone()));
        }
        columns.sort_by_key(|(range, _)| range.start);
        Some(columns)
    }

    pub(super) fn filter_conditions(&self, id: TableInstanceId) -> FilterConditions<'_, 'a> {
        let block = &self.blocks[self.instances[id].block];
        let mut joins = Vec::new();
        let is_on_nullable_side = block
            .from
            .iter()
            .find_map(|item| collect_filtering_joins(item, id, &mut joins));
        let mut expressions: Vec<_> = joins.iter().flat_map(|join| &join.on).collect();
        // WHERE also sees the NULL-extended rows of an outer join.
        if is_on_nullable_side == Some(false) {
            expressions.extend(&block.conditions);
        }
        FilterConditions { expressions, joins }
    }

    /// True if the instance is on the nullable side of an outer join, or if that is unknown.
    pub(crate) fn is_on_nullable_side(&self, i: TableInstanceId) -> bool {
        let block = &self.blocks[self.instances[i].block];
        let mut from = block.from.iter();
        !from.any(|item| collect_filtering_joins(item, i, &mut Vec::new()) == Some(false))
    }

    /// A part of a condition, if it only compares columns of instance `id` with values of their types.
    pub(super) fn typed_predicate(
        &self,
        id: TableInstanceId,
        condition: &AnalyzedExpr<'_>,
        part: &Expr,
        tokens: TokenRange,
    ) -> Option<PushdownPredicate> {
        let is_inside = |c: &&ColumnRef<'_>| c.tokens.is_none_or(|own| tokens.holds(own));
        let columns = self.columns_of(id, condition.columns.iter().filter(is_inside))?;
        let table = self.instances[id].table().filter(|_| !columns.is_empty())?;
        let mut kinds = TypeChecker::new(&table.definition, self.tokens);
        kinds.predicate(part)?;
        Some(PushdownPredicate {
            tokens,
            columns,
            values: Some(kinds.values),
            is_row_local: false,
            timestamps: Vec::new(),
        })
    }

    fn pushdown_predicate(
        &self,
        id: TableInstanceId,
        expression: &AnalyzedExpr<'_>,
    ) -> Option<PushdownPredicate> {
        let tokens = expression.tokens?;
        let is_self_contained = expression.queries.is_empty()
            && !expression.reads_variables
            && !expression.is_unrecognized;
        if !is_self_contained {
            return None;
        }
        let columns = self.columns_of(id, expression.columns.iter())?;
        let table = self.instances[id].table().filter(|_| !columns.is_empty())?;
        let mut kinds = TypeChecker::new(&table.definition, self.tokens);
        let values = kinds.predicate(expression.expr).map(|()| kinds.values);
        let is_row_local = self.is_row_local(expression, table);
        let defined = columns.iter().flat_map(|(_, c)| table.definition.column(c));
        let timestamps = defined.filter(|c| c.base_type() == "timestamp");
        let timestamps = timestamps.map(|c| c.name.clone()).collect();
        (values.is_some() || is_row_local).then_some(PushdownPredicate {
            tokens,
            columns,
            values,
            is_row_local,
            timestamps,
        })
    }
}

/// Appends the joins of `item` whose conditions filter instance `id`. Returns `None` if `id` is not in
/// `item`, else whether it is on the nullable side of an outer join.
fn collect_filtering_joins<'s, 'a>(
    item: &'s FromItem<'a>,
    id: TableInstanceId,
    out: &mut Vec<&'s Join<'a>>,
) -> Option<bool> {
    match item {
        FromItem::Instance(own) => (*own == id).then_some(false),
        FromItem::Unknown => None,
        FromItem::Join(join) => {
            let left = collect_filtering_joins(&join.left, id, out);
            let is_left = left.is_some();
            let below = match left {
                Some(below) => below,
                None => collect_filtering_joins(&join.right, id, out)?,
            };
            let (restricts, nulls) = match join.kind {
                JoinKind::Inner | JoinKind::Straight => (true, false),
                JoinKind::Left => (!is_left, !is_left),
                JoinKind::Right => (is_left, is_left),
            };
            if restricts && !below {
                out.push(join);
            }
            Some(below || nulls)
        }
    }
}

#[cfg(test)]
mod tests;
