//! Locking reads on copies: the rows are locked on their shards while they are read, by the statement's own
//! clauses. As on one server, each is for the tables in the FROM of its own SELECT, and not for those of
//! subqueries, derived tables or other parts of a UNION.

use super::Gather;
use crate::analyze::Analysis;
use crate::analyze::block::BlockId;
use crate::plan::Read;
use crate::plan::rows::locking_clause;
use crate::traits::is_word;
use sql::splice::excerpt;
use sql::{Op, TokenKind, TokenRange};

const UNCERTAIN: &str = "it locks rows, and it is not certain of which tables";

impl Read<'_> {
    /// Gives the locking clauses to the tables that they are for; an error says why copies cannot do that.
    pub(super) fn lock_copied(
        self,
        gather: &mut Gather,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<(), &'static str> {
        let a = analysis.filter(|a| a.is_understood && a.doubt.is_none());
        let a = a.ok_or(UNCERTAIN)?;
        let mut locks = vec![None; a.blocks.len()];
        for clause in self.locking_clauses(a) {
            if (clause.start..clause.end).any(|at| self.is_word_at(at, &["SKIP", "OF"])) {
                return Err("copies would lock rows that SKIP LOCKED or OF leaves to others");
            }
            let block = self.locked_by(a, clause).ok_or(UNCERTAIN)?;
            if locks[block].replace(clause).is_some() {
                return Err(UNCERTAIN);
            }
        }
        if self.names.tables.iter().any(|t| t.is_view()) {
            return Err("it locks rows and reads a view");
        }
        let words = |at| excerpt(self.text, self.tokens, at).to_ascii_uppercase();
        for copied in &mut gather.tables {
            let uses = a.instances.iter();
            let uses = uses.filter(|i| i.table().is_some_and(|t| t.name == copied.name));
            let mut clauses = uses.map(|i| locks[i.block]);
            copied.lock = clauses.next().flatten();
            if clauses.any(|other| other.map(words) != copied.lock.map(words)) {
                // The one reads the newest rows, the other the transaction's snapshot.
                return Err("it reads one table with a lock, and without or with another one too");
            }
        }
        Ok(())
    }

    fn is_word_at(self, at: u32, words: &[&str]) -> bool {
        let token = self.tokens.get(at as usize);
        token.is_some_and(|t| words.iter().any(|w| is_word(self.text, *t, w.as_bytes())))
    }

    fn is_op_at(self, at: u32, op: Op) -> bool {
        let token = self.tokens.get(at as usize);
        token.is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    /// Those that end a query in parentheses, and the one at the statement's end.
    fn locking_clauses(self, a: &Analysis<'_>) -> Vec<TokenRange> {
        let end = a.tokens.len() as u32;
        let begins = |at: &u32| {
            self.is_word_at(*at, &["FOR", "LOCK"])
                && self.is_word_at(at + 1, &["UPDATE", "SHARE", "IN"])
        };
        let inner = (0..end).filter(begins).map(|start| {
            let closed = (start..end).find(|at| self.is_op_at(*at, Op::RParen));
            TokenRange::new(start, closed.unwrap_or(end))
        });
        let last = Some(locking_clause(self.text, self.tokens)).filter(|c| !c.is_empty());
        inner.chain(last).collect()
    }

    /// The SELECT that a clause ends, if no other stands in the same parentheses: servers differ in what it
    /// means behind a UNION.
    fn locked_by(self, a: &Analysis<'_>, clause: TokenRange) -> Option<BlockId> {
        let (mut depth, mut select) = (0u32, None);
        for at in (0..clause.end).rev() {
            if self.is_op_at(at, Op::RParen) {
                depth += 1;
            } else if self.is_op_at(at, Op::LParen) {
                let Some(outer) = depth.checked_sub(1) else {
                    break;
                };
                depth = outer;
            } else if depth == 0 && self.is_word_at(at, &["UNION", "EXCEPT", "INTERSECT"]) {
                return None;
            } else if depth == 0 && self.is_word_at(at, &["SELECT"]) {
                select = Some(at);
            }
        }
        let select = select?;
        let mut starts = a.blocks.iter().map(|b| b.tokens().map(|t| t.start));
        starts.position(|start| start == Some(select))
    }
}
