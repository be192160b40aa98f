//! The two kinds of purge transaction on a shard: one for recent commits, and one for what is left of large
//! transactions. They are separate because a schema change waits for the former while it holds back writers.

use super::lock_records::{self, Removal};
use super::log_purge::{self, LogPurge};
use super::resume_points::ResumePoints;
use catalog::TableName;
use shard::{ServerConn, ShardError};
use std::collections::BTreeSet;

/// Maximum number of transactions per statement.
pub(super) const BATCH_SIZE: usize = 200;
/// Maximum number of statements that delete the lock records of these in one turn, so that a large
/// transaction is purged in many small ones.
const LOCK_BATCHES_MAX: usize = 10;
/// Maximum number of undo log purges in a backlog. The sweep finds the rest.
const BACKLOG_LOGS_MAX: usize = 200;

/// Transactions of one shard, and the tables that any of them changed.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub gids: Vec<[u8; 16]>,
    pub tables: BTreeSet<TableName>,
}

/// What a purge of recent commits has left.
#[derive(Debug, Default)]
pub(super) struct Remainder {
    /// Transactions with a lock record that a writer has locked.
    pub contended: BTreeSet<[u8; 16]>,
    pub backlog: Backlog,
}

/// What was too large for one turn.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    logs: Vec<LogPurge>,
    /// Transactions that may still have lock records.
    pub with_locks: BTreeSet<[u8; 16]>,
}

/// Makes the commits in `batch` final, and deletes their undo log and the lock records of the transactions
/// `with_locks`, as far as one turn allows.
pub(super) async fn purge_recent(
    conn: &mut ServerConn,
    batch: &Batch,
    with_locks: &[[u8; 16]],
) -> Result<Remainder, ShardError> {
    let delete = async |conn: &mut ServerConn| {
        let mut left = Remainder::default();
        for gids in batch.gids.chunks(BATCH_SIZE) {
            match log_purge::purge_undo_log(conn, gids, &batch.tables).await {
                // An undo table is locked. That is left to the sweep, and must not keep rows locked.
                Err(ShardError::Server { .. }) => {}
                large => left.backlog.logs.extend(large?),
            }
        }
        let mut resume_points = ResumePoints::new(lock_records::PURGE_INDEX);
        for gids in with_locks.chunks(BATCH_SIZE) {
            match lock_records::remove(conn, gids, &mut resume_points, LOCK_BATCHES_MAX).await? {
                Removal::Finished { contended } => left.contended.extend(contended),
                Removal::Unfinished => left.backlog.with_locks.extend(gids),
            }
        }
        Ok(left)
    };
    in_one_commit(conn, delete).await
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.logs.is_empty() && self.with_locks.is_empty()
    }

    pub(super) fn append(&mut self, other: Self) {
        self.logs.extend(other.logs);
        self.logs.truncate(BACKLOG_LOGS_MAX);
        self.with_locks.extend(other.with_locks);
    }

    /// Deletes one batch of the latest undo log, and some lock records.
    pub(super) async fn purge_some(
        &mut self,
        conn: &mut ServerConn,
        resume_points: &mut ResumePoints,
    ) -> Result<(), ShardError> {
        let with_locks = Vec::from_iter(self.with_locks.iter().copied());
        let delete = async |conn: &mut ServerConn| {
            if let Some(mut log) = self.logs.pop() {
                match log.next_batch(conn).await {
                    // As for recent commits, a locked undo table is left to the sweep.
                    Err(ShardError::Server { .. }) => {}
                    has_more => self.logs.extend(has_more?.then_some(log)),
                }
            }
            let mut left = BTreeSet::new();
            for gids in with_locks.chunks(BATCH_SIZE) {
                match lock_records::remove(conn, gids, resume_points, LOCK_BATCHES_MAX).await? {
                    Removal::Finished { contended } => left.extend(contended),
                    Removal::Unfinished => left.extend(gids.iter().copied()),
                }
            }
            Ok(left)
        };
        self.with_locks = in_one_commit(conn, delete).await?;
        Ok(())
    }
}

/// Each commit waits for the disk and a replica, so a turn has only one. It commits after an error too: any
/// part of a purge is valid alone.
async fn in_one_commit<T>(
    conn: &mut ServerConn,
    delete: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<T, ShardError> {
    conn.run_write("START TRANSACTION").await?;
    let outcome = delete(conn).await;
    conn.run("COMMIT").await?;
    outcome
}
