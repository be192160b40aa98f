//! Plans broadcast joins: the small tables of a statement are copied to the shards of a large one, where
//! temporary tables of the same names act as reference tables. The unchanged statement is then shard-local.
//!
//! The check for shard locality decides which tables may be copied. It rejects the preserved side of an outer
//! join, and the outer table of a semi-join or anti-join, whose rows every shard would return.

use super::gather::{Gather, GatherTable};
use super::merge::Merge;
use super::partial_aggregation::Partial;
use crate::analyze::Analysis;
use crate::analyze::instance::TableInstance;
use crate::plan::{KeyedTable, Planner};
use catalog::{Placement, Table, TableId};
use std::sync::Arc;

/// The maximum number of sharded tables for which broadcasts are planned.
const TABLES_MAX: usize = 12;

/// A broadcast join to the shards of some co-located tables.
#[derive(Debug, Clone)]
pub(crate) struct Broadcast {
    /// The references to the tables that stay where they are.
    pub(crate) local: Vec<KeyedTable>,
    /// The gather of the tables to copy.
    pub(crate) gather: Gather,
    /// The shards' rows only need to be concatenated.
    pub(crate) is_scatter: bool,
    pub(crate) merge: Option<Merge>,
    pub(crate) partial: Option<Partial>,
}

/// The distinct sharded base tables of a statement.
pub(super) fn sharded_tables(analysis: &Analysis<'_>) -> Vec<Arc<Table>> {
    let tables = analysis.instances.iter().filter_map(TableInstance::table);
    let mut tables = Vec::from_iter(
        tables
            .filter(|t| t.sharding().is_some() && !t.is_view())
            .cloned(),
    );
    tables.sort_by_key(|t| t.id);
    tables.dedup_by_key(|t| t.id);
    tables.truncate(TABLES_MAX);
    tables
}

impl Planner<'_> {
    /// Plans a broadcast for each largest set of tables that can stay on their shards.
    pub(super) fn broadcasts(self, analysis: &mut Analysis<'_>, gather: &Gather) -> Vec<Broadcast> {
        let mut out: Vec<Broadcast> = Vec::new();
        // A view would read the real tables.
        if self.names.tables.iter().any(|t| t.is_view()) || !gather.searches.is_empty() {
            return out;
        }
        let tables = sharded_tables(analysis);
        let group = |t: &Table| t.sharding().map(|s| s.group.id);
        for first in &tables {
            let mut local = vec![first.id];
            let is_shard_local = |a: &mut Analysis<'_>, local: &[TableId]| {
                a.with_broadcast(&other_tables(a, local), |_| Some(()))
                    .is_some()
            };
            if out.iter().any(|b| b.is_local(first.id)) {
                continue;
            }
            for other in tables
                .iter()
                .filter(|t| t.id != first.id && group(t) == group(first))
            {
                local.push(other.id);
                if !is_shard_local(analysis, &local) {
                    local.pop();
                }
            }
            let sent = other_tables(analysis, &local);
            out.extend(analysis.with_broadcast(&sent, |a| self.broadcast(a, gather, &sent)));
        }
        out
    }

    fn broadcast(
        self,
        analysis: &Analysis<'_>,
        gather: &Gather,
        sent: &[TableId],
    ) -> Option<Broadcast> {
        let is_sent = |i: &usize| {
            analysis.instances[*i]
                .table()
                .is_some_and(|t| sent.contains(&t.id))
        };
        let (copied, kept): (Vec<_>, Vec<_>) = (0..analysis.instances.len()).partition(is_sent);
        // MySQL opens a temporary table only once per statement.
        let is_reopened =
            copied.len() > sent.len() || analysis.queries.iter().any(|q| !q.ctes.is_empty());
        if sent.is_empty() || is_reopened && !self.ctx.flavor.mariadb {
            return None;
        }
        let is_scatter = analysis.obstacle.is_none();
        let (merge, partial) = if is_scatter {
            (None, None)
        } else {
            (self.merge(analysis), self.partial(analysis, None, None))
        };
        (is_scatter || merge.is_some() || partial.is_some()).then_some(Broadcast {
            local: kept
                .iter()
                .filter_map(|i| KeyedTable::of(analysis, *i))
                .collect(),
            gather: gather.without(analysis, &kept)?,
            is_scatter,
            merge,
            partial,
        })
    }
}

/// The tables that must be copied for those in `local` to stay: all others but the reference tables.
fn other_tables(analysis: &Analysis<'_>, local: &[TableId]) -> Vec<TableId> {
    let tables = analysis.instances.iter().filter_map(TableInstance::table);
    let others = tables.filter(|t| t.placement != Placement::Reference && !local.contains(&t.id));
    let mut ids = Vec::from_iter(others.map(|t| t.id));
    ids.sort_unstable();
    ids.dedup();
    ids
}

impl GatherTable {
    /// The query that reads `columns` back from the table's temporary table, for transfer to other shards.
    pub fn select_gathered(&self, columns: &[String]) -> String {
        let list = self.encoding.in_utc().select_list("", columns);
        format!("SELECT {list} FROM {}", self.name.quoted())
    }
}

impl Broadcast {
    /// True if `table` stays on its shards.
    pub(crate) fn is_local(&self, table: TableId) -> bool {
        self.local.iter().any(|k| k.table.id == table)
    }
}
