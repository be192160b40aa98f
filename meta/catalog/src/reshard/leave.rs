//! A shard leaves the cluster once nothing is there any more that the others do not have.

use super::{Goal, Moved, NewReshard, ReshardLimits, ReshardPhase};
use crate::JobId;
use crate::command::Rejected;
use crate::model::{Catalog, Placement, ShardId, Table, TableName};
use crate::record::PlacementRecord;
use crate::shard::Shard;

/// Tables that an error names.
const NAMED_MAX: usize = 5;
/// Functions of named locks, which one shard keeps for all.
const LOCK_FUNCTIONS: [&str; 4] = [
    "GET_LOCK",
    "IS_FREE_LOCK",
    "RELEASE_LOCK",
    "RELEASE_ALL_LOCKS",
];

/// Stands for the named locks among tables that statements may use: names without a database.
pub fn named_locks() -> impl Iterator<Item = TableName> {
    LOCK_FUNCTIONS.iter().map(|f| TableName::new("", *f))
}

/// Stands for the claims of transactions on the tables of a job among tables that statements may use.
pub fn claims_on(job: JobId) -> TableName {
    TableName::new("", format!("claims on redistribution {}", job.0))
}

fn invalid(why: String) -> Rejected {
    Rejected::Invalid(why)
}

fn has_rows_on(table: &Table, shard: ShardId) -> bool {
    match &table.placement {
        Placement::Single(s) | Placement::View(s) => *s == shard,
        Placement::Reference => false,
        Placement::Sharded(s) => s.shards().contains(&shard),
    }
}

impl Catalog {
    /// What takes a shard out. Statements on reference tables wait meanwhile: its copies are written no more.
    pub fn leaving(&self, name: &str) -> Result<NewReshard, Rejected> {
        let shard = self.shard_named(name);
        let shard = shard.ok_or_else(|| Rejected::Missing(format!("shard {name}")))?;
        self.check_leaves(shard.id)?;
        let tables = self.tables.values();
        let copies = tables.filter(|t| t.placement == Placement::Reference);
        let stays = |t: &std::sync::Arc<Table>| Moved {
            name: t.name.clone(),
            before: PlacementRecord::Reference,
            after: PlacementRecord::Reference,
            auto_increment: t.auto_increment.clone(),
            auto_increment_before: t.auto_increment.clone(),
            translation: None,
        };
        Ok(NewReshard {
            text: format!("the shard {name} leaves the cluster"),
            tables: copies.map(stays).collect(),
            joins: Vec::new(),
            leaves: vec![shard.id],
            goal: Goal::Switched,
            limits: ReshardLimits::default(),
        })
    }

    /// Tables that have rows of their own on a shard, by name.
    pub fn tables_only_on(&self, shard: ShardId) -> impl Iterator<Item = &Table> {
        let tables = self.tables.values().map(|t| &**t);
        tables.filter(move |t| has_rows_on(t, shard))
    }

    /// True while the shard is on its way out of the cluster.
    pub fn is_leaving(&self, shard: ShardId) -> bool {
        let mut all = self.reshards.values();
        all.any(|r| r.asked.leaves.contains(&shard))
    }

    /// True in the moment when those who use a leaving shard are ended: no session begins anew there.
    pub(crate) fn is_let_go(&self, shard: ShardId) -> bool {
        let mut all = self.reshards.values();
        all.any(|r| r.phase == ReshardPhase::Held && r.asked.leaves.contains(&shard))
    }

    /// The shard that keeps the named locks (GET_LOCK) of all sessions, whatever their database is.
    pub fn lock_keeper(&self) -> Option<ShardId> {
        self.shards.keys().next().copied()
    }

    /// Shards that new rows may go to, and that are asked what any can answer; all, if there is none.
    pub fn open_shards(&self) -> impl Iterator<Item = ShardId> + Clone {
        let is_open = |s: &Shard| !s.disabled && !self.is_leaving(s.id);
        let any = self.shards.values().any(is_open);
        let open = self.shards.values().filter(move |s| !any || is_open(s));
        open.map(|s| s.id)
    }

    pub(super) fn check_leaves(&self, shard: ShardId) -> Result<(), Rejected> {
        let name = self.shard_name(shard);
        let mut others = self.shards.values().filter(|s| s.id != shard);
        if others.all(|s| s.disabled) {
            return Err(invalid("no other shard takes new tables".to_string()));
        }
        let is_view = |t: &&Table| matches!(t.placement, Placement::View(_));
        if let Some(view) = self.tables_only_on(shard).find(is_view) {
            return Err(invalid(format!(
                "the view {} is defined on {name}: drop it, and make it again when its tables are elsewhere",
                view.name
            )));
        }
        let there: Vec<_> = self.tables_only_on(shard).collect();
        if !there.is_empty() {
            let names = there.iter().take(NAMED_MAX).map(|t| t.name.to_string());
            let mut names: Vec<_> = names.collect();
            if there.len() > NAMED_MAX {
                names.push(format!("{} more", there.len() - NAMED_MAX));
            }
            return Err(invalid(format!(
                "{name} still has rows of {}: move them first (shardctl shard remove {name} --drain)",
                names.join(", ")
            )));
        }
        if let Some((id, other)) = self.reshards.iter().next() {
            return Err(invalid(format!(
                "redistribution {} is not over ({}): its way back may need {name}; end it with \
                 `shardctl reshard finish {}`",
                id.0, other.asked.text, id.0
            )));
        }
        if let Some(job) = self.jobs.values().next() {
            return Err(Rejected::busy(job, "every shard"));
        }
        Ok(())
    }

    /// The shard is none any more; new single tables of its databases go to another.
    pub(super) fn take_out(&mut self, shard: ShardId) {
        let home = self.open_shards().find(|s| *s != shard);
        if let Some(home) = home {
            let databases = self.databases.values_mut();
            for database in databases.filter(|d| d.default_shard == shard) {
                database.default_shard = home;
            }
        }
        let gone = self.shards.remove(&shard);
        self.left.extend(gone.map(|s| (shard, s)));
    }
}
