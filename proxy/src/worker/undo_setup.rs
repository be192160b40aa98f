//! Enables undo logging for a table on a shard, unless the worker knows that it is already enabled.

use super::Worker;
use super::undo_table_cache::UndoTable;
use catalog::definition::Action;
use catalog::{Catalog, Job, JobKind, Placement, ShardId, TableName};
use shard::ShardError;
use std::time::Instant;
use txn::undo::driver::connect;
use txn::undo::retention::trust_period;
use txn::undo::setup::{UndoSetup, enable_undo_log, enable_undo_log_or_yield, row_bytes};

/// Maximum number of tables related by foreign keys whose undo triggers are created in advance.
const RELATED_MAX: usize = 16;

impl Worker {
    /// Ensures that a shard writes an undo log for changes to a table from now on. A caller that is
    /// `in_transaction` may be using the table itself, and gets [`UndoSetup::Busy`] where other callers would
    /// wait.
    pub(crate) async fn ensure_undo_log(
        &self,
        shard: ShardId,
        table: &TableName,
        in_transaction: bool,
    ) -> Result<UndoSetup, ShardError> {
        let (catalog, known) = (self.catalog(), &self.undo_tables);
        if known.epoch.replace(catalog.epoch) != catalog.epoch {
            known.ready.borrow_mut().clear();
        }
        let retention = self.shared.transactions.undo_log_retention();
        let found = known.find(shard, table);
        if found.is_some_and(|r| r.since.elapsed() < trust_period(retention)) {
            return Ok(UndoSetup::Ready);
        }
        if is_being_changed(&catalog, table) {
            return Ok(UndoSetup::Busy("a schema change is in progress".into()));
        }
        let shards = self.shared.shards();
        let Some(handle) = shards.get(catalog.shard_name(shard)) else {
            return Ok(UndoSetup::Missing);
        };
        let since = Instant::now();
        let mut conn = connect(handle.privileged_login()).await?;
        let stable = |other: &TableName| is_stable(&self.catalog(), other);
        let setup = if in_transaction {
            enable_undo_log_or_yield(&mut conn, table, retention, &stable).await?
        } else {
            enable_undo_log(&mut conn, table, retention, &stable).await?
        };
        for other in related(&catalog, table).filter(|_| setup == UndoSetup::Ready) {
            let ahead = enable_undo_log_or_yield(&mut conn, other, retention, &stable).await?;
            // The first transaction that changes that table tries again.
            if matches!(ahead, UndoSetup::Busy(_)) {
                break;
            }
        }
        if setup == UndoSetup::Ready && known.epoch.get() == catalog.epoch {
            let row_bytes = row_bytes(&mut conn, table).await?;
            known.put(
                table,
                UndoTable {
                    shard,
                    since,
                    row_bytes,
                },
            );
        }
        Ok(setup)
    }

    /// Returns the estimated size of a row image of the table, in bytes.
    pub(crate) fn image_bytes(&self, shard: ShardId, table: &TableName) -> u64 {
        let found = self.undo_tables.find(shard, table);
        found.map_or(0, |r| r.row_bytes)
    }
}

fn is_being_changed(catalog: &Catalog, table: &TableName) -> bool {
    let changes = |j: &Job| matches!(j.kind, JobKind::Ddl(_)) && j.works_on(table);
    catalog.jobs.values().any(changes)
}

fn is_stable(catalog: &Catalog, table: &TableName) -> bool {
    let mut jobs = catalog.reshards.values();
    catalog.tables.contains_key(table)
        && !is_being_changed(catalog, table)
        && !jobs.any(|r| r.phase.is_buffering() && r.moves(table))
}

/// Returns the tables that a transaction is likely to change after this one. Their undo logs need triggers on
/// this table, which cannot be created once the transaction uses it. Reference tables are excluded, because
/// every table that refers to them would pay the cost.
fn related<'c>(catalog: &'c Catalog, table: &'c TableName) -> impl Iterator<Item = &'c TableName> {
    let cascading = cascade_children(catalog, table);
    let refers = |child: &TableName, parent: &TableName| {
        let child = catalog.tables.get(child);
        child.is_some_and(|c| c.definition.foreign_keys.iter().any(|k| k.table == *parent))
    };
    let all = catalog.tables.values();
    let names = all.filter(|t| !matches!(t.placement, Placement::Reference));
    let names = names.map(|t| &t.name).filter(move |name| *name != table);
    let is_near = move |name: &&TableName| refers(name, table) || refers(table, name);
    let is_far = move |name: &&TableName| cascading.iter().any(|parent| refers(name, parent));
    let far = names
        .clone()
        .filter(move |name| !is_near(name) && is_far(name));
    let related = names.filter(is_near).chain(far);
    related
        .filter(|name| is_stable(catalog, name))
        .take(RELATED_MAX)
}

/// Returns the tables to which a delete from this table cascades, nearest first.
fn cascade_children<'c>(catalog: &'c Catalog, table: &'c TableName) -> Vec<&'c TableName> {
    let (mut found, mut next) = (vec![table], 0);
    while let Some(parent) = found.get(next).copied().filter(|_| next < RELATED_MAX) {
        for child in catalog.tables.values() {
            let mut keys = child.definition.foreign_keys.iter();
            let cascades = keys.any(|k| k.table == *parent && k.on_delete == Action::Cascade);
            if cascades && !found.contains(&&child.name) {
                found.push(&child.name);
            }
        }
        next += 1;
    }
    found.split_off(1)
}
