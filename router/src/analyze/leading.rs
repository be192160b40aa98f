//! Joins with a LIMIT whose order is that of one table, the leading one. A server reads its rows in that
//! order, looks up their partners, and stops when it has enough. How many that takes, only the rows show.

use crate::analyze::Analysis;
use crate::analyze::block::{Block, Piece, Place};
use crate::analyze::first_rows::FirstRows;
use crate::analyze::instance::TableInstanceId;
use sql::TokenRange;

/// The leading table of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingTable {
    /// Its instance.
    pub instance: TableInstanceId,
    /// The order; LIMIT and offset count rows of the join.
    pub first: FirstRows,
    /// What stands behind FROM.
    pub from: TokenRange,
    /// WHERE with its conditions.
    pub conditions: Option<TokenRange>,
}

impl<'a> Analysis<'a> {
    /// `None` also where LIMIT counts rows of the table itself ([`Self::first_rows`]).
    pub fn leading_table(&self) -> Option<LeadingTable> {
        let block = self.blocks.first()?;
        let (clauses, query) = (block.clauses?, block.query.map(|q| &self.queries[q]));
        let is_whole = query.is_none_or(|q| q.place == Place::Statement);
        let is_whole = is_whole && self.queries.first().is_none_or(|q| q.ctes.is_empty());
        if !is_whole || !self.uses_each_table_once() || self.instances.len() < 2 {
            return None;
        }
        let mut kept = block.instances.iter().filter(|i| !self.may_be_missing(**i));
        let (instance, first) = kept.find_map(|i| Some((*i, self.limit_of(block, *i)?)))?;
        if self.first_rows(instance).is_some() || !self.sends_own_conditions(block, instance) {
            return None;
        }
        // Another query will say whether the rows were enough, and must judge them as the statement does.
        if !self.links_alike_values() {
            return None;
        }
        let from = match query {
            Some(_) => clauses.from?.content,
            None => self.instances[instance].tokens?,
        };
        Some(LeadingTable {
            instance,
            first,
            from,
            conditions: clauses.conditions.map(|c| c.whole),
        })
    }

    fn uses_each_table_once(&self) -> bool {
        let tables = self.instances.iter().map(|i| i.table());
        let mut seen = Vec::new();
        tables.into_iter().all(|table| {
            table.is_some_and(|t| {
                let is_new = !seen.contains(&t.id);
                seen.push(t.id);
                is_new && !t.is_view()
            })
        })
    }

    /// A server that sorts checks these for all rows, and may warn of any: the shards must see them too.
    fn sends_own_conditions(&self, block: &Block<'a>, i: TableInstanceId) -> bool {
        let sent = self.restrictions(i);
        let is_own = |p: &&Piece<'a>| p.instances == [i] && p.queries.is_empty();
        let mut own = block.conditions.iter().filter(is_own);
        own.all(|p| sent.iter().any(|r| Some(r.tokens) == p.tokens))
    }
}
