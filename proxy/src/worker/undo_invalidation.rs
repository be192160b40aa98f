//! Determines which undo logs may have been dropped or outdated between two versions of the catalog.
//!
//! Apart from expiry, only DDL jobs and resharding jobs drop undo logs. A worker may skip versions, so a job
//! can have been in any stage between two of them, and can be missing from both.

use crate::catalog_diff::changed_tables;
use catalog::{Catalog, TableName};
use std::collections::BTreeSet;
use txn::undo::policy::dependents;

/// The undo logs that must be checked again.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum OutdatedLogs {
    All,
    Tables(BTreeSet<TableName>),
}

impl OutdatedLogs {
    pub(super) fn between(old: &Catalog, new: &Catalog) -> Self {
        let mut names = changed_tables(&old.tables, &new.tables);
        let has_gap = new.epoch > old.epoch + 1;
        if old.shards != new.shards
            || old.settings != new.settings
            || old.backups.restored_ms != new.backups.restored_ms
            || has_gap && may_have_missed_job(old, new, &names)
        {
            return Self::All;
        }
        for catalog in [old, new] {
            let jobs = catalog.jobs.values();
            let jobs = jobs.filter(|job| has_gap || !job.keeps_undo_logs());
            for object in jobs.flat_map(|job| &job.objects) {
                let following = catalog.tables.range(object.clone()..).map(|(name, _)| name);
                names.extend(following.take_while(|name| object.covers(name)));
            }
            let reshards = catalog.reshards.values();
            let reshards = reshards.filter(|job| has_gap || job.phase.is_buffering());
            let moves = reshards.flat_map(|job| &job.spec.tables);
            names.extend(moves.map(|table| &table.name));
        }
        Self::Tables(with_dependents(old, new, names))
    }

    pub(super) fn contains(&self, table: &TableName) -> bool {
        match self {
            Self::All => true,
            Self::Tables(names) => names.contains(table),
        }
    }
}

/// Returns true if an id was allocated between two catalogs, and nothing in the newer one has it.
fn may_have_missed_job(old: &Catalog, new: &Catalog, changed: &[&TableName]) -> bool {
    let tables = changed.iter().filter_map(|name| new.tables.get(*name));
    let mut ids = BTreeSet::from_iter(tables.map(|table| table.id.0));
    ids.extend(new.jobs.keys().chain(new.reshards.keys()).map(|id| id.0));
    ids.extend(new.groups.keys().map(|id| id.0));
    (old.last_id + 1..=new.last_id).any(|id| !ids.contains(&id))
}

/// Returns `names` and the tables whose undo logs depend on them in either catalog.
pub(super) fn with_dependents(
    old: &Catalog,
    new: &Catalog,
    names: Vec<&TableName>,
) -> BTreeSet<TableName> {
    let names = BTreeSet::from_iter(names);
    let mut all = BTreeSet::from_iter(names.iter().copied().cloned());
    if all.is_empty() {
        return all;
    }
    for catalog in [old, new] {
        // Most tables have no foreign key, and need no search of their own.
        let mut linked = BTreeSet::new();
        for table in catalog.tables.values() {
            for key in &table.definition.foreign_keys {
                let ends = [&table.name, &key.table].into_iter();
                linked.extend(ends.filter(|name| names.contains(name)));
            }
        }
        for name in linked {
            all.extend(dependents(catalog, name));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::job::{AlterStage, Effect};
    use catalog::{Command, JobId, NewJob, NewJobKind, Placement, Table, TableId};

    #[test]
    fn skipped_catalog_versions_hide_no_dropped_undo_log() {
        let name = TableName::new("d", "altered");
        let mut before = Catalog::default();
        before.insert_table(Table {
            id: TableId(0),
            name: name.clone(),
            placement: Placement::Reference,
            definition: Default::default(),
            auto_increment: None,
            options: Default::default(),
        });
        let start = Command::StartJob(NewJob {
            database: None,
            objects: vec![name.clone()],
            shards: Vec::new(),
            kind: NewJobKind::Alter(String::new(), Vec::new()),
            owner: 0,
            origin: Default::default(),
        });
        let online = before.apply(&start).unwrap();
        let job = JobId(online.last_id);
        let buffer = Command::SetAlterStage(job, AlterStage::Buffering);
        let buffering = online.apply(&buffer).unwrap();
        let effect = Effect::Nothing;
        let after = buffering
            .apply(&Command::FinishJob { job, effect })
            .unwrap();
        let only_altered = OutdatedLogs::Tables([name.clone()].into());
        assert!(!OutdatedLogs::between(&before, &online).contains(&name));
        assert_eq!(OutdatedLogs::between(&before, &buffering), only_altered);
        assert_eq!(OutdatedLogs::between(&buffering, &after), only_altered);
        assert_eq!(OutdatedLogs::between(&online, &after), only_altered);
        assert_eq!(OutdatedLogs::between(&before, &after), OutdatedLogs::All);
    }
}
