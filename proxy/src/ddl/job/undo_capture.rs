//! Disables undo logging for a table before its schema changes (transaction mode `compensating`).

use super::catalog_refresh::child_tables;
use super::progress::ActiveJob;
use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::job::AlterStage;
use catalog::{Capability, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;
use txn::undo::driver::init_session;
use txn::undo::setup::{UndoSetup, disable_undo_log, has_undo_tables};

/// The pause between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Even a statement that waits for no lock waits this long for the undo log of recent commits to be purged.
const PURGE_WAIT: Duration = Duration::from_secs(1);

impl DdlExecutor<'_> {
    /// Returns true while the job's stage lets transactions rely on the undo logs of its tables.
    pub(crate) fn keeps_undo_logs(&self, job: &ActiveJob) -> bool {
        self.stage_of(job).map(AlterStage::unbuffered) == Some(AlterStage::Online)
    }

    /// Returns true if a table has a foreign key, or is referenced by one.
    pub(crate) fn is_parent_or_child(&self, name: &TableName) -> bool {
        let table = self.find(name);
        table.is_some_and(|table| !table.definition.foreign_keys.is_empty())
            || !child_tables(&self.worker.catalog(), std::slice::from_ref(name)).is_empty()
    }

    /// Disables undo logging on the job's shards for its tables, or for all tables of its database.
    pub(crate) async fn disable_undo_logs(&mut self, job: &ActiveJob) -> Result<(), ExecError> {
        if self.keeps_undo_logs(job) {
            // The plan has not foreseen this, so the workers still rely on the logs.
            let epoch = self.set_stage(job, AlterStage::Changing).await?;
            self.await_epoch(epoch, &job.objects).await?;
        }
        let catalog = self.worker.catalog();
        let names = catalog
            .tables
            .values()
            .filter(|t| !t.is_view())
            .map(|t| &t.name);
        let is_affected = |t: &&TableName| job.objects.iter().any(|o| o.covers(t));
        let tables: Vec<&TableName> = names.filter(is_affected).collect();
        if tables.is_empty() {
            return Ok(());
        }
        let outdated = &mut self.client.ddl.outdated_undo_logs;
        outdated.extend(tables.iter().copied().cloned());
        let shards = job.shards.iter().map(|(shard, _)| *shard);
        let shards = shards.filter(|shard| catalog.shard_has(*shard, Capability::UndoLog));
        let shards = Vec::from_iter(shards.map(|shard| catalog.shard_name(shard)));
        let attempts = shards
            .iter()
            .map(|name| self.disable_undo_logs_on(name, &tables));
        let results = self.cancellable(join_all(attempts)).await?;
        for (name, result) in shards.into_iter().zip(results) {
            let Some((table, why)) = result? else {
                continue;
            };
            if self.is_under_locks() {
                // The session's own locks block this, so retrying would not help.
                return Err(DdlError::DdlUnderLockTables.into());
            }
            let table = table.to_string();
            let shard = name.to_string();
            return Err(DdlError::UndoLogInUse { table, shard, why }.into());
        }
        Ok(())
    }

    async fn disable_undo_logs_on<'t>(
        &self,
        shard: &str,
        tables: &[&'t TableName],
    ) -> Result<Option<(&'t TableName, String)>, ShardError> {
        let shards = self.worker.shared.shards();
        let Some(handle) = shards.get(shard) else {
            return Ok(None);
        };
        let class = ConnClass::default();
        let mut conn =
            ServerConn::connect(handle.privileged_login(), class, Rc::default(), 1).await?;
        conn.assign_to(handle.privileged_login(), self.client.info.id);
        if !has_undo_tables(&mut conn).await? {
            return Ok(None);
        }
        init_session(&mut conn).await?;
        let lock_wait = if self.client.ddl.has_nowait {
            Duration::ZERO
        } else {
            self.lock_wait_timeout()
        };
        let mut retries =
            Backoff::fixed(RETRY_INTERVAL).within(DDL_TIMEOUT.min(lock_wait.max(PURGE_WAIT)));
        for table in tables {
            loop {
                let why = match disable_undo_log(&mut conn, table).await? {
                    UndoSetup::Busy(why) => why,
                    UndoSetup::Refused(why) => return Ok(Some((table, why))),
                    _ => break,
                };
                if !retries.wait().await {
                    return Ok(Some((table, why)));
                }
            }
        }
        Ok(None)
    }
}
