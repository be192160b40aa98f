//! Enables undo logging for a table on a shard, unless the worker knows that it is already enabled.

use super::Worker;
use super::undo_invalidation::OutdatedLogs;
use super::undo_table_cache::{UndoLogState, UndoTable};
use catalog::{Catalog, Job, Placement, ShardId, TableName};
use errors::AvailabilityError;
use router::IdentifierSet;
use shard::{Login, ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};
use txn::undo::driver::connect;
use txn::undo::policy::{cascade_children, is_set_up_ahead};
use txn::undo::provisional_deletes::{PresenceScope, RowPresence, row_presence};
use txn::undo::retention::trust_period;
use txn::undo::setup::{
    UndoSetup, enable_undo_log, enable_undo_log_or_yield, is_undo_log_ready, row_bytes,
};

/// Maximum number of tables related by foreign keys whose undo triggers are created in advance.
const RELATED_MAX: usize = 16;
/// How long a session waits for another that checks an undo log on the same shard, before it checks too.
const FILL_WAIT: Duration = Duration::from_secs(2);

/// What the setup of an undo log does while transactions use the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WhenTableBusy {
    /// Returns [`UndoSetup::Busy`], because the caller's own transaction may be among them.
    Yield,
    /// Waits for them.
    Wait,
}

impl Worker {
    /// Ensures that a shard writes an undo log for changes to a table from now on.
    pub(crate) async fn ensure_undo_log(
        &self,
        shard: ShardId,
        table: &TableName,
        when_busy: WhenTableBusy,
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
        let complete = self.cached_undo_log(shard, table);
        let complete = complete.filter(UndoTable::is_complete);
        let since = complete.map_or_else(Instant::now, |found| found.since);
        let retention = self.shared.transactions.undo_log_retention();
        let mut conn = self.undo_connection(handle.privileged_login()).await?;
        let stable = |other: &TableName| is_stable(&self.catalog(), other);
        let was_ready =
            complete.is_some() || is_undo_log_ready(&mut conn, table, retention, &stable).await?;
        if !was_ready {
            // The setup may wait for the transactions that are queued behind this one.
            drop(turn.take());
            let setup = if when_busy == WhenTableBusy::Yield {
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
                if !self.prepare_undo_log(&mut conn, shard, other).await? {
                    break;
                }
            }
        }
        let row_bytes = row_bytes(&mut conn, table).await?;
        known.connections.put(handle.privileged_login(), conn);
        let state = UndoLogState::Ready { row_bytes };
        self.cache_undo_log(&catalog, since, shard, table, state);
        Ok(UndoSetup::Ready)
    }

    /// Returns a connection for checking and setting up undo logs.
    pub(super) async fn undo_connection(&self, login: &Login) -> Result<ServerConn, ShardError> {
        match self.undo_tables.connections.take(login) {
            Some(conn) => Ok(conn),
            None => connect(login).await,
        }
    }

    /// Returns true if a write can rely on the undo log without any query.
    pub(crate) fn knows_undo_log(&self, shard: ShardId, table: &TableName) -> bool {
        let found = self.cached_undo_log(shard, table);
        found.is_some_and(|found| matches!(found.state, UndoLogState::Ready { .. }))
    }

    /// Returns the result of the last check of an undo log, unless the log may have expired since.
    pub(super) fn cached_undo_log(&self, shard: ShardId, table: &TableName) -> Option<UndoTable> {
        let trusted = trust_period(self.shared.transactions.undo_log_retention());
        let found = self.undo_tables.find(shard, table);
        found.filter(|found| found.since.elapsed() < trusted)
    }

    /// Caches the result of a check that began under `catalog`, unless a later change has outdated it.
    fn cache_undo_log(
        &self,
        catalog: &Catalog,
        since: Instant,
        shard: ShardId,
        table: &TableName,
        state: UndoLogState,
    ) {
        let now = self.catalog();
        if now.epoch == catalog.epoch || !OutdatedLogs::between(catalog, &now).contains(table) {
            let found = UndoTable {
                shard,
                since,
                state,
            };
            self.undo_tables.put(table, found);
        }
    }

    /// Sets up the undo log of a table that no statement needs yet. Returns false if the table is in use.
    pub(super) async fn prepare_undo_log(
        &self,
        conn: &mut ServerConn,
        shard: ShardId,
        table: &TableName,
    ) -> Result<bool, ShardError> {
        let stable = |other: &TableName| is_stable(&self.catalog(), other);
        let cached = self.cached_undo_log(shard, table);
        if !stable(table) || cached.is_some_and(|found| found.is_complete()) {
            return Ok(true);
        }
        // A schema change must wait as for a statement, or the table could get triggers while it is altered.
        let names = Rc::new(IdentifierSet::of(Some(&table.database), b"", &[]).with(Some(table)));
        let now = self.shared.registry.now_ms();
        let _in_use = self.in_use.begin(self.epoch(), 0, now, &names);
        let retention = self.shared.transactions.undo_log_retention();
        let catalog = self.catalog();
        let since = Instant::now();
        let setup = if is_undo_log_ready(conn, table, retention, &stable).await? {
            UndoSetup::Ready
        } else {
            enable_undo_log_or_yield(conn, table, retention, &stable).await?
        };
        let state = match setup {
            UndoSetup::Ready => UndoLogState::Complete,
            UndoSetup::Unsupported(_) | UndoSetup::Missing => UndoLogState::Unverified,
            UndoSetup::Refused(_) => return Ok(true),
            UndoSetup::Busy(_) => return Ok(false),
        };
        self.cache_undo_log(&catalog, since, shard, table, state);
        Ok(true)
    }

    /// Searches a shard for rows that an undo may restore; see [`row_presence`].
    pub(crate) async fn row_presence(
        &self,
        shard: ShardId,
        table: &TableName,
        generated: &[String],
        condition: &str,
        scope: PresenceScope,
    ) -> Result<RowPresence, ShardError> {
        let read = async |conn: &mut ServerConn| {
            row_presence(conn, table, generated, condition, scope).await
        };
        self.with_undo_reader(shard, read).await
    }

    /// Runs a read, possibly twice, on the worker's management connection to a shard.
    pub(crate) async fn with_undo_reader<T>(
        &self,
        shard: ShardId,
        read: impl AsyncFn(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Result<T, ShardError> {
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
            && let Ok(found) = read(&mut conn).await
        {
            *reader = Some((epoch, conn));
            return Ok(found);
        }
        let shards = self.shared.shards();
        let handle = shards.get(catalog.shard_name(shard));
        let handle = handle.ok_or_else(|| AvailabilityError::Unreachable {
            shard: catalog.shard_name(shard).to_string(),
            why: "it is no longer in the cluster".to_string(),
        })?;
        let mut conn = connect(handle.privileged_login()).await?;
        let found = read(&mut conn).await?;
        *reader = Some((catalog.epoch, conn));
        Ok(found)
    }

    /// Returns the estimated size of a row image of the table, in bytes.
    pub(crate) fn image_bytes(&self, shard: ShardId, table: &TableName) -> u64 {
        let found = self.undo_tables.find(shard, table);
        match found.map(|found| found.state) {
            Some(UndoLogState::Ready { row_bytes }) => row_bytes,
            _ => 0,
        }
    }
}

fn is_being_changed(catalog: &Catalog, table: &TableName) -> bool {
    let changes = |j: &Job| !j.keeps_undo_logs() && j.works_on(table);
    catalog.jobs.values().any(changes)
}

pub(super) fn is_stable(catalog: &Catalog, table: &TableName) -> bool {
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
