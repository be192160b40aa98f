//! Traces the columns of a semi-join through subqueries, derived tables and CTEs to their base tables.

use super::InstanceColumn;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, ItemKind, QueryId};
use crate::analyze::instance::Relation;
use catalog::SameName;

/// The maximum number of nested queries through which a column is traced.
const DEPTH_MAX: usize = 16;

impl<'a> Analysis<'a> {
    /// The base table column that contains every value of the given column.
    pub(super) fn value_source_column(
        &self,
        column: InstanceColumn<'a>,
    ) -> Option<InstanceColumn<'a>> {
        self.follow(column, |_, _, _| true)
    }

    /// The base table column on which a filter by value is equivalent to the same filter on the given column.
    pub(super) fn filter_target_column(
        &self,
        column: InstanceColumn<'a>,
    ) -> Option<InstanceColumn<'a>> {
        // A CTE may have other readers, so only derived tables qualify.
        self.follow(column, |relation, query, inner| {
            matches!(relation, Relation::Derived { .. }) && self.is_partitioned_by(query, inner)
        })
    }

    fn follow(
        &self,
        mut column: InstanceColumn<'a>,
        may_descend: impl Fn(&Relation, QueryId, InstanceColumn<'a>) -> bool,
    ) -> Option<InstanceColumn<'a>> {
        for _ in 0..DEPTH_MAX {
            let instance = &self.instances[column.0];
            if instance.table().is_some() {
                return Some(column);
            }
            let query = self.query_with_own_names(column.0)?;
            column = self.item_named(self.block_of(query)?, column.1)?;
            if !may_descend(&instance.relation, query, column) {
                return None;
            }
        }
        None
    }

    /// The column that the select list item with this name returns unchanged.
    fn item_named(&self, block: &Block<'a>, name: &'a str) -> Option<InstanceColumn<'a>> {
        let mut starred = Vec::new();
        for item in &block.items {
            match &item.kind {
                ItemKind::Value(expression) => {
                    let own = expression
                        .plain_column()
                        .and_then(|c| c.name.last().copied());
                    // An item without an alias is named by its text, which could equal this name.
                    if item.alias.or(own)?.value.is_name(name) {
                        return self.own_column(block, expression);
                    }
                }
                ItemKind::All => starred.extend(&block.instances),
                ItemKind::AllOf(table) => {
                    let alias = &table.last()?.value;
                    let is_match = |i: &&usize| self.instances[**i].alias.is_name(alias);
                    starred.extend(block.instances.iter().filter(is_match));
                }
            }
        }
        self.owner(&starred, name)
    }

    /// The column of `SELECT column FROM ...`.
    pub(super) fn only_item(&self, query: QueryId) -> Option<InstanceColumn<'a>> {
        let block = self.block_of(query).filter(|b| b.items.len() == 1)?;
        self.own_column(block, block.value(0)?)
    }

    fn own_column(
        &self,
        block: &Block<'a>,
        expression: &AnalyzedExpr<'a>,
    ) -> Option<InstanceColumn<'a>> {
        let column = self.instance_column(expression.plain_column()?)?;
        block.instances.contains(&column.0).then_some(column)
    }

    /// True if a query's rows with one value of `column` do not depend on the rows with other values.
    pub(crate) fn is_partitioned_by(&self, query: QueryId, column: InstanceColumn<'_>) -> bool {
        let (q, Some(block)) = (&self.queries[query], self.block_of(query)) else {
            return false;
        };
        let is_match = |p: &AnalyzedExpr<'a>| {
            let grouped = block.resolved(p).and_then(|p| self.own_column(block, p));
            grouped.is_some_and(|(i, name)| i == column.0 && name.is_name(column.1))
        };
        let has_independent_groups = if block.group_by.is_empty() {
            !self.combines_rows(block)
        } else {
            block.group_by.iter().any(is_match) && !block.has_rollup
        };
        let is_limited = q.ast.limit_clause.is_some() || q.ast.fetch.is_some();
        let has_window = self
            .block_properties(block)
            .into_iter()
            .any(|c| c.has_window);
        has_independent_groups && !is_limited && !has_window && !self.is_on_nullable_side(column.0)
    }
}
