//! Sets up undo logs ahead of time and retains them, while the cluster's settings ask for it.
//!
//! A transaction cannot always do that itself. CREATE TRIGGER waits for every transaction that has used the
//! table, including the one that needs the trigger, and an older snapshot cannot use a new lock table.

use super::Worker;
use super::undo_setup::related;
use catalog::{Catalog, ShardId, Table, TableName};
use futures_util::future::join_all;
use router::plan::ddl::steps::shards_of;
use shard::ShardError;
use std::collections::BTreeSet;
use std::time::Duration;
use txn::undo::driver::connect;
use txn::undo::policy::is_set_up_ahead;
use txn::undo::retention::{renew_all, trust_period};

/// The pause after a catalog change, so that a series of changes causes one pass.
const SETTLE: Duration = Duration::from_millis(500);
/// The first pause after a pass that found a table in use. It doubles, because each attempt delays the
/// table's statements.
const RETRY_MIN: Duration = Duration::from_secs(2);

impl Worker {
    /// Gives every table an undo log and renews them, for the lifetime of the proxy.
    pub(crate) async fn maintain_undo_logs(&self) {
        // Renewing twice per trust period spares the sessions from doing it.
        let interval = trust_period(self.shared.transactions.undo_log_retention()) / 2;
        let (mut updates, mut retry) = (self.shared.meta.watch(), RETRY_MIN);
        loop {
            let catalog = updates.borrow_and_update().clone();
            self.set_catalog(catalog);
            let pause = if self.prepare_undo_logs(None).await {
                retry = RETRY_MIN;
                supervisor::succeeded();
                interval
            } else {
                let pause = retry.min(interval);
                retry = pause * 2;
                pause
            };
            let _ = tokio::time::timeout(pause, updates.changed()).await;
            tokio::time::sleep(SETTLE).await;
        }
    }

    /// Restores the undo logs that a schema change of `changed` has dropped or outdated, before the client
    /// can use those tables. `before` is the catalog before the change.
    pub(crate) async fn restore_undo_logs(&self, before: &Catalog, changed: &[TableName]) {
        let (now, mut affected) = (self.catalog(), BTreeSet::new());
        if changed.is_empty() || !is_set_up_ahead(&now, self.flavor.get()) {
            return;
        }
        for catalog in [before, &now] {
            for table in changed.iter().filter_map(|name| catalog.tables.get(name)) {
                let parents = table.definition.foreign_keys.iter().map(|key| &key.table);
                let others = parents.chain(related(catalog, &table.name));
                affected.extend(others.chain([&table.name]).cloned());
                affected.extend(table.index_tables());
            }
        }
        self.prepare_undo_logs(Some(&affected)).await;
    }

    /// Sets up the undo logs of `only` these tables, or of all that have none. Returns false if any is left.
    async fn prepare_undo_logs(&self, only: Option<&BTreeSet<TableName>>) -> bool {
        let catalog = self.catalog();
        if !is_set_up_ahead(&catalog, self.flavor.get()) {
            return true;
        }
        let shards = catalog.native_shards().into_iter();
        let passes = shards.map(|shard| self.prepare_shard(&catalog, shard, only));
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
        only: Option<&BTreeSet<TableName>>,
    ) -> Result<bool, ShardError> {
        let is_wanted = |t: &Table| {
            only.is_none_or(|names| names.contains(&t.name))
                && t.definition.unique_keys.iter().any(|k| k.name == "PRIMARY")
                && shards_of(catalog, t).contains(&shard)
        };
        let tables = catalog.tables.values().filter(|t| is_wanted(t));
        let mut tables: Vec<TableName> = tables.map(|t| t.name.clone()).collect();
        if tables.is_empty() {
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
        let mut conn = connect(handle.privileged_login()).await?;
        let retention = self.shared.transactions.undo_log_retention();
        if only.is_none() && !renew_all(&mut conn, retention, &mut tables).await? {
            return Ok(false);
        }
        let mut is_complete = true;
        for table in &tables {
            is_complete &= self.prepare_undo_log(&mut conn, table).await?;
        }
        Ok(is_complete)
    }
}
