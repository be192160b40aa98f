//! The order in which a staged UPDATE or DELETE is applied to the shards. Temporary tables have no foreign
//! keys and only some of the rows, so the conflicts that a row meets on its shard depend on the rows changed
//! before it.

use crate::analyze::Analysis;
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::Table;
use catalog::definition::Action;
use errors::WriteError;
use sql::cursor::Cursor;
use sql::lexer::{Op, TokenKind};
use sql::parse::verb_at;
use std::sync::Arc;

/// The order in which changed rows are applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeOrder {
    /// The ORDER BY columns, each with true for DESC; empty if the clause has expressions.
    pub columns: Vec<(String, bool)>,
    /// The table references itself and ORDER BY has expressions, so at most one row may be deleted.
    pub is_order_unknown: bool,
    /// How to treat a row that a cascade has already deleted.
    pub cascaded: CascadeHandling,
}

/// How a DELETE treats a row that ON DELETE CASCADE has already removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CascadeHandling {
    /// No foreign key can cause this.
    #[default]
    Never,
    /// The row does not count as affected.
    NotCounted,
    /// The statement is refused, because the rows for RETURNING, or those beyond LIMIT, are unknown.
    Refused,
}

impl CascadeHandling {
    /// Checks that the shards `found` the `expected` rows. Returns how many a cascade had already deleted.
    pub fn missing_rows(self, table: &Table, expected: u64, found: u64) -> Result<u64, WriteError> {
        let table = table.name.to_string();
        match (self, expected.checked_sub(found)) {
            (_, Some(0)) => Ok(0),
            (Self::NotCounted, Some(missing)) => Ok(missing),
            (Self::Refused, Some(_)) => Err(WriteError::StagedOrder { table }),
            _ => Err(WriteError::StagedRowsMissing { table }),
        }
    }
}

impl<'a> Planner<'a> {
    /// Determines the row order. For a DELETE, also sorts `targets` so that child tables come first.
    pub(in crate::plan::dml) fn change_order(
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
        sort_children_first(targets);
        order.is_order_unknown = !is_known && targets.iter().any(|t| refers(t, t));
        let mut keys = targets.iter().flat_map(|t| &t.definition.foreign_keys);
        if keys.any(|k| k.on_delete == Action::Cascade) {
            let is_limited = self.clause("LIMIT").is_some() || self.has_word(b"ROWNUM");
            order.cascaded = if is_limited || self.has_word(b"RETURNING") || !is_known {
                CascadeHandling::Refused
            } else {
                CascadeHandling::NotCounted
            };
        }
        order
    }

    /// True for a DELETE.
    pub(in crate::plan::dml) fn deletes(self) -> bool {
        let verb = self.tokens.get(verb_at(self.text, self.tokens));
        verb.is_some_and(|t| is_word(self.text, *t, b"DELETE"))
    }

    /// A cursor positioned after the top-level keyword `word`. The parser does not accept every statement
    /// with RETURNING.
    fn clause(self, word: &str) -> Option<Cursor<'a>> {
        let mut c = Cursor::new(self.text, self.tokens, self.ctx.mode);
        let mut depth = 0;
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

/// The ORDER BY items, if all are columns.
fn sorted_by(mut cursor: Cursor<'_>, table: &Table) -> Option<Vec<(String, bool)>> {
    let mut columns = Vec::new();
    let mut has_more = cursor.eat("BY");
    while has_more {
        let mut name = cursor.name()?;
        while cursor.eat_op(Op::Dot) {
            name = cursor.name()?;
        }
        let column = table.definition.column(&name)?;
        columns.push((
            column.name.clone(),
            !cursor.eat("ASC") && cursor.eat("DESC"),
        ));
        has_more = cursor.eat_op(Op::Comma);
    }
    let ends = cursor.at_end()
        || cursor.is_op(Op::Semicolon)
        || cursor.is_word("LIMIT")
        || cursor.is_word("RETURNING");
    ends.then_some(columns)
}

pub(super) fn refers(from: &Table, to: &Table) -> bool {
    let mut keys = from.definition.foreign_keys.iter();
    keys.any(|k| k.table == to.name)
}

/// Sorts each table before the tables that it references, so that no foreign key blocks a delete.
fn sort_children_first(tables: &mut [Arc<Table>]) {
    for done in 0..tables.len() {
        let rest = &mut tables[done..];
        let is_free = |t: &Arc<Table>| !rest.iter().any(|o| o.id != t.id && refers(o, t));
        let next = rest.iter().position(is_free).unwrap_or(0);
        rest[..=next].rotate_right(1);
    }
}
