//! Parses locking clauses and finds the tables that they apply to. As on a single server, a clause applies to
//! the FROM of its own SELECT, not to subqueries, derived tables or other branches of a UNION.

use crate::analyze::Analysis;
use crate::analyze::block::BlockId;
use crate::parse::tokens::{is_any_word_at, outward};
use crate::plan::Planner;
use sql::ident::name_of;
use sql::splice::excerpt;
use sql::{Op, Token, TokenKind, TokenRange};

/// The lock mode and wait option that a clause applies to each of its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TableLock {
    /// FOR UPDATE, FOR SHARE or LOCK IN SHARE MODE.
    mode: TokenRange,
    /// NOWAIT, WAIT n or SKIP LOCKED; may be empty.
    wait: TokenRange,
    pub is_exclusive: bool,
    pub skips: bool,
}

impl TableLock {
    /// The text of the clause for a single-table SELECT.
    pub(crate) fn words(self, text: &[u8], tokens: &[Token]) -> Vec<u8> {
        let parts = [self.mode, self.wait].into_iter().filter(|p| !p.is_empty());
        Vec::from_iter(parts.map(|part| excerpt(text, tokens, part))).join(&b' ')
    }

    /// True with NOWAIT, WAIT n or SKIP LOCKED.
    pub(crate) fn limits_waiting(self) -> bool {
        !self.wait.is_empty()
    }

    /// This lock without its wait option, so that the session's lock wait timeout applies.
    pub(crate) fn waiting(self) -> Self {
        Self {
            wait: TokenRange::new(self.wait.start, self.wait.start),
            skips: false,
            ..self
        }
    }
}

/// A locking clause of the statement.
pub(crate) struct LockClause {
    pub lock: TableLock,
    /// The table names after OF.
    of: Vec<String>,
}

impl Planner<'_> {
    /// All locking clauses of the statement, in order.
    pub(crate) fn lock_clauses(self) -> Vec<LockClause> {
        let places = 0..self.tokens.len() as u32;
        let places = places.filter(|_| self.flags.locking);
        let places = places.skip_while(|at| !self.is_word_at(*at, &["SELECT", "TABLE"]));
        places.filter_map(|at| self.lock_clause_at(at)).collect()
    }

    /// The lock on each table instance; `None` if that cannot be determined.
    pub(crate) fn locks_of_instances(
        self,
        analysis: &Analysis<'_>,
    ) -> Option<Vec<Option<TableLock>>> {
        let mut locks = vec![None; analysis.instances.len()];
        for LockClause { lock, of } in self.lock_clauses() {
            let own = &analysis.blocks[self.locked_by(analysis, lock.mode.start)?].instances;
            let called = |name: &String| {
                let mut found = own
                    .iter()
                    .filter(|i| analysis.instances[**i].alias == *name);
                found.next().filter(|_| found.next().is_none()).copied()
            };
            let locked = if of.is_empty() {
                own.clone()
            } else {
                of.iter().map(called).collect::<Option<_>>()?
            };
            if locked.into_iter().any(|i| locks[i].replace(lock).is_some()) {
                return None;
            }
        }
        analysis.is_understood.then_some(locks)
    }

    fn lock_clause_at(self, start: u32) -> Option<LockClause> {
        let is = |at: u32, word: &str| self.is_word_at(at, &[word]);
        let mut at = match () {
            () if is(start, "FOR") && self.is_word_at(start + 1, &["UPDATE", "SHARE"]) => start + 2,
            () if is(start, "LOCK") && is(start + 1, "IN") && is(start + 2, "SHARE") => start + 4,
            () => return None,
        };
        let mut mode = TokenRange::new(start, at);
        let mut of = Vec::new();
        while is(at, "OF") && of.is_empty() || self.is_op_at(at, Op::Comma) && !of.is_empty() {
            let name = |at: u32| name_of(self.text, *self.tokens.get(at as usize)?);
            at += 1;
            while self.is_op_at(at + 1, Op::Dot) && name(at + 2).is_some() {
                at += 2;
            }
            of.push(name(at).map(|n| n.to_string()).unwrap_or_default());
            at += if self.is_op_at(at + 1, Op::Dot) { 3 } else { 1 };
        }
        if self.ctx.flavor.mariadb {
            // MariaDB has no OF: keep it, so that the first shard reports the error before rows are locked.
            mode.end = at;
            of = Vec::new();
        }
        let skips = is(at, "SKIP");
        let words = match () {
            () if skips || is(at, "WAIT") => 2,
            () => u32::from(is(at, "NOWAIT")),
        };
        let within = |end: u32| end.min(self.tokens.len() as u32);
        let lock = TableLock {
            mode: TokenRange::new(start, within(mode.end)),
            wait: TokenRange::new(within(at), within(at + words)),
            is_exclusive: is(start + 1, "UPDATE"),
            skips,
        };
        Some(LockClause { lock, of })
    }

    fn is_word_at(self, at: u32, words: &[&str]) -> bool {
        is_any_word_at(self.text, self.tokens, at as usize, words)
    }

    fn is_op_at(self, at: u32, op: Op) -> bool {
        let token = self.tokens.get(at as usize);
        token.is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    /// The SELECT block that a clause belongs to. `None` if the same parentheses contain a set operation,
    /// because servers disagree on the meaning of a clause after UNION.
    fn locked_by(self, analysis: &Analysis<'_>, clause: u32) -> Option<BlockId> {
        let before = outward(self.tokens, clause as usize).map(|at| at as u32);
        let own = Vec::from_iter(before.take_while(|at| !self.is_op_at(*at, Op::LParen)));
        let first = |words: &[&str]| own.iter().rfind(|at| self.is_word_at(**at, words));
        if first(&["UNION", "EXCEPT", "INTERSECT"]).is_some() {
            return None;
        }
        let select = *first(&["SELECT"])?;
        let mut starts = analysis.blocks.iter().map(|b| b.tokens().map(|t| t.start));
        starts.position(|start| start == Some(select))
    }
}
