//! Statements that are about one value of the sharding key at a time: their subqueries, derived tables,
//! groups and windows look at rows of the same key as the row that they belong to. A shard has all rows of
//! its keys, so each of them answers for itself.

mod edges;
mod joined;
mod rows;
mod windows;

use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockId, Body, Place, Query};
use crate::analyze::calls::Call;
use errors::Obstacle;
use joined::Joined;
use rows::{Known, Rows};
use sqlparser::ast::SetOperator;

/// A statement whose rows each shard can compute for itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByKey {
    /// So are its groups: no other shard has rows of them.
    pub has_whole_groups: bool,
}

/// Looks at an analysis that is complete.
struct Reader<'s, 'a> {
    a: &'s Analysis<'a>,
    /// What its queries give, each looked at once.
    known: Known<'s>,
}

impl Analysis<'_> {
    /// Finds out whether what keeps shards from answering is only that rows of one key are looked at
    /// together. Then nothing but the order, the limit and the groups of the whole is left to merge.
    pub(crate) fn check_by_key(&mut self) {
        let is_certain = self.doubt.is_none() && self.is_understood && !self.has_odd_syntax;
        let of_rows = self.calls.iter().all(Call::is_same_beside_other_shards);
        if self.obstacle.is_none() || !is_certain || !of_rows || self.sharded().is_empty() {
            return;
        }
        if let Some((by_key, obstacle)) = Reader::new(self).statement() {
            self.by_key = Some(by_key);
            self.obstacle = obstacle;
            self.needs_rows_together = false;
        }
    }
}

impl<'s, 'a> Reader<'s, 'a> {
    fn new(a: &'s Analysis<'a>) -> Self {
        let known = Known::new(a.queries.len());
        let out = Self { a, known };
        // Queries of WITH use those before them: in order, no chain of them is followed far.
        for (id, query) in a.queries.iter().enumerate() {
            if matches!(query.place, Place::With(_)) {
                out.query(id);
            }
        }
        out
    }

    /// What of the statement is left to merge; `None` if shards cannot answer for themselves.
    fn statement(&self) -> Option<(ByKey, Option<Obstacle>)> {
        let first = self.a.blocks.first()?;
        if first.query.is_none() {
            return self.change(first);
        }
        let query = self.a.queries.first()?;
        match &query.body {
            Body::Block(b) => self.select(query, *b),
            Body::Set {
                operator: SetOperator::Union,
                all: true,
                ..
            } => {
                let clause = match () {
                    () if query.pieces().iter().any(|p| !p.queries.is_empty()) => return None,
                    () if !query.order_by.is_empty() => Some("ORDER BY"),
                    () => has_limit(query).then_some("LIMIT"),
                };
                let obstacle = clause.map(|clause| Obstacle::Clause { clause });
                let rows = self.body(&query.body)?;
                let by_key = ByKey {
                    has_whole_groups: true,
                };
                matches!(rows, Rows::Apart(_)).then_some((by_key, obstacle))
            }
            _ => None,
        }
    }

    /// UPDATE and DELETE: every shard changes its own rows.
    fn change(&self, block: &Block<'a>) -> Option<(ByKey, Option<Obstacle>)> {
        let is_plain = block.order_by.is_empty() && block.limit.is_none() && block.items.is_empty();
        let joined = self.joined(0).filter(|_| is_plain)?;
        let by_key = ByKey {
            has_whole_groups: false,
        };
        (!joined.is_same()).then_some((by_key, None))
    }

    fn select(&self, query: &Query<'a>, id: BlockId) -> Option<(ByKey, Option<Obstacle>)> {
        let block = &self.a.blocks[id];
        let joined = self.joined(id).filter(|j| !j.is_same())?;
        let aggregates = self.has_aggregates(id);
        let by_key = ByKey {
            has_whole_groups: self.is_whole(id, &joined),
        };
        let clause = match () {
            () if !query.order_by.is_empty() => Some("ORDER BY"),
            () if has_limit(query) => Some("LIMIT"),
            () if block.is_distinct() => Some("DISTINCT"),
            () if !block.group_by.is_empty() => Some("GROUP BY"),
            () if !block.having.is_empty() => Some("HAVING"),
            () => None,
        };
        let obstacle = match clause {
            Some(clause) => Some(Obstacle::Clause { clause }),
            None => aggregates.then_some(Obstacle::Aggregate),
        };
        Some((by_key, obstacle))
    }

    /// True if all rows that become one have the same key.
    fn is_whole(&self, id: BlockId, joined: &Joined<'s>) -> bool {
        let block = &self.a.blocks[id];
        let groups = !self.has_groups(id) || self.is_grouped_by_key(block, joined);
        groups && (!block.is_distinct() || self.selects_key(block, joined))
    }

    /// True if a block makes one row of several.
    fn has_groups(&self, id: BlockId) -> bool {
        let block = &self.a.blocks[id];
        !block.group_by.is_empty() || !block.having.is_empty() || self.has_aggregates(id)
    }

    fn has_aggregates(&self, id: BlockId) -> bool {
        let pieces = self.pieces(id);
        let mut calls = pieces.iter().flat_map(|p| &p.calls);
        calls.any(|c| self.a.calls[*c].is_aggregate())
    }

    /// True if all rows of a group have the same key.
    fn is_grouped_by_key(&self, block: &Block<'a>, joined: &Joined<'s>) -> bool {
        let groups = block.group_by.iter().filter_map(|p| self.meant(block, p));
        !block.has_rollup && self.has_key(groups, joined)
    }

    /// True if equal rows of a select list have the same key.
    fn selects_key(&self, block: &Block<'a>, joined: &Joined<'s>) -> bool {
        let items = (0..block.items.len()).filter_map(|n| block.value(n)?.plain_column());
        self.has_key(items, joined)
    }
}

fn has_limit(query: &Query<'_>) -> bool {
    query.limit.is_some() || query.offset.is_some() || query.ast.fetch.is_some()
}
