//! Tracks the tables that are being or have been resharded, and which statements they affect.

use catalog::reshard::named_locks;
use catalog::{Catalog, JobId, Reshard, TableName, Tables};
use router::IdentifierSet;
use router::views::Views;
use std::rc::Rc;
use std::sync::Arc;

/// A table that is being or has been resharded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardedTable {
    /// The table's qualified name.
    pub name: Rc<str>,
    /// The resharding job in progress, if any. All tables of a job are cut over together.
    pub job: Option<JobId>,
    /// Statements are being buffered: only sessions with a claim on the job's tables may use this table.
    pub is_buffering: bool,
}

/// The resharding state of the tables that a statement uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReshardState {
    pub tables: Vec<ReshardedTable>,
    /// The epoch of the latest cutover. Older transactions would see the incomplete shadow table in their
    /// snapshot.
    pub cutover_epoch: u64,
}

impl ReshardState {
    /// Returns true if statements on any of the tables are being buffered.
    pub(crate) fn is_buffering(&self) -> bool {
        self.tables.iter().any(|t| t.is_buffering)
    }

    /// Returns a table name for an error message, preferring a table that is being buffered.
    pub(crate) fn table(&self) -> String {
        let buffering = self.tables.iter().find(|t| t.is_buffering);
        let any = buffering.or(self.tables.first());
        any.map_or(String::new(), |t| t.name.to_string())
    }
}

/// Buffers named-lock statements while the shard that holds named locks is being removed. Otherwise two
/// sessions could get the same lock on different shards.
fn named_lock_state(catalog: &Catalog) -> Option<(Vec<TableName>, ReshardState)> {
    let lock_shard = catalog.named_lock_shard()?;
    let leaves = |r: &Reshard| r.phase.is_buffering() && r.spec.leaves.contains(&lock_shard);
    let (job, _) = catalog.reshards.iter().find(|(_, r)| leaves(r))?;
    let locks = ReshardedTable {
        name: "the named-lock shard".into(),
        job: Some(*job),
        is_buffering: true,
    };
    let state = ReshardState {
        tables: vec![locks],
        cutover_epoch: 0,
    };
    Some((named_locks().collect(), state))
}

/// The resharded tables of one catalog, with the views over them.
#[derive(Debug, Default)]
pub(crate) struct ReshardedTables {
    pub epoch: u64,
    all: Vec<(Vec<TableName>, ReshardState)>,
    /// Cached view definitions, parsed again only when a table has changed.
    views: Option<(Arc<Tables>, Rc<Views>)>,
}

impl ReshardedTables {
    /// Builds the set for a newer catalog.
    pub(crate) fn next(&self, catalog: &Catalog) -> ReshardedTables {
        let epoch = catalog.epoch;
        if catalog.reshards.is_empty() && catalog.moved.is_empty() {
            return ReshardedTables {
                epoch,
                ..ReshardedTables::default()
            };
        }
        let known = self.views.as_ref();
        let known = known.filter(|(tables, _)| Arc::ptr_eq(tables, &catalog.tables));
        let views = match known {
            Some((_, views)) => views.clone(),
            None => Views::of(catalog).into(),
        };
        let mut all = Vec::new();
        for table in catalog.tables.values() {
            let in_progress = catalog.reshards.iter().find(|(_, r)| r.moves(&table.name));
            let arrived = catalog.moved.get(&table.id).copied();
            if in_progress.is_none() && arrived.is_none() {
                continue;
            }
            let mut names = vec![table.name.clone()];
            names.extend(views.over(&names));
            let state = ReshardState {
                tables: vec![ReshardedTable {
                    name: table.name.to_string().into(),
                    job: in_progress.map(|(id, _)| *id),
                    is_buffering: in_progress.is_some_and(|(_, r)| r.phase.is_buffering()),
                }],
                cutover_epoch: arrived.unwrap_or(0),
            };
            all.push((names, state));
        }
        all.extend(named_lock_state(catalog));
        let views = Some((catalog.tables.clone(), views));
        ReshardedTables { epoch, all, views }
    }

    /// Returns the combined resharding state of all tables that a statement may reference.
    pub(crate) fn state_for(&self, mentions: &IdentifierSet) -> Option<ReshardState> {
        let is_referenced = |(names, _): &&(Vec<TableName>, ReshardState)| {
            names.iter().any(|n| mentions.may_reference(n))
        };
        let all = self
            .all
            .iter()
            .filter(is_referenced)
            .map(|(_, state)| state);
        all.cloned().reduce(|a, b| ReshardState {
            tables: [a.tables, b.tables].concat(),
            cutover_epoch: a.cutover_epoch.max(b.cutover_epoch),
        })
    }
}
