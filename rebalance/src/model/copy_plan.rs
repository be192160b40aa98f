//! The copy plan of a job: its moving tables and the shards involved, in the current direction.

use crate::model::foreign_key_rules::{
    StayingChild, check_foreign_keys, register_cascades, staying_children,
};
use crate::model::moving_table::{CarriedTriggers, MovingTable, moving_table};
use crate::model::row_move_plan;
use crate::model::table_names::Layout;
use catalog::object_move::ObjectMoves;
use catalog::reshard::{ReshardMethod, TableMove};
use catalog::{Catalog, CutoverSide, JobId, Reshard, ShardId, TableName};
use router::analyze::views::Views;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The tables that a job copies, with their sources and targets.
#[derive(Debug, Clone)]
pub(crate) struct CopyPlan {
    /// The layout that currently serves.
    pub serving: Layout,
    pub method: ReshardMethod,
    pub tables: Vec<MovingTable>,
    /// The tables that only lose or regain foreign keys.
    pub staying: Vec<StayingChild>,
    /// By shard, the tables whose statements are buffered during cutover, including referenced tables that do
    /// not move.
    pub buffered: BTreeMap<ShardId, Vec<TableName>>,
    /// Set if tables move from or to an external server.
    pub objects: Option<Arc<ObjectMoves>>,
}

impl CopyPlan {
    /// Builds the plan for a job's current phase: from the serving layout to the other one.
    pub(crate) fn of(catalog: &Catalog, job: JobId, reshard: &Reshard) -> Result<CopyPlan, String> {
        let serving = if reshard.phase.is_cut_over() {
            Layout::New
        } else {
            Layout::Old
        };
        if !reshard.spec.leaves.is_empty() {
            // Removing a shard moves no rows.
            return Ok(CopyPlan {
                serving,
                method: reshard.spec.method,
                tables: Vec::new(),
                staying: Vec::new(),
                buffered: BTreeMap::new(),
                objects: None,
            });
        }
        // Views are not copied: they read whichever table has the name.
        let is_view = |t: &&TableMove| catalog.tables.get(&t.name).is_some_and(|t| t.is_view());
        let tables = reshard.spec.tables.iter().filter(|t| !is_view(t));
        let joins = &reshard.spec.joins[..];
        let buffered = by_shard(catalog, tables.clone());
        let tables = tables.filter(|t| !joins.is_empty() || t.is_copied());
        let tables = tables.map(|t| moving_table(catalog, job, t, serving, joins));
        let mut tables = tables.collect::<Result<Vec<_>, _>>()?;
        let views = Views::of(catalog);
        for table in &mut tables {
            if let Some(moves) = &reshard.spec.objects
                && (table.holders.contains(&moves.external)
                    || table.targets.contains(&moves.external))
            {
                table.triggers.clear();
                table.carried_triggers = CarriedTriggers::of(moves, &table.name, serving);
            }
            table
                .views
                .extend(views.over(std::slice::from_ref(&table.name)));
        }
        if reshard.spec.method == ReshardMethod::RowMove {
            row_move_plan::restrict(catalog, &mut tables)?;
        }
        register_cascades(catalog, &mut tables)?;
        check_foreign_keys(catalog, &tables)?;
        let is_rollback = serving == Layout::New;
        let staying = staying_children(catalog, &reshard.spec.tables, &tables, is_rollback);
        Ok(CopyPlan {
            serving,
            method: reshard.spec.method,
            staying,
            tables,
            buffered,
            objects: reshard.spec.objects.clone(),
        })
    }

    /// Returns the side of the cutover that currently serves.
    pub(crate) fn serving_side(&self) -> CutoverSide {
        CutoverSide::target(self.serving == Layout::New).other()
    }

    fn shards(&self, of: impl Fn(&MovingTable) -> &Vec<ShardId>) -> Vec<ShardId> {
        let all: BTreeSet<_> = self.tables.iter().flat_map(|t| of(t).clone()).collect();
        all.into_iter().collect()
    }

    /// Returns the buffered tables of all shards.
    pub(crate) fn buffered(&self) -> Vec<TableName> {
        let all: BTreeSet<_> = self.buffered.values().flatten().collect();
        all.into_iter().cloned().collect()
    }

    /// Builds the `LOCK TABLES` statement for a shard's buffered tables.
    pub(crate) fn locks_on(&self, shard: ShardId) -> Option<String> {
        let all = self.buffered.get(&shard)?.iter();
        let all: Vec<_> = all.map(|name| format!("{} WRITE", name.quoted())).collect();
        Some(format!("LOCK TABLES {}", all.join(", ")))
    }

    /// Returns the shards that rows are read from.
    pub(crate) fn sources(&self) -> Vec<ShardId> {
        self.shards(|t| &t.sources)
    }

    /// Returns the shards that get shadow tables.
    pub(crate) fn targets(&self) -> Vec<ShardId> {
        self.shards(|t| &t.targets)
    }

    /// Returns every shard that holds, supplies or receives a moving table, or whose foreign keys change.
    pub(crate) fn affected_shards(&self) -> Vec<ShardId> {
        let mut all = self.shards(|t| &t.holders);
        all.extend(self.sources());
        all.extend(self.targets());
        all.extend(self.staying.iter().map(|child| child.shard));
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// Groups the tables by the shards that currently have them.
fn by_shard<'m>(
    catalog: &Catalog,
    tables: impl Iterator<Item = &'m TableMove>,
) -> BTreeMap<ShardId, Vec<TableName>> {
    let mut out: BTreeMap<ShardId, Vec<TableName>> = BTreeMap::new();
    for table in tables.filter_map(|t| catalog.tables.get(&t.name)) {
        for shard in catalog.shards_defining(&table.placement) {
            out.entry(shard).or_default().push(table.name.clone());
        }
    }
    out
}
