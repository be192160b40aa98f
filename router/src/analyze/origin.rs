//! Where the columns of derived tables come from.

use crate::analyze::Analysis;
use crate::analyze::block::{ItemKind, Piece, QueryId};
use crate::analyze::instance::{Has, Relation, TableInstanceId};
use catalog::SameName;

/// Derived tables in derived tables that a column is followed through.
const DEPTH_MAX: u32 = 16;

/// What a column is.
#[derive(Debug, Clone, Copy)]
pub enum Origin<'s, 'a> {
    /// That of this name of a table of the catalog.
    Column(TableInstanceId),
    /// What an expression of a derived table computes.
    Value(&'s Piece<'a>),
}

impl<'a> Analysis<'a> {
    /// What the column `name` of an instance is; `None` if that is not certain.
    pub fn origin(&self, i: TableInstanceId, name: &str) -> Option<Origin<'_, 'a>> {
        self.origin_in(i, name, DEPTH_MAX)
    }

    fn origin_in(&self, i: TableInstanceId, name: &str, depth: u32) -> Option<Origin<'_, 'a>> {
        match self.instances[i].table() {
            Some(_) => Some(Origin::Column(i)),
            None => self.item_of(self.query_with_own_names(i)?, name, depth.checked_sub(1)?),
        }
    }

    /// The query that an instance stands for, unless a list gives its columns other names.
    pub(super) fn query_with_own_names(&self, i: TableInstanceId) -> Option<QueryId> {
        let instance = &self.instances[i];
        let query = match &instance.relation {
            Relation::Derived { query, .. } => *query,
            Relation::Cte(holder, at) => {
                let cte = self.queries[*holder].ctes.get(*at)?;
                cte.query.filter(|_| cte.alias.columns.is_empty())
            }
            _ => None,
        };
        query.filter(|_| instance.column_names.is_empty())
    }

    /// The item of a query's select list that has this name.
    fn item_of(&self, query: QueryId, name: &str, depth: u32) -> Option<Origin<'_, 'a>> {
        let block = self.block_of(query)?;
        let of_instance = |i: TableInstanceId| {
            let has = match self.instances[i].table() {
                Some(_) => self.instances[i].has_column(name) == Has::Yes,
                None => true,
            };
            self.origin_in(i, name, depth).filter(|_| has)
        };
        for item in &block.items {
            match &item.kind {
                ItemKind::Value(piece) => {
                    let column = piece.plain_column();
                    let own = column.and_then(|c| c.name.last().copied());
                    let called = item.alias.or(own).map(|n| &*n.value);
                    if !called.is_some_and(|n| n.is_name(name)) {
                        continue;
                    }
                    let is_same = own.is_some_and(|n| n.value.is_name(name));
                    return match column.map(|c| c.meaning).filter(|_| is_same) {
                        Some(super::block::Meaning::Instance(i)) => self.origin_in(i, name, depth),
                        _ => Some(Origin::Value(piece)),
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
