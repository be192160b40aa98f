//! Traces the columns of derived tables and CTEs to their origin.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, ItemKind, QueryId};
use crate::analyze::instance::{HasColumn, Relation, TableInstanceId};
use catalog::SameName;
use sql::budget;

/// The maximum number of nested derived tables through which a column is traced.
pub(super) const DEPTH_MAX: u32 = 16;

/// The origin of a column.
#[derive(Debug, Clone, Copy)]
pub enum Origin<'s, 'a> {
    /// The column with the same name in a catalog table.
    Column(TableInstanceId),
    /// An expression in the select list of a derived table.
    Value(&'s AnalyzedExpr<'a>),
}

impl<'a> Analysis<'a> {
    /// The origin of the column `name` of instance `i`; `None` if uncertain.
    pub fn origin(&self, i: TableInstanceId, name: &str) -> Option<Origin<'_, 'a>> {
        self.origin_in(i, name, DEPTH_MAX)
    }

    fn origin_in(&self, i: TableInstanceId, name: &str, depth: u32) -> Option<Origin<'_, 'a>> {
        match self.instances[i].table() {
            Some(_) => Some(Origin::Column(i)),
            None => self.item_of(self.query_with_own_names(i)?, name, depth.checked_sub(1)?),
        }
    }

    /// The query of a derived table or CTE, unless a column list renames its columns.
    pub(crate) fn query_with_own_names(&self, i: TableInstanceId) -> Option<QueryId> {
        self.query_of(i).filter(|_| self.column_list(i).is_empty())
    }

    /// The query of a derived table or CTE.
    pub(super) fn query_of(&self, id: TableInstanceId) -> Option<QueryId> {
        match self.instances[id].relation {
            Relation::Derived { query, .. } => query,
            Relation::Cte(holder, at) => self.queries[holder].ctes.get(at)?.query,
            _ => None,
        }
    }

    /// The list that renames the columns of a derived table or CTE; empty if there is none.
    pub(super) fn column_list(&self, id: TableInstanceId) -> Vec<&str> {
        let instance = &self.instances[id];
        match instance.relation {
            Relation::Cte(holder, at) if instance.column_names.is_empty() => {
                let columns = &self.queries[holder].ctes[at].alias.columns;
                columns.iter().map(|c| c.name.value.as_str()).collect()
            }
            _ => instance.column_names.iter().map(String::as_str).collect(),
        }
    }

    /// The origin of the select list item with this name.
    fn item_of(&self, query: QueryId, name: &str, depth: u32) -> Option<Origin<'_, 'a>> {
        let block = self.block_of(query)?;
        let of_instance = |i: TableInstanceId| {
            let has = match self.instances[i].table() {
                Some(_) => self.instances[i].has_column(name) == HasColumn::Yes,
                None => true,
            };
            self.origin_in(i, name, depth).filter(|_| has)
        };
        for item in &block.items {
            budget::spend(8);
            match &item.kind {
                ItemKind::Value(expression) => {
                    let column = expression.plain_column();
                    let own = column.and_then(|c| c.name.last().copied());
                    if !item.name().is_some_and(|n| n.is_name(name)) {
                        continue;
                    }
                    let is_same = own.is_some_and(|n| n.value.is_name(name));
                    return match column.map(|c| c.binding).filter(|_| is_same) {
                        Some(super::block::Binding::Instance(i)) => self.origin_in(i, name, depth),
                        _ => Some(Origin::Value(expression)),
                    };
                }
                ItemKind::All => {
                    let mut all = block.instances.iter().filter_map(|i| of_instance(*i));
                    if let Some(found) = all.next() {
                        return Some(found);
                    }
                }
                ItemKind::AllOf(table) => {
                    let table = &table.last()?.value;
                    let mut all = block.instances.iter();
                    let i = all.find(|i| self.instances[**i].alias == *table)?;
                    if let Some(found) = of_instance(*i) {
                        return Some(found);
                    }
                }
            }
        }
        None
    }
}
