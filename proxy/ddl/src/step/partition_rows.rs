//! Searches the shards for rows that a change of partitions affects.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use catalog::definition::RowAccess;
use catalog::partition_job::PartitionChange;
use catalog::{ShardId, Table, TableName};
use errors::PartitionError;
use errors::number::{ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_QUERY_INTERRUPTED};
use schema::partition::plan::{PartitionPlan, affected_rows};
use schema::partition::rows::{self, RowRead};
use shard::{ServerConn, ShardError};
use std::collections::BTreeMap;
use std::time::Duration;
use supervisor::Backoff;
use txn::undo::provisional_deletes::{PresenceScope, RowPresence, row_presence};

/// The errors of a statement that has waited for a row lock or a global row lock.
pub(super) const LOCK_CODES: [u16; 3] =
    [ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK, ER_QUERY_INTERRUPTED];
/// The pause before a statement is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Connects with the management account: DROP PARTITION does not need the DELETE privilege.
pub(super) async fn connect_for_rows(
    cx: &DdlContext<'_>,
    shard: ShardId,
) -> Result<ServerConn, ShardError> {
    let mut conn = cx.connect_privileged(shard).await?;
    rows::init_session(&mut conn).await?;
    Ok(conn)
}

/// Calls `attempt` until it returns a value, for at most the session's `lock_wait_timeout`.
pub(super) async fn retry_on_locks<T>(
    cx: &DdlContext<'_>,
    mut attempt: impl AsyncFnMut() -> Result<Option<T>, ShardError>,
) -> DdlResult<T> {
    let mut retries = Backoff::fixed(RETRY_PAUSE).within(cx.lock_wait_timeout());
    loop {
        match cx.interruptible(attempt()).await? {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => {}
            Err(ShardError::Server { err, .. }) if LOCK_CODES.contains(&err.code) => {}
            Err(error) => return Err(error.into()),
        }
        if !retries.wait().await {
            return Err(PartitionError::PartitionLockTimeout.into());
        }
    }
}

/// Returns true if a trigger inserts into the table. The fence does not stop it while the trigger's own table
/// has rows in the partition.
pub(super) fn is_written_by_trigger(cx: &DdlContext<'_>, table: &TableName) -> bool {
    let catalog = cx.catalog();
    let mut statements = catalog
        .triggers_using(table)
        .flat_map(|(_, t)| t.statements());
    statements.any(|s| s.table == table.table && s.access == RowAccess::Adds)
}

/// Returns true if a fenced table has rows that the change affects, once their writers have ended.
pub(super) async fn has_affected_rows(
    cx: &DdlContext<'_>,
    table: &Table,
    change: &PartitionChange,
) -> DdlResult<bool> {
    for (shard, condition) in affected_rows(table, change) {
        let mut conn = connect_for_rows(cx, shard).await?;
        let name = &table.name;
        let locking = async || {
            rows::has_rows(&mut conn, name, &condition, RowRead::Locking)
                .await
                .map(Some)
        };
        if retry_on_locks(cx, locking).await?
            || has_settled_rows(cx, &mut conn, name, &condition).await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Searches a snapshot, once no undo can restore a row. A locking statement misses such rows, and those whose
/// primary key changes while it scans.
pub(super) async fn has_settled_rows(
    cx: &DdlContext<'_>,
    conn: &mut ServerConn,
    table: &TableName,
    condition: &str,
) -> DdlResult<bool> {
    let search =
        async || match row_presence(conn, table, &[], condition, PresenceScope::UndoLog).await? {
            RowPresence::InDoubt => Ok(None),
            _ => rows::has_rows(conn, table, condition, RowRead::Snapshot)
                .await
                .map(Some),
        };
    retry_on_locks(cx, search).await
}

/// Returns one of the plan's tables that has committed rows which `conditions` selects.
pub(crate) async fn any_table_with_rows(
    cx: &DdlContext<'_>,
    plan: &PartitionPlan,
    conditions: fn(&Table, &PartitionChange) -> BTreeMap<ShardId, String>,
) -> DdlResult<Option<TableName>> {
    let tables = plan.objects.iter().filter_map(|name| cx.find(name));
    for table in tables.filter(|table| !table.is_view()) {
        for (shard, condition) in conditions(&table, &plan.task.change) {
            let mut conn = connect_for_rows(cx, shard).await?;
            let search = async || {
                rows::has_rows(&mut conn, &table.name, &condition, RowRead::Snapshot)
                    .await
                    .map(Some)
            };
            if retry_on_locks(cx, search).await? {
                return Ok(Some(table.name.clone()));
            }
        }
    }
    Ok(None)
}
