//! Sets up undo logs ahead of time and retains them, while the cluster's settings ask for it.
//!
//! A transaction cannot always do that itself. CREATE TRIGGER waits for every transaction that has used the
//! table, including the one that needs the trigger.

use super::Worker;
use super::undo_invalidation::{OutdatedLogs, with_dependents};
use super::undo_setup::is_stable;
use super::undo_table_cache::{UndoLogState, UndoTable};
use crate::catalog_diff::changed_tables;
use catalog::{Capability, Catalog, ShardId, Table, TableName};
use futures_util::future::join_all;
use peers::SharedPoll;
use peers::call::PollTask;
use router::plan::ddl::steps::shards_of;
use shard::{ServerConn, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use supervisor::Backoff;
use txn::undo::policy::is_set_up_ahead;
use txn::undo::retention::{renew_all, trust_period};

/// The pause after a catalog change, in which the session that has changed a table restores its undo log.
const SETTLE: Duration = Duration::from_millis(500);
/// The first pause after a pass that found a table in use. It doubles, because each attempt delays the
/// table's statements.
const RETRY_MIN: Duration = Duration::from_secs(2);

/// The purpose of a pass over the shards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Compares each undo log with its table, after a schema change.
    Restore,
    /// Sets up the undo logs that do not exist.
    SetUp,
    /// Like `SetUp`, and renews the existing logs even if none is missing.
    Renew,
}

impl Pass {
    /// Returns how often the pass tries a table that is busy.
    ///
    /// The setups of a parent and its child take each other's locks, so a restore can lose a deadlock to a
    /// background pass. That pass does not take over, because it ignores undo logs that exist.
    fn rounds(self) -> u32 {
        match self {
            Self::Restore => 2,
            Self::SetUp | Self::Renew => 1,
        }
    }
}

impl Worker {
    /// Gives every table an undo log and renews them, for the lifetime of the proxy.
    pub(crate) async fn maintain_undo_logs(&self) {
        // Renewing twice per trust period spares the sessions from doing it.
        let interval = trust_period(self.shared.transactions.undo_log_retention()) / 2;
        let mut updates = self.shared.meta.watch();
        let mut settled = updates.borrow_and_update().clone();
        let mut backoff = Backoff::doubling(RETRY_MIN, interval);
        let mut renew_at = Instant::now();
        let mut poll = self
            .shared
            .peers
            .shared_poll(PollTask::UndoRenewal, interval);
        // The epoch of the last pass, if that left no table without an undo log.
        let mut complete_epoch = None;
        loop {
            self.set_catalog(self.shared.catalog());
            let catalog = self.catalog();
            // A change during the pause causes another pass.
            let recent = changed_tables(&settled.tables, &catalog.tables);
            let recent = BTreeSet::from_iter(recent.into_iter().cloned());
            let tables = catalog.tables.values().map(|table| &**table);
            let tables = Vec::from_iter(tables.filter(|table| !recent.contains(&table.name)));
            let began = Instant::now();
            let pass = if began < renew_at {
                Pass::SetUp
            } else {
                Pass::Renew
            };
            // A skip caches nothing, so writers rely only on what this proxy has checked itself.
            let is_skipped = pass == Pass::Renew
                && complete_epoch == Some(catalog.epoch)
                && poll.can_skip(SharedPoll::ANY_EPOCH).await;
            let is_complete = is_skipped || self.prepare_undo_logs(&catalog, &tables, pass).await;
            complete_epoch = (is_complete && recent.is_empty()).then_some(catalog.epoch);
            if pass == Pass::Renew && !is_skipped {
                poll.record(SharedPoll::ANY_EPOCH, is_complete);
            }
            let pause = if is_complete {
                backoff.reset();
                supervisor::succeeded();
                if pass == Pass::Renew {
                    renew_at = began + interval;
                }
                renew_at.saturating_duration_since(Instant::now())
            } else {
                backoff.next_pause()
            };
            let _ = tokio::time::timeout(pause, updates.changed()).await;
            settled = self.shared.catalog();
            tokio::time::sleep(SETTLE).await;
        }
    }

    /// Restores the undo logs that a schema change of `changed` has dropped or outdated, before the client
    /// can use those tables. `before` is the catalog before the change.
    pub(crate) async fn restore_undo_logs(&self, before: &Catalog, changed: &[TableName]) {
        let now = self.catalog();
        if changed.is_empty() || !is_set_up_ahead(&now, self.flavor.get()) {
            return;
        }
        let mut affected = with_dependents(before, &now, changed.iter().collect());
        for table in changed.iter().filter_map(|name| now.tables.get(name)) {
            affected.extend(table.index_tables());
        }
        let tables = affected.iter().filter_map(|name| now.tables.get(name));
        let tables = Vec::from_iter(tables.map(|table| &**table));
        self.prepare_undo_logs(&now, &tables, Pass::Restore).await;
    }

    /// Sets up the undo logs of these tables on all shards. Returns false if any is left.
    async fn prepare_undo_logs(&self, catalog: &Catalog, tables: &[&Table], pass: Pass) -> bool {
        if !is_set_up_ahead(catalog, self.flavor.get()) {
            return true;
        }
        let mut by_shard: BTreeMap<ShardId, Vec<&TableName>> = BTreeMap::new();
        for table in tables {
            if table.is_view() || !is_stable(catalog, &table.name) {
                continue;
            }
            for shard in shards_of(catalog, table) {
                by_shard.entry(shard).or_default().push(&table.name);
            }
        }
        let logging = catalog.shards_with(Capability::UndoLog);
        let passes = logging.into_iter().map(|shard| {
            let tables = by_shard.remove(&shard).unwrap_or_default();
            self.prepare_shard(catalog, shard, tables, pass)
        });
        let mut is_complete = true;
        for done in join_all(passes).await {
            is_complete &= done.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot set up undo logs ahead of time");
                false
            });
        }
        is_complete
    }

    async fn prepare_shard(
        &self,
        catalog: &Catalog,
        shard: ShardId,
        mut tables: Vec<&TableName>,
        pass: Pass,
    ) -> Result<bool, ShardError> {
        tables.retain(|table| {
            let cached = self.cached_undo_log(shard, table);
            cached.is_none_or(|found| pass == Pass::Restore && !found.is_complete())
        });
        let must_renew = pass == Pass::Renew && !catalog.tables.is_empty();
        let mut tables = Vec::from_iter(tables.into_iter().cloned());
        if tables.is_empty() && !must_renew {
            return Ok(true);
        }
        let shards = self.shared.shards();
        let handle = shards.get(catalog.shard_name(shard));
        // The flavor is a guess until a shard has responded.
        let is_usable = |h: &&shard::ShardHandle| {
            !h.health.is_down() && h.health.known().is_some_and(|info| info.flavor.mariadb)
        };
        let Some(handle) = handle.filter(is_usable) else {
            return Ok(false);
        };
        let login = handle.privileged_login();
        let mut conn = self.undo_connection(login).await?;
        if pass != Pass::Restore {
            self.renew_undo_logs(&mut conn, shard, &mut tables).await?;
        }
        for _ in 0..pass.rounds() {
            for table in std::mem::take(&mut tables) {
                if !self.prepare_undo_log(&mut conn, shard, &table).await? {
                    tables.push(table);
                }
            }
        }
        self.undo_tables.connections.put(login, conn);
        Ok(tables.is_empty())
    }

    /// Runs [`renew_all`], and caches which of `tables` have an undo log.
    async fn renew_undo_logs(
        &self,
        conn: &mut ServerConn,
        shard: ShardId,
        tables: &mut Vec<TableName>,
    ) -> Result<(), ShardError> {
        let catalog = self.catalog();
        let retention = self.shared.transactions.undo_log_retention();
        let found = UndoTable {
            shard,
            since: Instant::now(),
            state: UndoLogState::Unverified,
        };
        let all = tables.clone();
        renew_all(conn, retention, tables).await?;
        let missing = BTreeSet::from_iter(tables.iter());
        let outdated = OutdatedLogs::between(&catalog, &self.catalog());
        for table in all.iter().filter(|table| !missing.contains(table)) {
            if !outdated.contains(table) && self.cached_undo_log(shard, table).is_none() {
                self.undo_tables.put(table, found);
            }
        }
        Ok(())
    }
}
