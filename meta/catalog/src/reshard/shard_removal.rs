//! Removal of a shard that no longer stores any data of its own.

use super::{Goal, NewReshard, ReshardLimits, ReshardPhase, TableMove};
use crate::JobId;
use crate::command::Rejected;
use crate::engine::Capability;
use crate::model::{Catalog, Placement, ShardId, Table, TableName};
use crate::shard::Shard;

/// Maximum number of tables listed in an error message.
const LISTED_TABLES_MAX: usize = 5;
/// The named-lock functions. One shard holds the named locks for the whole cluster.
const LOCK_FUNCTIONS: [&str; 4] = [
    "GET_LOCK",
    "IS_FREE_LOCK",
    "RELEASE_LOCK",
    "RELEASE_ALL_LOCKS",
];

/// Returns pseudo-table names, without a database, that represent the named locks among the tables a
/// statement may use.
pub fn named_locks() -> impl Iterator<Item = TableName> {
    LOCK_FUNCTIONS.iter().map(|f| TableName::new("", *f))
}

/// Returns a pseudo-table name that represents a job's table claims among the tables a statement may use.
pub fn claims_on(job: JobId) -> TableName {
    TableName::new("", format!("claims on resharding job {}", job.0))
}

fn is_placed_on(table: &Table, shard: ShardId) -> bool {
    match &table.placement {
        Placement::Single(s) | Placement::View(s) => *s == shard,
        Placement::Reference => false,
        Placement::Sharded(s) => s.shards().contains(&shard),
    }
}

impl Catalog {
    /// Builds the job that removes a shard. Statements on reference tables are buffered during the removal,
    /// because the shard's copies stop receiving writes. Fails if the shard cannot be removed yet.
    pub fn shard_removal_job(&self, name: &str) -> Result<NewReshard, Rejected> {
        let shard = self.shard_named(name);
        let shard = shard.ok_or_else(|| Rejected::Missing(format!("shard {name}")))?;
        self.check_removable(shard.id)?;
        let tables = self.tables.values();
        let reference_tables = tables.filter(|t| t.placement == Placement::Reference);
        Ok(NewReshard {
            text: format!("remove shard {name} from the cluster"),
            tables: reference_tables.map(|t| TableMove::in_place(t)).collect(),
            joins: Vec::new(),
            leaves: vec![shard.id],
            goal: Goal::CutOver,
            limits: ReshardLimits::default(),
            method: Default::default(),
            objects: None,
        })
    }

    /// Returns the tables, other than reference tables, that are stored on a shard, in name order.
    pub fn tables_only_on(&self, shard: ShardId) -> impl Iterator<Item = &Table> {
        let tables = self.tables.values().map(|t| &**t);
        tables.filter(move |t| is_placed_on(t, shard))
    }

    /// Returns true while the shard is being removed.
    pub fn is_leaving(&self, shard: ShardId) -> bool {
        let mut jobs = self.reshards.values();
        jobs.any(|job| job.spec.leaves.contains(&shard))
    }

    /// Returns true while the sessions that use a leaving shard are being closed. No new session may start
    /// there.
    pub(crate) fn is_detaching(&self, shard: ShardId) -> bool {
        let mut jobs = self.reshards.values();
        jobs.any(|job| job.phase == ReshardPhase::Buffering && job.spec.leaves.contains(&shard))
    }

    /// Returns the shard that holds the named locks (GET_LOCK) of all sessions, regardless of their database.
    pub fn named_lock_shard(&self) -> Option<ShardId> {
        self.shards.keys().next().copied()
    }

    /// Returns the native shards that are neither disabled nor leaving, or all native shards if there is
    /// none. They receive new tables and statements that any shard can run.
    pub fn open_shards(&self) -> impl Iterator<Item = ShardId> + Clone {
        let is_open = |s: &Shard| !s.disabled && !self.is_leaving(s.id);
        let native = self
            .shards
            .values()
            .filter(|s| s.has(Capability::NativeSql));
        let has_open_shard = native.clone().any(is_open);
        let open = native.filter(move |s| !has_open_shard || is_open(s));
        open.map(|s| s.id)
    }

    pub(super) fn check_removable(&self, shard: ShardId) -> Result<(), Rejected> {
        let name = self.shard_name(shard);
        if !self.placement_has(&Placement::Reference, Capability::NativeSql)
            && self.dialect_shard().is_some_and(|s| s.id == shard)
        {
            return Err(Rejected::Invalid(format!(
                "{name} is the dialect shard: remove the PostgreSQL shards first"
            )));
        }
        let mut others = self.shards.values().filter(|s| s.id != shard);
        if others.all(|s| s.disabled) {
            return Err(Rejected::Invalid(
                "no other shard is enabled to take new tables".to_string(),
            ));
        }
        let is_view = |t: &&Table| matches!(t.placement, Placement::View(_));
        if let Some(view) = self.tables_only_on(shard).find(is_view) {
            return Err(Rejected::Invalid(format!(
                "the view {} is defined on {name}: drop it, and recreate it after its tables have moved",
                view.name
            )));
        }
        let tables: Vec<_> = self.tables_only_on(shard).collect();
        if !tables.is_empty() {
            let names = tables
                .iter()
                .take(LISTED_TABLES_MAX)
                .map(|t| t.name.to_string());
            let mut names: Vec<_> = names.collect();
            if tables.len() > LISTED_TABLES_MAX {
                names.push(format!("{} more", tables.len() - LISTED_TABLES_MAX));
            }
            return Err(Rejected::Invalid(format!(
                "{name} still has rows of {}: move them first (shardctl shard remove {name} --drain)",
                names.join(", ")
            )));
        }
        if let Some((id, other)) = self.reshards.iter().next() {
            return Err(Rejected::Invalid(format!(
                "resharding job {} has not finished ({}): its rollback may need {name}; finish it with \
                 `shardctl reshard finish {}`",
                id.0, other.spec.text, id.0
            )));
        }
        if let Some(job) = self.jobs.values().next() {
            return Err(Rejected::busy(job, "every shard"));
        }
        Ok(())
    }

    /// Removes a shard, and assigns another default shard to the databases that used it.
    pub(super) fn remove_shard(&mut self, shard: ShardId) {
        let replacement = self.open_shards().find(|s| *s != shard);
        if let Some(replacement) = replacement {
            let databases = self.databases.values_mut();
            for database in databases.filter(|d| d.default_shard == shard) {
                database.default_shard = replacement;
            }
        }
        let removed = self.shards.remove(&shard);
        self.removed_shards.extend(removed.map(|s| (shard, s)));
    }
}
