//! Disables undo logging for a table before its schema changes (transaction mode `compensating`).

use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::{ShardId, ShardProgress, TableName};
use errors::DdlError;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};
use txn::undo::driver::init_session;
use txn::undo::setup::{UndoSetup, disable_undo_log, has_undo_tables};

/// The pause between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

impl DdlExecutor<'_> {
    /// Disables undo logging on the job's shards for these tables, or for all tables of a database. The next
    /// transaction that needs it enables it again for the new definition.
    pub(crate) async fn disable_undo_logs(
        &self,
        objects: &[TableName],
        shards: &[(ShardId, ShardProgress)],
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let is_affected = |t: &&TableName| objects.iter().any(|o| o.covers(t));
        let tables: Vec<&TableName> = catalog.tables.keys().filter(is_affected).collect();
        if tables.is_empty() {
            return Ok(());
        }
        for (shard, _) in shards
            .iter()
            .filter(|(shard, _)| catalog.engine_of(*shard).has_undo_log())
        {
            let name = catalog.shard_name(*shard);
            let Some((table, why)) = self.disable_undo_logs_on(name, &tables).await? else {
                continue;
            };
            if self.is_under_locks() {
                // The session's own locks block this, so retrying would not help.
                return Err(DdlError::DdlUnderLockTables.into());
            }
            let (table, shard) = (table.to_string(), name.to_string());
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
        let deadline = Instant::now() + self.ddl_timeout();
        for table in tables {
            loop {
                let why = match disable_undo_log(&mut conn, table).await? {
                    UndoSetup::Busy(why) => why,
                    UndoSetup::Refused(why) => return Ok(Some((table, why))),
                    _ => break,
                };
                if Instant::now() > deadline {
                    return Ok(Some((table, why)));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(None)
    }
}
