//! Puts the rows of a transaction's branches into the order in which it changed them.

use crate::merger::{BranchRows, MergedTransaction};
use crate::spool::{RowSpool, SpooledTable, WriteStep};
use catalog::stream::StreamLayout;
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use wire::binlog::{self, EventContent, RowImage};

/// One row event of the stream.
pub(crate) struct AssembledRows<'a> {
    pub(crate) table: &'a SpooledTable,
    /// The shard's event, with its header and without a checksum.
    pub(crate) event: &'a [u8],
}

struct PendingStep {
    /// The index of its branch.
    branch: usize,
    step: WriteStep,
}

/// Yields the row events of a transaction one by one, so that a large one is never in memory.
pub(crate) struct RowAssembly {
    branches: Vec<BranchRows<RowSpool>>,
    pending: VecDeque<PendingStep>,
    event: Vec<u8>,
}

impl RowAssembly {
    /// Orders the steps of a transaction. One that is completely undone has none.
    pub(crate) fn new(
        transaction: MergedTransaction<RowSpool>,
        layout: &StreamLayout,
    ) -> io::Result<Self> {
        let mut branches = transaction.branches;
        if branches.len() > 1 {
            // The other shards' children must be deleted before their parent in a reference table.
            branches.sort_by_cached_key(|branch| supplies_reference_rows(branch, layout));
        }
        let is_compensated = transaction.compensation.is_some();
        branches.extend(transaction.compensation);
        let mut pending = Vec::new();
        for (branch, logged) in branches.iter().enumerate() {
            pending.extend(logged.rows.steps().map(|step| PendingStep { branch, step }));
        }
        if !is_compensated {
            pending.sort_by_key(|pending| pending.step.number);
        } else if has_reference_rows(&branches, layout) || cancel_out(&mut branches)? {
            pending.clear();
        }
        Ok(RowAssembly {
            branches,
            pending: pending.into(),
            event: Vec::new(),
        })
    }

    /// Returns the next row event that consumers see.
    pub(crate) fn next_rows(
        &mut self,
        layout: &StreamLayout,
    ) -> io::Result<Option<AssembledRows<'_>>> {
        while let Some(pending) = self.pending.front_mut() {
            let index = pending.branch;
            let branch = &mut self.branches[index];
            let Some(table) = branch.rows.read(&mut pending.step, &mut self.event)? else {
                self.pending.pop_front();
                continue;
            };
            if layout.includes(&branch.rows.tables()[table].name, branch.shard) {
                return Ok(Some(AssembledRows {
                    table: &self.branches[index].rows.tables()[table],
                    event: &self.event,
                }));
            }
        }
        Ok(None)
    }
}

/// Such a branch is never replayed with its undo: a consumer would cascade the change to the children of all
/// shards, and restore those of only one.
fn has_reference_rows(entries: &[BranchRows<RowSpool>], layout: &StreamLayout) -> bool {
    let mut tables = entries.iter().flat_map(|entry| entry.rows.tables());
    tables.any(|table| layout.only_source(&table.name).is_some())
}

fn supplies_reference_rows(branch: &BranchRows<RowSpool>, layout: &StreamLayout) -> bool {
    let mut tables = branch.rows.tables().iter();
    tables.any(|table| layout.only_source(&table.name) == Some(branch.shard))
}

/// Returns true if the entries remove exactly the rows that they add. In doubt it returns false, which is
/// safe: consumers then get the changes and their undo in one transaction.
fn cancel_out(entries: &mut [BranchRows<RowSpool>]) -> io::Result<bool> {
    let hasher = RandomState::new();
    let mut balance = 0u64;
    let mut event = Vec::new();
    for entry in entries {
        for mut step in Vec::from_iter(entry.rows.steps()) {
            while let Some(table) = entry.rows.read(&mut step, &mut event)? {
                let table = &entry.rows.tables()[table];
                let content = binlog::event(&event, false).map(|event| event.content);
                let Ok(EventContent::Rows(rows)) = content else {
                    return Ok(false);
                };
                let counted = rows.each_image(&table.map, |image, bytes| {
                    let hash = hasher.hash_one((&table.name, bytes));
                    balance = match image {
                        RowImage::Before => balance.wrapping_sub(hash),
                        RowImage::After => balance.wrapping_add(hash),
                    };
                });
                if counted.is_err() {
                    return Ok(false);
                }
            }
        }
    }
    Ok(balance == 0)
}
