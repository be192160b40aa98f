//! The row distribution of tables and queries: replicated on every shard, or sharded by key.

use super::LocalityChecker;
use super::joins::ShardedSources;
use crate::analyze::block::{Block, BlockId, Body, ItemKind, QueryId};
use crate::analyze::instance::{Relation, TableInstanceId};
use catalog::{GroupId, KeyType, Placement, SameName, Sharding};
use sqlparser::ast::SetOperator;
use std::cell::RefCell;
use std::rc::Rc;

/// The distribution of a row source over the shards.
#[derive(Debug, Clone)]
pub(super) enum Distribution<'s> {
    /// Every shard has all rows.
    Replicated,
    /// Each shard has the rows of its keys.
    Sharded(Rc<ShardedRows<'s>>),
}

/// A row source that is distributed by sharding key.
#[derive(Debug)]
pub(super) struct ShardedRows<'s> {
    /// The table group that determines the placement.
    pub group: GroupId,
    /// The types of the key columns.
    pub key: Vec<&'s KeyType>,
    /// The output columns that equal a key column, each with the index of that key column.
    pub columns: Vec<(&'s str, usize)>,
}

impl<'s> ShardedRows<'s> {
    fn of(sharding: &'s Sharding) -> Self {
        let names = sharding.key.iter().map(|k| &*k.name);
        Self {
            group: sharding.group.id,
            key: sharding.key.iter().map(|k| &k.kind).collect(),
            columns: names.zip(0..).collect(),
        }
    }

    /// The index of the key column that `column` equals.
    pub(super) fn part(&self, column: &str) -> Option<usize> {
        let mut columns = self.columns.iter();
        let found = columns.find(|(name, _)| name.is_name(column));
        found.map(|(_, part)| *part)
    }

    fn with(&self, columns: Vec<(&'s str, usize)>) -> Distribution<'s> {
        Distribution::Sharded(Rc::new(Self {
            group: self.group,
            key: self.key.clone(),
            columns,
        }))
    }
}

/// The memoized distributions of a statement's queries.
pub(super) struct DistributionCache<'s>(RefCell<Vec<State<'s>>>);

#[derive(Clone)]
enum State<'s> {
    New,
    /// The query is being visited; reaching it again means that it is recursive.
    Visiting,
    /// `None` if the query is not shard-local.
    Done(Option<Distribution<'s>>),
}

impl DistributionCache<'_> {
    pub(super) fn new(queries: usize) -> Self {
        Self(RefCell::new(vec![State::New; queries]))
    }
}

impl<'s, 'a> LocalityChecker<'s, 'a> {
    /// The distribution of a table, derived table or CTE; `None` if it is not shard-local.
    pub(super) fn instance(&self, id: TableInstanceId) -> Option<Distribution<'s>> {
        let instance = &self.a.instances[id];
        let rows = match &instance.relation {
            Relation::Table(t) if self.a.broadcast.contains(&t.id) => {
                return Some(Distribution::Replicated);
            }
            Relation::Table(t) => match &t.placement {
                Placement::Reference => return Some(Distribution::Replicated),
                Placement::Sharded(s) => {
                    return Some(Distribution::Sharded(Rc::new(ShardedRows::of(s))));
                }
                Placement::Single(_) | Placement::View(_) => return None,
            },
            Relation::Dual => return Some(Distribution::Replicated),
            Relation::Derived {
                is_lateral: true, ..
            } => return None,
            _ => self.query(self.a.query_of(id)?)?,
        };
        Some(match rows {
            // Key columns are not tracked through a column list that renames them.
            Distribution::Sharded(sharded) if !self.a.column_list(id).is_empty() => {
                sharded.with(Vec::new())
            }
            rows => rows,
        })
    }

    /// The distribution of an uncorrelated query; `None` if it is not shard-local.
    pub(super) fn query(&self, query_id: QueryId) -> Option<Distribution<'s>> {
        let known = self.known.0.borrow()[query_id].clone();
        match known {
            State::Done(rows) => return rows,
            State::Visiting => return None,
            State::New => {}
        }
        self.known.0.borrow_mut()[query_id] = State::Visiting;
        let query = &self.a.queries[query_id];
        let is_independent = !query.has_limit() && query.outer.is_empty();
        let rows = if is_independent {
            self.body(&query.body)
        } else {
            None
        };
        self.known.0.borrow_mut()[query_id] = State::Done(rows.clone());
        rows
    }

    /// The distribution of a query body; `None` if it is not shard-local.
    pub(super) fn body(&self, body: &'s Body<'a>) -> Option<Distribution<'s>> {
        match body {
            Body::Block(b) => self.block(*b),
            Body::Query(q) => self.query(*q),
            Body::Set {
                operator,
                all,
                left,
                right,
            } => match (self.body(left)?, self.body(right)?) {
                (Distribution::Replicated, Distribution::Replicated) => {
                    Some(Distribution::Replicated)
                }
                (Distribution::Sharded(rows), Distribution::Sharded(_))
                    if *all && *operator == SetOperator::Union =>
                {
                    Some(rows.with(Vec::new()))
                }
                _ => None,
            },
            Body::Rows(expressions) => {
                let plain = expressions.iter().all(|p| p.queries.is_empty());
                plain.then_some(Distribution::Replicated)
            }
            Body::Unknown => None,
        }
    }

    fn block(&self, id: BlockId) -> Option<Distribution<'s>> {
        let block = &self.a.blocks[id];
        let sources = self.sharded_sources(id)?;
        let Some(sharded) = sources.first() else {
            return Some(Distribution::Replicated);
        };
        self.has_local_groups(id, &sources)
            .then(|| sharded.with(self.key_columns(block, &sources)))
    }

    /// The select list columns that equal a key column, by output name.
    fn key_columns(
        &self,
        block: &'s Block<'a>,
        sources: &ShardedSources<'s>,
    ) -> Vec<(&'s str, usize)> {
        let mut out = Vec::new();
        for item in &block.items {
            match &item.kind {
                ItemKind::Value(expression) => {
                    let column = expression.plain_column();
                    let part = column.and_then(|c| self.part_of(c, sources));
                    out.extend(item.name().zip(part));
                }
                ItemKind::All => out.extend(sources.non_nullable().flat_map(|(_, a)| &a.columns)),
                ItemKind::AllOf(name) => {
                    let is_match = |i: TableInstanceId| {
                        name.last()
                            .is_some_and(|n| n.value == self.a.instances[i].alias)
                    };
                    let all = sources.non_nullable().filter(|(i, _)| is_match(*i));
                    out.extend(all.flat_map(|(_, a)| &a.columns));
                }
            }
        }
        out
    }
}
