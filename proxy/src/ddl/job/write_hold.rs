//! Holds writes while the change stream is on, from before the first shard applies DDL until the barrier.
//! Rows written in between would precede the statement in the stream. Writes are also held while a column
//! becomes AUTO_INCREMENT, because each shard would number the new rows by itself.
//!
//! The hold only keeps new statements out. Each server's metadata lock waits for the earlier transactions.

use super::progress::ActiveJob;
use crate::ddl::DdlExecutor;
use crate::resharded_tables::unnamed_tables;
use crate::session::ExecError;
use catalog::{Catalog, Placement, Table, TableName};
use errors::DdlError;
use router::analyze::views::Views;
use shard::ServerConn;
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns `tables` and the tables whose writes can reach them through cascades and triggers.
fn with_sources(catalog: &Catalog, mut tables: Vec<TableName>) -> Vec<TableName> {
    let mut found = BTreeSet::new();
    while let Some(name) = tables.pop() {
        if let Some(table) = catalog.tables.get(&name)
            && found.insert(name)
        {
            let keys = table.definition.foreign_keys.iter();
            tables.extend(
                keys.filter(|key| key.changes_rows())
                    .map(|key| key.table.clone()),
            );
            tables.extend(
                catalog
                    .triggers_using(&table.name)
                    .map(|(of, _)| of.clone()),
            );
        }
    }
    found.into_iter().collect()
}

/// Returns the base tables that are among `objects`, or in one of their databases.
fn base_tables<'c>(
    catalog: &'c Catalog,
    objects: &'c [TableName],
) -> impl Iterator<Item = &'c Table> {
    let tables = catalog.tables.values().map(|table| &**table);
    tables
        .filter(|table| !table.is_view() && objects.iter().any(|object| object.covers(&table.name)))
}

impl DdlExecutor<'_> {
    /// Returns the tables whose writes must wait for DDL on `objects`. A replica checks foreign keys and runs
    /// cascades itself, so parents and children are among them.
    pub(crate) fn tables_to_hold(&self, objects: &[TableName]) -> Vec<TableName> {
        let catalog = self.worker.catalog();
        let ddl = &self.client.ddl;
        if !ddl.adds_sequence && (!catalog.is_streaming() || ddl.keeps_rows) {
            return Vec::new();
        }
        let mut tables = Vec::new();
        for table in base_tables(&catalog, objects) {
            tables.push(table.name.clone());
            tables.extend(self.related_tables(table));
            let new_keys = self
                .planned_keys
                .iter()
                .flat_map(|keys| &keys.plan.enforced);
            tables.extend(new_keys.map(|key| key.table.clone()));
        }
        with_sources(&catalog, tables)
    }

    /// Refuses a job whose writers cannot be held, because they are already in a server.
    pub(super) async fn check_holdable(&self, job: &ActiveJob) -> Result<(), ExecError> {
        if !self.worker.catalog().is_streaming() || self.tables_to_hold(&job.objects).is_empty() {
            return Ok(());
        }
        if self.is_under_locks() {
            return Err(DdlError::DdlUnderLockTables.into());
        }
        if self.stage_of(job).is_none() {
            // The stream was enabled while the job was being proposed.
            return Err(DdlError::JobCancelled.into());
        }
        // Nothing writes to a table after it is dropped.
        for name in job.objects.iter().filter(|_| !self.client.ddl.is_drop) {
            let Some(Placement::Single(shard)) =
                self.find(name).map(|table| table.placement.clone())
            else {
                continue;
            };
            let read = async |conn: &mut ServerConn| conn.scheduled_event(&name.database).await;
            if let Some(event) = self.read_metadata(shard, read).await? {
                let table = name.to_string();
                return Err(DdlError::EventWhileStreaming { table, event }.into());
            }
        }
        Ok(())
    }

    /// Holds the writes, if the job needs that. Returns false, and releases them, unless the running ones end
    /// within `wait`.
    pub(crate) async fn try_hold_writes(
        &mut self,
        job: &mut ActiveJob,
        wait: Duration,
    ) -> Result<bool, ExecError> {
        let mut held = self.tables_to_hold(&job.objects);
        if held.is_empty() {
            return Ok(true);
        }
        let catalog = self.worker.catalog();
        if base_tables(&catalog, &held).any(|table| matches!(table.placement, Placement::Single(_)))
        {
            held.push(unnamed_tables());
        }
        held.extend(Views::of(&catalog).over(&held));
        job.streamed.held = held;
        let epoch = self.propose(job.record_streamed()).await?.epoch;
        let is_held = self
            .run_barrier(epoch, &job.streamed.held, wait)
            .await?
            .is_ok();
        if !is_held {
            job.streamed.held.clear();
            self.queue_streamed(job);
        }
        Ok(is_held)
    }
}
