//! AUTO_INCREMENT values for sharded and reference tables (docs/decisions/auto-increment.md).
//!
//! `sequence` is the protocol, `driver` performs its I/O, and `explicit` coordinates the ids that statements
//! specify. This file is a session's view of them.

mod driver;
mod explicit;
mod lease;
mod ranges;
mod sequence;

use self::sequence::{IdRequest, Requester};
use catalog::{Table, TableId};
use smallvec::SmallVec;
use std::cell::RefCell;
use std::ops::Range;

pub(crate) use driver::{IdError, Sequences};

/// Generates the ids of one session, and marks them as in use until its statement ends.
pub(crate) struct SessionIds {
    sequences: Sequences,
    key: u64,
    /// The tables for which the running statement has requested ids.
    tables: RefCell<SmallVec<[TableId; 1]>>,
}

impl SessionIds {
    pub(crate) fn new(sequences: &Sequences) -> Self {
        Self {
            sequences: sequences.clone(),
            key: sequences.new_key(),
            tables: RefCell::default(),
        }
    }

    /// Returns `count` consecutive ids.
    pub(crate) async fn generate(&self, table: &Table, count: u64) -> Result<Range<u64>, IdError> {
        if !self.tables.borrow().contains(&table.id) {
            self.tables.borrow_mut().push(table.id);
        }
        let request = IdRequest {
            by: Requester::Session(self.key),
            count,
            at_least: 0,
        };
        let max = table.auto_increment.as_ref().map_or(u64::MAX, |a| a.max);
        let ids = self.sequences.request(table.id, request).await;
        let ids = ids.map_err(|refusal| IdError::of(refusal, max))?;
        if ids.end.saturating_sub(1) > max {
            return Err(IdError::Full(max));
        }
        Ok(ids)
    }

    /// Returns once no proxy will generate one of `ids`, and no statement of another session that was given
    /// one is running. The error says why this could not be confirmed in time. Deregistered proxies cannot be
    /// asked, so `fence` must end their statements on the shards; it is called once after each departure.
    pub(crate) async fn reserve(
        &self,
        table: TableId,
        ids: &[u64],
        fence: impl AsyncFnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        self.sequences.reserve(table, ids, self.key).await?;
        let unfenced = self.sequences.with(table, |s| s.unfenced_departures());
        if let Some(departures) = unfenced.flatten() {
            Box::pin(fence()).await?;
            self.sequences.with(table, |s| s.set_fenced(departures));
        }
        Ok(())
    }

    /// Records that the statement has written its rows or has failed.
    pub(crate) fn end_statement(&mut self) {
        while let Some(table) = self.tables.get_mut().pop() {
            self.sequences.with(table, |s| s.end_statement(self.key));
        }
    }
}

impl Drop for SessionIds {
    fn drop(&mut self) {
        self.end_statement();
    }
}
