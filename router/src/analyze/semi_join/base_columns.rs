//! Traces the columns of a semi-join through subqueries, derived tables and CTEs to their base tables.

use super::InstanceColumn;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, ColumnRef, ItemKind, QueryId};
use crate::analyze::column_origin::DEPTH_MAX;
use crate::analyze::instance::Relation;
use catalog::SameName;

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
            let instance = &self.instances[column.instance];
            if instance.table().is_some() {
                return Some(column);
            }
            let query = self.query_with_own_names(column.instance)?;
            column = self.item_named(self.block_of(query)?, column.name)?;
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
                    // An item without an alias is named by its text, which could equal this name.
                    if item.name()?.is_name(name) {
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
        block.instances.contains(&column.instance).then_some(column)
    }

    /// True if a query has no windows, and its rows with one value of `column` do not depend on the others.
    pub(crate) fn is_partitioned_by(&self, query: QueryId, column: InstanceColumn<'_>) -> bool {
        self.block_of(query).is_some_and(|block| {
            block.instances.contains(&column.instance)
                && !self.queries[query].has_limit()
                && !self.block_properties(block).iter().any(|p| p.has_window)
                && self.is_block_partitioned_by(column)
        })
    }

    /// True if, before LIMIT, the rows of its block with one value of `column` do not depend on the others.
    pub(crate) fn is_block_partitioned_by(&self, column: InstanceColumn<'_>) -> bool {
        let id = self.instances[column.instance].block;
        let block = &self.blocks[id];
        let is_column = |reference: &ColumnRef<'a>| {
            let found = self.instance_column(reference);
            found.is_some_and(|found| {
                found.instance == column.instance && found.name.is_name(column.name)
            })
        };
        let has_independent_groups = if block.group_by.is_empty() {
            !self.may_aggregate(block)
        } else {
            let mut groups = block
                .group_by
                .iter()
                .filter_map(|e| block.resolved(e)?.plain_column());
            groups.any(is_column) && !block.has_rollup
        };
        // In PARTITION BY, an unqualified name may refer to a select list item.
        let mut aliases = block.items.iter().filter_map(|item| item.alias);
        let is_alias = aliases.any(|alias| alias.value.is_name(column.name));
        let is_certain = |c: &&ColumnRef<'a>| is_column(c) && (c.name.len() > 1 || !is_alias);
        let partitions = self.window_partitions(id, &self.block_expressions(id));
        has_independent_groups
            && partitions.iter().all(|by| by.iter().any(is_certain))
            && !self.is_on_nullable_side(column.instance)
    }
}
