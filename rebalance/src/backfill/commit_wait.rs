//! Waits until changes that are already in the binlog are visible to reads. MySQL writes a change to the
//! binlog shortly before committing it; MariaDB needs no wait, because its snapshots are consistent with its
//! binlog.
//!
//! Locking a row waits for the commit, but waiting for one row while holding others blocks their writers and
//! causes deadlocks. So rows are locked together only if that needs no wait, and otherwise one by one. No
//! lock is retained: a subsequent plain read sees everything logged so far, and catch-up finds later changes.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use shard::{RowStream, ServerConn};
use std::collections::BTreeSet;
use wire::column::decode_text_row;

/// Lock attempts per row; each waits up to the connection's `innodb_lock_wait_timeout`.
const TRIES: u32 = 20;
/// Upper bound on the size of a key in a result row.
const KEY_BYTES_MAX: usize = 1 << 16;

/// Conditions that each identify one row.
type Keys = BTreeSet<String>;

struct RowLocker<'r> {
    conn: &'r mut ServerConn,
    table: &'r MovingTable,
    copy: &'r str,
}

/// Waits until a non-locking read sees every change to the matching rows that is in the binlog so far. The
/// connection is unusable after an error.
pub(crate) async fn wait_for(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
    condition: &str,
) -> Result<(), ReshardError> {
    let mut rows = RowLocker { conn, table, copy };
    match rows.lock_rows(condition, " NOWAIT").await {
        Err(e) if e.is_lock_conflict() => rows.wait_row_by_row(condition).await,
        all => all.map(drop),
    }
}

impl RowLocker<'_> {
    fn lock_timeout(&self) -> ReshardError {
        let name = &self.table.name;
        let shard = &self.conn.shard;
        ReshardError::new(format!(
            "timed out waiting for row locks of {name} on {shard}"
        ))
    }

    async fn keys(&mut self, condition: &str, lock: &str) -> Result<Keys, ReshardError> {
        let key = &self.table.key;
        let copy = self.copy;
        // A lock on a secondary index waits only for changes to the columns that are read.
        let mut list = key.select_list();
        if key.is_substitute() {
            list = format!("{list}, {}", self.table.fingerprint);
        }
        let sql = format!(
            "SELECT {list} FROM {copy} {} WHERE {condition}{lock}",
            key.index_hint()
        );
        self.conn.query(sql.as_bytes()).await?;
        self.conn.flush().await?;
        let mut rows = RowStream::new(self.conn, KEY_BYTES_MAX);
        let mut keys = Keys::new();
        while rows.next_row(self.conn).await? {
            let cells = decode_text_row(rows.row(), rows.columns().len())?.into_iter();
            let text = |cell: Option<Vec<u8>>| {
                String::from_utf8_lossy(&cell.unwrap_or_default()).into_owned()
            };
            keys.insert(key.condition_of(&key.literals(&Vec::from_iter(cells.map(text)))));
        }
        Ok(keys)
    }

    async fn lock_rows(&mut self, condition: &str, how: &str) -> Result<Keys, ReshardError> {
        self.keys(condition, &format!(" FOR SHARE{how}")).await
    }

    /// Locks each matching row once, when other transactions hold locks on some of them.
    async fn wait_row_by_row(&mut self, condition: &str) -> Result<(), ReshardError> {
        let level = |level| format!("SET SESSION TRANSACTION ISOLATION LEVEL READ {level}");
        // The first read includes rows being deleted, the second rows being inserted.
        let mut all = self.keys(condition, "").await?;
        self.conn.run(&level("UNCOMMITTED")).await?;
        all.extend(self.keys(condition, "").await?);
        self.conn.run(&level("COMMITTED")).await?;
        let free = self.lock_rows(condition, " SKIP LOCKED").await?;
        for row in all.difference(&free) {
            self.wait_for_row(row).await?;
        }
        Ok(())
    }

    /// Waits for the lock on one row without holding any other.
    async fn wait_for_row(&mut self, row: &str) -> Result<(), ReshardError> {
        for _ in 0..TRIES {
            match self.lock_rows(row, "").await {
                Err(e) if e.is_lock_conflict() => {}
                done => return done.map(drop),
            }
        }
        Err(self.lock_timeout())
    }
}
