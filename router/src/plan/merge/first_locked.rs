//! A locking read with LIMIT: each shard is asked for as many rows as it has in the answer, which a read
//! without locks shows.

use super::{LockingRead, Merge, MergeRoute};
use crate::analyze::Analysis;
use crate::args::Args;
use crate::plan::Read;
use crate::plan::key_literals::NAMED_ROWS_MAX;
use crate::traits::Traits;
use sql::TokenKind;

/// Rows of LIMIT, with its offset, up to which they are looked at first: their keys are kept.
const ROWS_MAX: u64 = 10_000;

/// The text of such a read around the number of its LIMIT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstLocked {
    /// Rows of all shards that the answer needs, those of its offset among them.
    pub rows: u64,
    /// If it reads one table whose rows can be named.
    pub table: Option<Box<LockingRead>>,
    before: Vec<u8>,
    behind: Vec<u8>,
}

impl FirstLocked {
    /// What gives a shard's first rows and locks none.
    pub fn looking(&self) -> Vec<u8> {
        [&self.before, self.rows.to_string().as_bytes()].concat()
    }

    /// What gives and locks so many.
    pub fn locking(&self, rows: u64) -> Vec<u8> {
        [&self.before, rows.to_string().as_bytes(), &self.behind].concat()
    }
}

impl Read<'_> {
    /// True if it locks by the clause at its end alone, and another connection can run it unnoticed.
    pub(super) fn can_look_first(self, a: &Analysis<'_>) -> bool {
        let t = self.traits;
        let is_quiet = t.changes_nothing && !t.reads_user_variables && !t.may_block;
        // That connection has another isolation level, and autocommit.
        let is_quiet = is_quiet && a.tokens.iter().all(|t| t.kind != TokenKind::SysVar);
        t.locking && is_quiet && !t.calc_found_rows && !Traits::of(self.text, a.tokens).locking
    }
}

impl Merge {
    /// For a route whose shards are sent `LIMIT rows`.
    pub(super) fn first_locked(
        &self,
        route: &MergeRoute,
        rows: u64,
        args: &Args<'_>,
    ) -> Option<FirstLocked> {
        if !self.looks_first || self.groups.is_some() || !(1..=ROWS_MAX).contains(&rows) {
            return None;
        }
        let behind = args.text.get(self.tail.limit?.bytes(args.tokens).end..)?;
        let before = route.text.strip_suffix(behind)?;
        let table = self.locked_table(args).filter(|_| rows <= NAMED_ROWS_MAX);
        Some(FirstLocked {
            rows,
            table: table.map(Box::new),
            before: before.strip_suffix(rows.to_string().as_bytes())?.to_vec(),
            behind: behind.to_vec(),
        })
    }
}
