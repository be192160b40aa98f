//! Links whose ends are columns of subqueries, derived tables and queries of WITH: the tables behind them.

use super::End;
use crate::analyze::Analysis;
use crate::analyze::block::{Block, ItemKind, Piece, QueryId};
use crate::analyze::instance::Relation;
use catalog::SameName;

/// Queries in queries that a column is followed through.
const DEPTH_MAX: usize = 16;

impl<'a> Analysis<'a> {
    /// The column of a table that has every value of this one.
    pub(super) fn values_come_from(&self, end: End<'a>) -> Option<End<'a>> {
        self.follow(end, |_, _, _| true)
    }

    /// The column of a table whose rows with a value give just the rows of this one with that value.
    pub(super) fn rows_come_from(&self, end: End<'a>) -> Option<End<'a>> {
        // Others may read a query of WITH too.
        self.follow(end, |relation, query, inner| {
            matches!(relation, Relation::Derived { .. }) && self.is_apart_by(query, inner)
        })
    }

    fn follow(
        &self,
        mut end: End<'a>,
        may_enter: impl Fn(&Relation, QueryId, End<'a>) -> bool,
    ) -> Option<End<'a>> {
        for _ in 0..DEPTH_MAX {
            let instance = &self.instances[end.0];
            if instance.table().is_some() {
                return Some(end);
            }
            let query = self.query_with_own_names(end.0)?;
            end = self.item_called(self.block_of(query)?, end.1)?;
            if !may_enter(&instance.relation, query, end) {
                return None;
            }
        }
        None
    }

    /// The column that the item of this name shows as it is.
    fn item_called(&self, block: &Block<'a>, name: &'a str) -> Option<End<'a>> {
        let mut starred = Vec::new();
        for item in &block.items {
            match &item.kind {
                ItemKind::Value(piece) => {
                    let own = piece.plain_column().and_then(|c| c.name.last().copied());
                    // What has no name is called by its text, which could be this one.
                    if item.alias.or(own)?.value.is_name(name) {
                        return self.own_column(block, piece);
                    }
                }
                ItemKind::All => starred.extend(&block.instances),
                ItemKind::AllOf(table) => {
                    let alias = &table.last()?.value;
                    let is_it = |i: &&usize| self.instances[**i].alias.is_name(alias);
                    starred.extend(block.instances.iter().filter(is_it));
                }
            }
        }
        self.owner(&starred, name)
    }

    /// The column of `SELECT column FROM ...`.
    pub(super) fn only_item(&self, query: QueryId) -> Option<End<'a>> {
        let block = self.block_of(query).filter(|b| b.items.len() == 1)?;
        self.own_column(block, block.value(0)?)
    }

    fn own_column(&self, block: &Block<'a>, piece: &Piece<'a>) -> Option<End<'a>> {
        let end = self.end(piece.plain_column()?)?;
        block.instances.contains(&end.0).then_some(end)
    }

    /// True if the rows of a query with one value in a column do not depend on those with other values.
    pub(super) fn is_apart_by(&self, query: QueryId, column: End<'a>) -> bool {
        let (q, Some(block)) = (&self.queries[query], self.block_of(query)) else {
            return false;
        };
        let is_it = |p: &Piece<'a>| {
            let grouped = self.own_column(block, p);
            grouped.is_some_and(|(i, name)| i == column.0 && name.is_name(column.1))
        };
        let groups_apart = match block.group_by.is_empty() {
            true => !self.combines_rows(block),
            false => block.group_by.iter().any(is_it) && !block.has_rollup,
        };
        let is_limited = q.ast.limit_clause.is_some() || q.ast.fetch.is_some();
        let has_window = self.classes_in(block).into_iter().any(|c| c.has_window);
        groups_apart && !is_limited && !has_window && !self.may_be_missing(column.0)
    }
}
