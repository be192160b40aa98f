//! Enables undo logging for a table on a shard, unless the worker knows that it is already enabled.

use super::Worker;
use super::undo_table_cache::UndoTable;
use catalog::{Catalog, Job, Placement, ShardId, TableName};
use errors::AvailabilityError;
use router::IdentifierSet;
use shard::{ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};
use txn::undo::driver::connect;
use txn::undo::policy::{cascade_children, is_set_up_ahead};
use txn::undo::provisional_deletes::{RowPresence, row_presence};
use txn::undo::retention::trust_period;
use txn::undo::setup::{
    UndoSetup, enable_undo_log, enable_undo_log_or_yield, is_undo_log_ready, row_bytes,
};

/// Maximum number of tables related by foreign keys whose undo triggers are created in advance.
const RELATED_MAX: usize = 16;
/// How long a session waits for another that checks an undo log on the same shard, before it checks too.
const FILL_WAIT: Duration = Duration::from_secs(2);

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
        if self.knows_undo_log(shard, table) {
            return Ok(UndoSetup::Ready);
        }
        let known = &self.undo_tables;
        let filling = known.filling.borrow_mut().entry(shard).or_default().clone();
        let mut turn = tokio::time::timeout(FILL_WAIT, filling.lock()).await.ok();
        if self.knows_undo_log(shard, table) {
            return Ok(UndoSetup::Ready);
        }
        let catalog = self.catalog();
        if is_being_changed(&catalog, table) {
            return Ok(UndoSetup::Busy("a schema change is in progress".into()));
        }
        let shards = self.shared.shards();
        let Some(handle) = shards.get(catalog.shard_name(shard)) else {
            return Ok(UndoSetup::Missing);
        };
        let (since, retention) = (
            Instant::now(),
            self.shared.transactions.undo_log_retention(),
        );
        let mut conn = connect(handle.privileged_login()).await?;
        let stable = |other: &TableName| is_stable(&self.catalog(), other);
        let was_ready = is_undo_log_ready(&mut conn, table, retention, &stable).await?;
        if !was_ready {
            // The setup may wait for the transactions that are queued behind this one.
            drop(turn.take());
            let setup = if in_transaction {
                enable_undo_log_or_yield(&mut conn, table, retention, &stable).await?
            } else {
                enable_undo_log(&mut conn, table, retention, &stable).await?
            };
            if setup != UndoSetup::Ready {
                return Ok(setup);
            }
        }
        if !(was_ready && is_set_up_ahead(&catalog, self.flavor.get())) {
            drop(turn.take());
            for other in related(&catalog, table) {
                // The first transaction that changes that table tries again.
                if !self.prepare_undo_log(&mut conn, other).await? {
                    break;
                }
            }
        }
        let row_bytes = row_bytes(&mut conn, table).await?;
        if known.epoch.get() == catalog.epoch {
            let found = UndoTable {
                shard,
                since,
                row_bytes,
            };
            known.put(table, found);
        }
        Ok(UndoSetup::Ready)
    }

    /// Returns true if the worker has recently found the undo log ready, under the current catalog epoch.
    fn knows_undo_log(&self, shard: ShardId, table: &TableName) -> bool {
        let (epoch, known) = (self.epoch(), &self.undo_tables);
        if known.epoch.replace(epoch) != epoch {
            known.ready.borrow_mut().clear();
        }
        let trusted = trust_period(self.shared.transactions.undo_log_retention());
        let found = known.find(shard, table);
        found.is_some_and(|r| r.since.elapsed() < trusted)
    }

    /// Sets up the undo log of a table that no statement needs yet. Returns false if the table is in use.
    pub(super) async fn prepare_undo_log(
        &self,
        conn: &mut ServerConn,
        table: &TableName,
    ) -> Result<bool, ShardError> {
        let stable = |other: &TableName| is_stable(&self.catalog(), other);
        if !stable(table) {
            return Ok(true);
        }
        // A schema change must wait as for a statement, or the table could get triggers while it is altered.
        let names = Rc::new(IdentifierSet::of(Some(&table.database), b"", &[]).with(Some(table)));
        let now = self.shared.registry.now_ms();
        let _in_use = self.in_use.begin(self.epoch(), 0, now, &names);
        let retention = self.shared.transactions.undo_log_retention();
        if is_undo_log_ready(conn, table, retention, &stable).await? {
            return Ok(true);
        }
        let setup = enable_undo_log_or_yield(conn, table, retention, &stable).await?;
        Ok(!matches!(setup, UndoSetup::Busy(_)))
    }

    /// Searches a shard for rows that an undo may restore; see [`row_presence`].
    pub(crate) async fn row_presence(
        &self,
        (shard, table): (ShardId, &TableName),
        condition: &str,
        reads_table: bool,
    ) -> Result<RowPresence, ShardError> {
        let reader = self
            .undo_tables
            .readers
            .borrow_mut()
            .entry(shard)
            .or_default()
            .clone();
        let mut reader = reader.lock().await;
        let catalog = self.catalog();
        if let Some((epoch, mut conn)) = reader.take()
            && epoch == catalog.epoch
            && !conn.is_stale()
            // The server may have just closed the idle connection.
            && let Ok(presence) = row_presence(&mut conn, table, condition, reads_table).await
        {
            *reader = Some((epoch, conn));
            return Ok(presence);
        }
        let shards = self.shared.shards();
        let handle = shards.get(catalog.shard_name(shard));
        let handle = handle.ok_or_else(|| AvailabilityError::Unreachable {
            shard: catalog.shard_name(shard).to_string(),
            why: "it is no longer in the cluster".to_string(),
        })?;
        let mut conn = connect(handle.privileged_login()).await?;
        let presence = row_presence(&mut conn, table, condition, reads_table).await?;
        *reader = Some((catalog.epoch, conn));
        Ok(presence)
    }

    /// Returns the estimated size of a row image of the table, in bytes.
    pub(crate) fn image_bytes(&self, shard: ShardId, table: &TableName) -> u64 {
        let found = self.undo_tables.find(shard, table);
        found.map_or(0, |r| r.row_bytes)
    }
}

fn is_being_changed(catalog: &Catalog, table: &TableName) -> bool {
    let changes = |j: &Job| !j.keeps_undo_logs() && j.works_on(table);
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
pub(super) fn related<'c>(
    catalog: &'c Catalog,
    table: &'c TableName,
) -> impl Iterator<Item = &'c TableName> {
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
