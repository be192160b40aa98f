//! Disables undo logging for a table before its schema changes (transaction mode `compensating`).

use super::drain::set_stage;
use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use crate::plan::write_hold::base_tables;
use catalog::job::AlterStage;
use catalog::{Capability, ShardId, TableName};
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

/// Disables undo logging on the job's shards for its tables, or for all tables of its database.
pub(super) async fn disable(cx: &DdlContext<'_>, job: &mut ActiveJob, buffers: bool) -> DdlResult {
    if job.stage(cx).is_some() {
        // No proxy may rely on the undo logs, or create them again, before the change is complete.
        let stage = if buffers {
            AlterStage::Buffering
        } else {
            AlterStage::Changing
        };
        let epoch = set_stage(cx, job, stage).await?;
        cx.await_epoch(epoch, &job.plan.scope.objects).await?;
    }
    let catalog = cx.catalog();
    let scope = &job.plan.scope;
    let tables = Vec::from_iter(base_tables(&catalog, &scope.objects).map(|t| t.name.clone()));
    cx.report().outdated_undo_logs.extend_from_slice(&tables);
    let shards = scope
        .shards
        .iter()
        .filter(|s| catalog.shard_has(**s, Capability::UndoLog));
    let limit = job.lock_wait(cx).min(SHORT_WAIT);
    let attempts = shards
        .clone()
        .map(|shard| disable_on(cx, *shard, &tables, limit));
    let results = cx.interruptible(join_all(attempts)).await?;
    for (shard, result) in shards.zip(results) {
        let Some((table, why)) = result? else {
            continue;
        };
        if cx.requester.is_under_locks {
            // The session's own locks block this, so retrying would not help.
            return Err(DdlError::DdlUnderLockTables.into());
        }
        let table = table.to_string();
        let shard = catalog.shard_name(*shard).to_string();
        return Err(DdlError::UndoLogInUse { table, shard, why }.into());
    }
    Ok(())
}

/// Returns a table whose undo log is still needed after `limit`, with the reason.
async fn disable_on<'t>(
    cx: &DdlContext<'_>,
    shard: ShardId,
    tables: &'t [TableName],
    limit: Duration,
) -> Result<Option<(&'t TableName, String)>, ShardError> {
    let handles = cx.host.directory().all();
    let Some(handle) = handles.get(cx.catalog().shard_name(shard)) else {
        return Ok(None);
    };
    if !cx.read_metadata(shard, has_undo_tables).await? {
        return Ok(None);
    }
    let login = handle.privileged_login();
    let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
    conn.assign_to(login, cx.requester.id);
    init_session(&mut conn).await?;
    let mut retries = Backoff::fixed(RETRY_INTERVAL).within(limit);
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
