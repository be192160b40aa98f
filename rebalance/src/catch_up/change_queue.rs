//! The keys of a shard's changed rows, on their way from its reader to its copy stream.

use crate::ReshardError;
use crate::model::changed_rows::ChangedRows;
use shard::{BinlogPosition, ResumePoint};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;

/// A table index and changed rows of that table.
pub(super) type TableChange = (usize, ChangedRows);

/// Changed rows, by table index in the job.
pub(crate) type ChangedKeys = BTreeMap<usize, HashSet<ChangedRows>>;

/// Changes that are not copied yet.
#[derive(Default)]
pub(super) struct Pending {
    keys: ChangedKeys,
    pub count: usize,
    /// Every change before this position is in `keys` or already copied.
    pub reached: BinlogPosition,
    /// Like `reached`, but ignoring prepared and open transactions.
    pub seen: BinlogPosition,
    /// The last transaction boundary at or before `reached`.
    pub resume: ResumePoint,
    /// Timestamp of the oldest change in `keys`, in seconds since the Unix epoch.
    written_s: u32,
    failed: Option<ReshardError>,
}

/// Changes that a copy stream has taken from the queue.
pub(crate) struct ChangeBatch {
    pub keys: ChangedKeys,
    /// The binlog position up to which the batch is complete.
    pub reached: BinlogPosition,
    /// Like `reached`, but ignoring prepared and open transactions.
    pub seen: BinlogPosition,
    /// Where reading can resume once the batch is copied.
    pub resume: ResumePoint,
}

/// The changes of one shard, queued between its reader and its copy stream.
#[derive(Default)]
pub(crate) struct ChangeQueue {
    pub(super) pending: RefCell<Pending>,
    /// Signals new changes, a new position or an error.
    pub notify: Notify,
}

impl ChangeQueue {
    /// Takes all queued changes, or returns the reader's error.
    pub(crate) fn take(&self) -> Result<ChangeBatch, ReshardError> {
        let mut pending = self.pending.borrow_mut();
        if let Some(error) = &pending.failed {
            return Err(error.clone());
        }
        pending.count = 0;
        Ok(ChangeBatch {
            keys: std::mem::take(&mut pending.keys),
            reached: pending.reached.clone(),
            seen: pending.seen.clone().max(pending.reached.clone()),
            resume: pending.resume.clone(),
        })
    }

    /// Estimates the catch-up lag in milliseconds, from the timestamp of the oldest queued change.
    pub(crate) fn lag_ms(&self) -> u64 {
        let pending = self.pending.borrow();
        if pending.keys.is_empty() {
            return 0;
        }
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let written = Duration::from_secs(pending.written_s.into());
        now.saturating_sub(written).as_millis() as u64
    }

    pub(super) fn enqueue(&self, rows: Vec<TableChange>, written_s: u32) {
        let mut pending = self.pending.borrow_mut();
        if pending.keys.is_empty() {
            pending.written_s = written_s;
        }
        for (table, key) in rows {
            if pending.keys.entry(table).or_default().insert(key) {
                pending.count += 1;
            }
        }
    }

    pub(super) fn end(&self, error: ReshardError) {
        self.pending.borrow_mut().failed = Some(error);
        self.notify.notify_one();
    }
}
