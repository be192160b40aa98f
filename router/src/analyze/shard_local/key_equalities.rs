//! Sharding key equalities that joins and conditions establish between tables.

use super::LocalityChecker;
use super::distribution::Distribution;
use crate::analyze::block::{Block, ColumnRef};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::key_constraints::KeyColumnRef;

/// A directed equality: a constraint on the first column also holds for the second, in every relevant row.
pub(super) type Edge = (KeyColumnRef, KeyColumnRef);

impl<'a> LocalityChecker<'_, 'a> {
    /// Extends `reached` with the instances of `own` whose rows are colocated with it.
    pub(super) fn reached(
        &self,
        mut reached: Vec<TableInstanceId>,
        own: &[TableInstanceId],
        edges: &[Edge],
    ) -> Vec<TableInstanceId> {
        loop {
            let mut rest = own.iter().filter(|i| !reached.contains(i));
            match rest.find(|i| self.is_joined_on_key(**i, &reached, edges)) {
                Some(i) => reached.push(*i),
                None => return reached,
            }
        }
    }

    /// True if each key column of table `id` equals the same key column of a reached table.
    fn is_joined_on_key(
        &self,
        id: TableInstanceId,
        reached: &[TableInstanceId],
        edges: &[Edge],
    ) -> bool {
        let Some(Distribution::Sharded(own)) = self.instance(id) else {
            return false;
        };
        let is_colocated = |from: TableInstanceId| {
            let from = self.instance(from);
            matches!(from, Some(Distribution::Sharded(a)) if a.group == own.group)
        };
        let equals = |part: usize| {
            let mut edges = edges.iter().filter(|(_, to)| *to == (id, part));
            edges
                .any(|((from, at), _)| *at == part && reached.contains(from) && is_colocated(*from))
        };
        (0..own.key.len()).all(equals)
    }

    /// The key equalities established by a block's WHERE and joins.
    pub(super) fn edges(&self, block: &Block<'a>) -> Vec<Edge> {
        // Constraints number the columns of a derived table by its select list, not by the sharding key.
        let in_key = |(i, at): KeyColumnRef| {
            let column = self.a.instances[i].key_columns().get(at)?;
            Some((i, self.part(i, &column.name)?))
        };
        let is_visible = |i: TableInstanceId| {
            let outer = |b: &&Block<'a>| self.a.blocks.get(b.outer_block?);
            std::iter::successors(Some(block), outer).any(|b| b.instances.contains(&i))
        };
        let known = self.a.constraints.edges.iter();
        let own = known.filter(|(from, to)| block.instances.contains(&to.0) && is_visible(from.0));
        own.filter_map(|(from, to)| in_key(*from).zip(in_key(*to)))
            .collect()
    }

    fn part(&self, i: TableInstanceId, column: &str) -> Option<usize> {
        match self.instance(i)? {
            Distribution::Sharded(sharded) => sharded.part(column),
            Distribution::Replicated => None,
        }
    }

    pub(super) fn key_column(&self, column: &ColumnRef<'a>) -> Option<KeyColumnRef> {
        let i = column.instance()?;
        Some((i, self.part(i, &column.name.last()?.value)?))
    }
}
