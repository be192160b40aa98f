//! The order in which an UPDATE or DELETE on copies changes the shards. Copies have no foreign keys, and not
//! all rows: what a row meets on its shard depends on which rows were changed before it.

use crate::analyze::Analysis;
use crate::plan::Read;
use crate::traits::is_word;
use catalog::Table;
use catalog::definition::Action;
use sql::cursor::Cursor;
use sql::lexer::{Op, TokenKind};
use sql::parse::verb_at;
use std::sync::Arc;

/// How the rows of a change follow each other.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeOrder {
    /// The columns of its ORDER BY, each with true for DESC; none if that has expressions.
    pub columns: Vec<(String, bool)>,
    /// Rows that go refer to each other, and ORDER BY has expressions: no more than one may go.
    pub is_missed: bool,
    /// What it means that a row is gone when its turn comes.
    pub cascaded: Cascaded,
}

/// What follows where ON DELETE CASCADE has taken a row of a DELETE first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cascaded {
    /// No foreign key can do that.
    #[default]
    Never,
    /// It does not count.
    NotCounted,
    /// Nor does it count for LIMIT: the statement runs again, for as many further rows.
    Replaced,
    /// The rows of RETURNING, or those behind LIMIT, are not known then.
    Refused,
}

impl<'a> Read<'a> {
    /// The order of rows; the tables of a DELETE are sorted too.
    pub(super) fn change_order(
        self,
        analysis: Option<&Analysis<'_>>,
        targets: &mut [Arc<Table>],
    ) -> ChangeOrder {
        let deletes = self.deletes();
        let block = analysis.and_then(|a| a.blocks.first());
        let is_alone = block.map_or(deletes, |b| b.query.is_none() && b.instances.len() == 1);
        let columns = match (self.clause("ORDER"), &targets[..]) {
            (None, _) => Some(Vec::new()),
            (Some(clause), [table]) if is_alone => sorted_by(clause, table),
            _ => None,
        };
        let is_known = columns.is_some();
        let mut order = ChangeOrder {
            columns: columns.unwrap_or_default(),
            ..ChangeOrder::default()
        };
        if !deletes {
            return order;
        }
        referring_first(targets);
        order.is_missed = !is_known && targets.iter().any(|t| refers(t, t));
        let mut keys = targets.iter().flat_map(|t| &t.definition.foreign_keys);
        if keys.any(|k| k.on_delete == Action::Cascade) {
            let is_repeatable = !self.traits.non_deterministic
                && !self.traits.writes_user_variables
                && !self.has_word(b"SELECT");
            order.cascaded = match self.clause("LIMIT").is_some() {
                _ if self.has_word(b"RETURNING") || !is_known => Cascaded::Refused,
                _ if self.has_word(b"ROWNUM") => Cascaded::Refused,
                false => Cascaded::NotCounted,
                true if is_repeatable => Cascaded::Replaced,
                true => Cascaded::Refused,
            };
        }
        order
    }

    /// True for a DELETE.
    pub(super) fn deletes(self) -> bool {
        let verb = self.tokens.get(verb_at(self.text, self.tokens));
        verb.is_some_and(|t| is_word(self.text, *t, b"DELETE"))
    }

    /// What stands behind a word of the statement itself. The parser does not read all that have RETURNING.
    fn clause(self, word: &str) -> Option<Cursor<'a>> {
        let (mut c, mut depth) = (Cursor::new(self.text, self.tokens, self.ctx.mode), 0);
        for (at, token) in self.tokens.iter().enumerate() {
            c.index = at;
            match token.kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth -= 1,
                _ if depth == 0 && c.eat(word) => return Some(c),
                _ => {}
            }
        }
        None
    }
}

/// The items behind ORDER, if all are columns.
fn sorted_by(mut c: Cursor<'_>, table: &Table) -> Option<Vec<(String, bool)>> {
    let mut columns = Vec::new();
    let mut goes_on = c.eat("BY");
    while goes_on {
        let mut name = c.name()?;
        while c.eat_op(Op::Dot) {
            name = c.name()?;
        }
        let column = table.definition.column(&name)?;
        columns.push((column.name.clone(), !c.eat("ASC") && c.eat("DESC")));
        goes_on = c.eat_op(Op::Comma);
    }
    let ends = c.at_end() || c.is_op(Op::Semicolon) || c.is_word("LIMIT") || c.is_word("RETURNING");
    ends.then_some(columns)
}

pub(super) fn refers(from: &Table, to: &Table) -> bool {
    let mut keys = from.definition.foreign_keys.iter();
    keys.any(|k| k.table == to.name)
}

/// Puts each table ahead of those that it refers to, so that no foreign key stands in the way.
fn referring_first(tables: &mut [Arc<Table>]) {
    for done in 0..tables.len() {
        let rest = &mut tables[done..];
        let is_free = |t: &Arc<Table>| !rest.iter().any(|o| o.id != t.id && refers(o, t));
        let next = rest.iter().position(is_free).unwrap_or(0);
        rest[..=next].rotate_right(1);
    }
}
