//! Locks tables on all shards before DROP, TRUNCATE or RENAME starts on any of them. Otherwise a transaction
//! that uses the tables could see one shard changed and another unchanged.

use crate::context::{DdlContext, ShardConn};
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::plan::shard_statement::{DdlAccount, TableLocking};
use crate::plan::write_hold::base_tables;
use catalog::{Catalog, ShardId, TableName};
use errors::DdlError;
use errors::number::{ER_QUERY_TIMEOUT, ER_STATEMENT_TIMEOUT};
use futures_util::future::{join_all, try_join_all};
use router::plan::ddl::steps::shards_of;
use shard::{Login, ServerConn};
use std::cell::RefCell;
use std::time::Duration;
use supervisor::Backoff;

/// What a client is shown to wait for.
pub(super) const METADATA_LOCK: &str = stats::evidence::METADATA_LOCK;
/// The timeout of the first locking attempt. Attempts are short because shards that are already locked block
/// other sessions, and a transaction that uses the table on one shard may be waiting on another.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The maximum timeout of a locking attempt.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The pause between locking attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// How often to poll whether the DDL statement is queued for the metadata lock.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The connection on which a shard gets a statement, with the locks that were taken for it.
pub(crate) struct PreparedConn {
    pub own: ShardConn,
    /// Other connections that hold LOCK TABLES, in the order in which a server locks their tables.
    pub lock_holders: Vec<ShardConn>,
    /// The shard may have applied the statement already.
    pub is_in_doubt: bool,
}

/// Returns the base tables among `objects` that a shard has.
fn tables_on(catalog: &Catalog, objects: &[TableName], shard: ShardId) -> Vec<TableName> {
    let tables =
        base_tables(catalog, objects).filter(|table| shards_of(catalog, table).contains(&shard));
    tables.map(|table| table.name.clone()).collect()
}

/// Opens a connection that fencing closes. One of the management account would keep its table locks for as
/// long as its proxy is frozen.
async fn connect_to_lock(cx: &DdlContext<'_>, shard: ShardId) -> DdlResult<ShardConn> {
    Ok(cx
        .interruptible(cx.connect_as(shard, DdlAccount::User))
        .await??)
}

/// Locks tables, and returns false if that takes longer than `wait`. If the server refuses for another reason
/// the DDL proceeds without the lock: the user may lack the privilege, or the table is missing or corrupt.
async fn try_lock(
    cx: &DdlContext<'_>,
    conn: &mut ServerConn,
    login: &Login,
    tables: &[TableName],
    wait: Duration,
) -> DdlResult<bool> {
    if tables.is_empty() {
        return Ok(true);
    }
    let thread_id = conn.thread_id;
    let locking = tokio::time::timeout(wait, conn.lock_tables(tables));
    let failure = match cx.interruptible(locking).await {
        Ok(Ok(Ok(_))) => return Ok(true),
        Ok(Ok(Err(error))) => DdlFailure::from(error),
        unanswered => {
            // Otherwise the server keeps waiting on behalf of the closed connection.
            let _ = shard::kill_query(login, thread_id).await;
            return unanswered.map(|_| false);
        }
    };
    let is_timeout = matches!(
        failure.server_code(),
        Some(ER_STATEMENT_TIMEOUT | ER_QUERY_TIMEOUT)
    );
    match failure.kind() {
        FailureKind::Busy => Ok(false),
        FailureKind::Rejected => Ok(!is_timeout),
        FailureKind::Outage | FailureKind::Killed => Err(failure),
    }
}

/// Finds out whether no transaction uses the objects' tables on these shards after at most `wait`. The locks
/// that show it are released at once. Returns their connections, or `None` if a table is in use.
pub(super) async fn probe_tables(
    cx: &DdlContext<'_>,
    objects: &[TableName],
    shards: &[ShardId],
    wait: Duration,
) -> DdlResult<Option<Vec<ShardConn>>> {
    let catalog = cx.catalog();
    let probe = async |(shard, tables): (ShardId, Vec<TableName>)| {
        let mut own = connect_to_lock(cx, shard).await?;
        if !try_lock(cx, &mut own.conn, &own.login, &tables, wait).await? {
            return Ok(None);
        }
        own.conn.unlock_tables().await?;
        Ok(Some(own))
    };
    let each = shards
        .iter()
        .map(|s| (*s, tables_on(&catalog, objects, *s)));
    let each = each.filter(|(_, tables)| !tables.is_empty());
    let probed: DdlResult<Vec<_>> = join_all(each.map(probe)).await.into_iter().collect();
    Ok(probed?.into_iter().collect())
}

/// Calls `attempt` with a growing timeout until it returns a value, for at most `limit`.
async fn retry<T>(
    cx: &DdlContext<'_>,
    limit: Duration,
    attempt: impl AsyncFn(Duration) -> DdlResult<Option<T>>,
) -> DdlResult<T> {
    let mut retries = Backoff::fixed(PAUSE).within(limit);
    // The lock wait grows, so that longer transactions can finish.
    let mut waits = Backoff::doubling(FIRST_WAIT, WAIT_MAX);
    let _shown = cx.client.show_wait(METADATA_LOCK);
    loop {
        if let Some(value) = attempt(waits.next_pause()).await? {
            return Ok(value);
        }
        if !cx.interruptible(retries.wait()).await? {
            return Err(DdlError::MetadataLockTimeout.into());
        }
    }
}

/// Waits for at most `limit` until no statement or transaction uses the objects' tables on these shards.
pub(super) async fn wait_until_unused(
    cx: &DdlContext<'_>,
    objects: &[TableName],
    shards: &[ShardId],
    limit: Duration,
) -> DdlResult {
    // The session's own LOCK TABLES already guarantees that.
    if cx.requester.is_under_locks || shards.is_empty() {
        return Ok(());
    }
    let attempt = async |wait| Ok(probe_tables(cx, objects, shards, wait).await?.map(drop));
    retry(cx, limit, attempt).await
}

/// What a statement needs locked.
pub(super) struct LockRequest<'a> {
    pub objects: &'a [TableName],
    pub shards: &'a [ShardId],
    pub account: DdlAccount,
    pub locking: TableLocking,
    /// Connections of the user's account that hold no locks.
    pub spare: RefCell<Vec<ShardConn>>,
}

impl LockRequest<'_> {
    /// Connects to the shards, and takes the locks that the statement keeps, waiting for at most `limit`.
    pub(super) async fn acquire(
        &self,
        cx: &DdlContext<'_>,
        limit: Duration,
    ) -> DdlResult<Vec<PreparedConn>> {
        // If a shard times out, all locks are released.
        let attempt = async |wait| {
            let each = self
                .shards
                .iter()
                .map(|shard| self.try_on(cx, *shard, wait));
            let each: DdlResult<Vec<_>> = join_all(each).await.into_iter().collect();
            Ok(each?.into_iter().collect())
        };
        retry(cx, limit, attempt).await
    }

    fn take_spare(&self, shard: ShardId) -> Option<ShardConn> {
        let mut spare = self.spare.borrow_mut();
        let at = spare.iter().position(|own| own.shard == shard)?;
        Some(spare.swap_remove(at))
            .filter(|own| self.account == DdlAccount::User && !own.conn.is_stale())
    }

    async fn try_on(
        &self,
        cx: &DdlContext<'_>,
        shard: ShardId,
        wait: Duration,
    ) -> DdlResult<Option<PreparedConn>> {
        let catalog = cx.catalog();
        let tables = || tables_on(&catalog, self.objects, shard);
        let mut own = match self.take_spare(shard) {
            Some(own) => own,
            None => {
                cx.interruptible(cx.connect_as(shard, self.account))
                    .await??
            }
        };
        let mut lock_holders = Vec::new();
        match self.locking {
            TableLocking::Wait | TableLocking::Briefly | TableLocking::WhenUnused => {}
            TableLocking::Held => {
                if !try_lock(cx, &mut own.conn, &own.login, &tables(), wait).await? {
                    return Ok(None);
                }
            }
            TableLocking::HandedOver => {
                let lock = async |group: Vec<TableName>| -> DdlResult<_> {
                    let mut holder = connect_to_lock(cx, shard).await?;
                    let is_locked =
                        try_lock(cx, &mut holder.conn, &holder.login, &group, wait).await?;
                    Ok(is_locked.then_some(holder))
                };
                let holders =
                    try_join_all(groups_of(&catalog, tables()).into_iter().map(lock)).await?;
                let Some(holders) = holders.into_iter().collect() else {
                    return Ok(None);
                };
                lock_holders = holders;
            }
        }
        Ok(Some(PreparedConn {
            own,
            lock_holders,
            is_in_doubt: false,
        }))
    }
}

/// Splits sorted tables into the groups that can be unlocked one after the other.
fn groups_of(catalog: &Catalog, tables: Vec<TableName>) -> Vec<Vec<TableName>> {
    // The server locks tables that are related by foreign keys together, whichever one is requested.
    if base_tables(catalog, &tables).any(|table| !table.definition.foreign_keys.is_empty()) {
        return vec![tables];
    }
    tables.into_iter().map(|table| vec![table]).collect()
}

/// Unlocks each table once the connection `thread_id` is queued for it, so that no other statement can get in
/// between.
pub(super) async fn hand_over(lock_holders: Vec<ShardConn>, thread_id: u32) {
    for mut holder in lock_holders {
        let mut retries = Backoff::fixed(POLL_INTERVAL).within(FIRST_WAIT);
        // Sleep first: the statement may not have noticed the previous unlock yet.
        while retries.wait().await && !holder.conn.waits_for_table(thread_id).await.unwrap_or(true)
        {
        }
        // A lost connection has released its locks too.
        let _ = holder.conn.unlock_tables().await;
    }
}
