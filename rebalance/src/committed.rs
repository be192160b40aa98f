//! A log shows a change a moment before it is committed. A lock on its row waits for that, but whoever waits
//! for one row while holding others keeps their writers waiting too, and closes deadlocks. So rows are locked
//! together only where that needs no wait, and the others one by one. No lock is kept: a plain read that
//! follows sees all that the log showed before, and later changes are found in the log. It is for MySQL: a
//! snapshot of MariaDB is as new as its log.

use crate::Trouble;
use crate::table::MovingTable;
use shard::{RowStream, ServerConn, ShardError, StreamEnd};
use std::collections::BTreeSet;
use wire::column::decode_text_row;

/// How often a row is waited for, each time for the connection's innodb_lock_wait_timeout.
const TRIES: u32 = 20;
/// More than the longest key takes as it is shown.
const KEY_BYTES_MAX: usize = 1 << 16;

/// Conditions that name one row each.
type Keys = BTreeSet<String>;

struct Rows<'r> {
    conn: &'r mut ServerConn,
    table: &'r MovingTable,
    copy: &'r str,
}

/// Waits until a read without locks has every change of these rows that the log has shown so far. After an
/// error the connection is of no more use.
pub(crate) async fn wait_for(
    conn: &mut ServerConn,
    (table, copy): (&MovingTable, &str),
    condition: &str,
) -> Result<(), Trouble> {
    let mut rows = Rows { conn, table, copy };
    match rows.locked(condition, " NOWAIT").await {
        Err(e) if e.is_for_lock() => rows.around_locks(condition).await,
        all => all.map(drop),
    }
}

impl Rows<'_> {
    fn stay_locked(&self) -> Trouble {
        let (name, shard) = (&self.table.name, &self.conn.shard);
        Trouble::new(format!("rows of {name} stay locked on {shard}"))
    }

    async fn keys(&mut self, condition: &str, lock: &str) -> Result<Keys, Trouble> {
        let (key, copy) = (&self.table.key, self.copy);
        // A lock on another index would not wait for a change of other columns.
        let sql = format!(
            "SELECT {} FROM {copy} FORCE INDEX (PRIMARY) WHERE {condition}{lock}",
            key.shown()
        );
        self.conn.query(sql.as_bytes()).await?;
        self.conn.flush().await?;
        let (mut rows, mut keys) = (RowStream::new(self.conn, KEY_BYTES_MAX), Keys::new());
        while rows.next(self.conn).await? {
            let cells = decode_text_row(rows.row(), rows.columns().len())?.into_iter();
            let text = |cell: Option<Vec<u8>>| {
                String::from_utf8_lossy(&cell.unwrap_or_default()).into_owned()
            };
            keys.insert(key.condition_of(&key.literals(&Vec::from_iter(cells.map(text)))));
        }
        if let Some(StreamEnd::Err(err)) = rows.end() {
            let (shard, err) = (self.conn.shard.to_string(), err.clone());
            return Err(ShardError::Server { shard, err }.into());
        }
        Ok(keys)
    }

    async fn locked(&mut self, condition: &str, how: &str) -> Result<Keys, Trouble> {
        self.keys(condition, &format!(" FOR SHARE{how}")).await
    }

    /// Locks each of the rows once, of which somebody has some.
    async fn around_locks(&mut self, condition: &str) -> Result<(), Trouble> {
        let level = |level| format!("SET SESSION TRANSACTION ISOLATION LEVEL READ {level}");
        // What is being deleted is in the first list, and what is being inserted in the second.
        let mut all = self.keys(condition, "").await?;
        self.conn.run(&level("UNCOMMITTED")).await?;
        all.extend(self.keys(condition, "").await?);
        self.conn.run(&level("COMMITTED")).await?;
        let free = self.locked(condition, " SKIP LOCKED").await?;
        for row in all.difference(&free) {
            self.one(row).await?;
        }
        Ok(())
    }

    /// Waits for one row, and holds no other meanwhile.
    async fn one(&mut self, row: &str) -> Result<(), Trouble> {
        for _ in 0..TRIES {
            match self.locked(row, "").await {
                Err(e) if e.is_for_lock() => {}
                done => return done.map(drop),
            }
        }
        Err(self.stay_locked())
    }
}
