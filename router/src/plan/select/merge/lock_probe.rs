//! Locking reads with LIMIT: a non-locking probe shows how many result rows each shard has, and each shard
//! then locks only that many.

use super::{LockingRead, Merge, MergeRoute};
use crate::analyze::Analysis;
use crate::args::Args;
use crate::plan::Planner;
use crate::plan::locking::key_literals::NAMED_ROWS_MAX;
use crate::statement_flags::StatementFlags;
use sql::TokenKind;

/// The maximum of LIMIT plus OFFSET for a probe, which keeps the keys of its rows in memory.
const ROWS_MAX: u64 = 10_000;

/// A locking read with LIMIT, with its text split around the row count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockProbe {
    /// The number of rows needed from all shards together: LIMIT plus OFFSET.
    pub rows: u64,
    /// Set if the query reads one table whose rows can be identified by literals.
    pub table: Option<Box<LockingRead>>,
    before: Vec<u8>,
    after: Vec<u8>,
}

impl LockProbe {
    /// The probe: returns a shard's first rows without locking them.
    pub fn probe_sql(&self) -> Vec<u8> {
        [&self.before, self.rows.to_string().as_bytes()].concat()
    }

    /// The statement that returns and locks the first `rows` rows.
    pub fn locking(&self, rows: u64) -> Vec<u8> {
        [&self.before, rows.to_string().as_bytes(), &self.after].concat()
    }
}

impl Planner<'_> {
    /// True if only the final clause locks, and another connection can run the query without observable
    /// effects.
    pub(super) fn can_probe_first(self, a: &Analysis<'_>) -> bool {
        let t = self.flags;
        let is_quiet = t.changes_nothing && !t.reads_user_variables && !t.may_block;
        // That connection has a different isolation level and autocommit setting.
        let is_quiet = is_quiet && a.tokens.iter().all(|t| t.kind != TokenKind::SysVar);
        t.locking
            && is_quiet
            && !t.calc_found_rows
            && !StatementFlags::of(self.text, a.tokens).locking
    }
}

impl Merge {
    /// Plans the probe for a route whose shards are sent `LIMIT rows`.
    pub(super) fn first_locked(
        &self,
        route: &MergeRoute,
        rows: u64,
        args: &Args<'_>,
    ) -> Option<LockProbe> {
        if !self.probes_first || self.groups.is_some() || !(1..=ROWS_MAX).contains(&rows) {
            return None;
        }
        let after = args.text.get(self.tail.limit?.bytes(args.tokens).end..)?;
        let before = route.text.strip_suffix(after)?;
        let table = self.locked_table(args).filter(|_| rows <= NAMED_ROWS_MAX);
        Some(LockProbe {
            rows,
            table: table.map(Box::new),
            before: before.strip_suffix(rows.to_string().as_bytes())?.to_vec(),
            after: after.to_vec(),
        })
    }
}
