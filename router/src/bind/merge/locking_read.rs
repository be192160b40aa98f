//! Locking reads with LIMIT: a non-locking probe shows how many result rows each shard has, and each shard
//! then locks only that many. For a single table, further statements lock selected rows or gaps.

use super::MergeRoute;
use crate::bind::args::Args;
use crate::plan::locking::key_literals::KEYS_PER_CONDITION_MAX;
use crate::plan::select::merge::locking_read::LockedClauses;
use crate::plan::select::merge::{Merge, SortedColumn};
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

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
        let table = self
            .locked_table(args)
            .filter(|_| rows <= KEYS_PER_CONDITION_MAX);
        Some(LockProbe {
            rows,
            table: table.map(Box::new),
            before: before.strip_suffix(rows.to_string().as_bytes())?.to_vec(),
            after: after.to_vec(),
        })
    }

    /// Builds the single-table locking read with the values of one execution.
    fn locked_table(&self, args: &Args<'_>) -> Option<LockingRead> {
        let clauses = self.locked.as_deref()?.clone();
        let text_of = |range| excerpt(args.text, args.tokens, range).into_owned();
        let mut head = text_of(TokenRange::new(0, self.last_item + 1));
        head.extend(Self::added(&self.hidden, args));
        let inside = clauses.conditions.map_or(0..0, |c| c.start..c.end);
        let places = (0u32..).zip(args.tokens);
        let places = places.filter(|(_, t)| t.kind == TokenKind::Param).zip(0..);
        let params = places.filter(|((at, _), _)| inside.contains(at));
        Some(LockingRead {
            head,
            from: text_of(clauses.from),
            conditions: clauses.conditions.map_or(b"TRUE".to_vec(), text_of),
            order: clauses.order.map(text_of).unwrap_or_default(),
            lock: text_of(clauses.lock),
            params: params.map(|(_, n)| n).collect(),
            clauses,
        })
    }
}

/// The clauses of a single-table locking read for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockingRead {
    pub(crate) clauses: LockedClauses,
    /// SELECT and the select list, including hidden columns.
    head: Vec<u8>,
    pub(crate) from: Vec<u8>,
    pub(crate) conditions: Vec<u8>,
    order: Vec<u8>,
    lock: Vec<u8>,
    /// The indexes of the parameters in the conditions.
    pub params: Vec<u16>,
}

impl LockingRead {
    /// The sort column, if gaps can be locked with a backward scan.
    pub fn sorted(&self) -> Option<&SortedColumn> {
        self.clauses.sorted.as_ref()
    }

    /// A non-locking read of the first `rows` rows, with their key literals in an extra column.
    pub fn with_literals(&self, rows: u64) -> Vec<u8> {
        let literals = &self.clauses.literals.expression;
        let head = format!(", {literals} AS `__shardwright_literals`");
        let limit = format!(" LIMIT {rows}");
        let from = [
            b" FROM ",
            &self.from[..],
            b" WHERE ",
            &self.conditions,
            b" ",
        ]
        .concat();
        [
            &self.head,
            head.as_bytes(),
            &from,
            &self.order,
            limit.as_bytes(),
        ]
        .concat()
    }

    /// The statement that locks those of `rows` that are unlocked and still match, and returns their key
    /// literals.
    pub fn lock_rows_sql(&self, rows: &[String]) -> Vec<u8> {
        let head = format!("SELECT {}", self.clauses.literals.expression);
        self.of_rows(head.as_bytes(), rows, b"")
    }

    /// The client's statement, restricted to `rows`.
    pub fn result_sql(&self, rows: &[String]) -> Vec<u8> {
        self.of_rows(&self.head, rows, &self.order)
    }

    fn of_rows(&self, head: &[u8], rows: &[String], order: &[u8]) -> Vec<u8> {
        let from = format!(" FROM {} WHERE (", self.clauses.by_primary_key);
        let keys = format!(") AND ({}) ", self.clauses.literals.any_of(rows));
        let limit = format!(" LIMIT {} ", rows.len());
        let tail = [keys.as_bytes(), order, limit.as_bytes(), &self.lock].concat();
        [head, from.as_bytes(), &self.conditions, &tail].concat()
    }

    /// The statement that locks at most `rows` rows, scanning backwards from `last` to `after` (exclusive) or
    /// to the start.
    pub fn backwards(&self, after: Option<&str>, last: &str, rows: u64) -> Option<Vec<u8>> {
        let SortedColumn { name, .. } = self.sorted()?;
        let mut range = match self.sorted()? {
            c if c.is_descending => format!("{name} >= {last}"),
            c if c.is_nullable => format!("({name} <= {last} OR {name} IS NULL)"),
            _ => format!("{name} <= {last}"),
        };
        let (behind, direction) = if self.sorted()?.is_descending {
            ('<', "ASC")
        } else {
            ('>', "DESC")
        };
        if let Some(after) = after {
            range = format!("{range} AND {name} {behind} {after}");
        }
        let tail = format!(") AND {range} ORDER BY {name} {direction} LIMIT {rows} ");
        let head = [b"SELECT 1 FROM ", &self.from[..], b" WHERE ("].concat();
        Some([&head, &self.conditions, tail.as_bytes(), &self.lock].concat())
    }
}
