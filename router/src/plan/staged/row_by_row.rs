//! An UPDATE on copies of a table that has triggers. The copies show which rows it takes, in which order, and
//! what it assigns. Each of them then gets an UPDATE of its own on its shard, where the triggers run: also
//! those that keep their values, as on one server.

use super::changing::{Changing, ROW};
use super::row_statement::{RowStatement, equals_key};
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::dml::{changed_columns, changed_instances};
use crate::plan::gather::NO_LIMIT;
use crate::plan::gather::as_bytes::AsBytes;
use crate::traits::is_word;
use catalog::SameName;
use sql::ident::quote_name;
use sql::{Op, Token, TokenKind};

/// The column of the stand-in in which each row that the statement takes gets a number; later ones a larger.
pub const TURN: &str = "__shardwright_turn";

/// What each row's own UPDATE assigns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowByRow {
    /// Columns, as their table names them.
    pub assigned: Vec<String>,
}

impl RowByRow {
    /// `None` unless it is an UPDATE of one table with triggers, whose rows stay on their shards.
    pub(super) fn of(a: &Analysis<'_>) -> Option<Self> {
        let block = a.blocks.first()?;
        let (BlockKind::Update(update), [changed]) = (block.kind, &changed_instances(a)?[..])
        else {
            return None;
        };
        let table = changed
            .table()
            .filter(|t| !t.definition.triggers.is_empty())?;
        let is_fixed = |column: &String| {
            table
                .sharding()
                .is_some_and(|s| s.key_index(column).is_some())
                || table.sequence_key().is_some_and(|id| id.is_name(column))
        };
        if changed_columns(update).iter().any(is_fixed) {
            return None;
        }
        let mut assigned = Vec::new();
        for assignment in &block.assignments {
            let column = table.definition.column(&assignment.column.last()?.value);
            let column = column.filter(|c| c.generated.is_none())?;
            if !assigned.contains(&column.name) {
                assigned.push(column.name.clone());
            }
        }
        Some(Self { assigned })
    }

    /// The client's statement, which also gives each row its turn; `None` if it has no SET.
    pub fn with_turns(text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        let is_dot = |at: usize| {
            tokens
                .get(at)
                .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot))
        };
        let is_set = |at: &usize| is_word(text, tokens[*at], b"SET") && !is_dot(at - 1);
        let set = sql::parse::top_level(tokens).skip(1).find(is_set)?;
        let end = tokens[set].range().end;
        let mut out = [text.get(..end)?, b" "].concat();
        // The table is named as in the first assignment.
        for at in (set + 1..).step_by(2).take_while(|at| is_dot(at + 1)) {
            out.extend([text.get(tokens[at].range())?, b"."].concat());
        }
        out.extend(format!("{} = UUID_SHORT(), ", quote_name(TURN)).bytes());
        out.extend(text.get(end..)?);
        Some(out)
    }

    /// The columns that say where a row is: its primary key, then its sharding key.
    pub fn locating(one: &Changing) -> Vec<String> {
        let key = one.table.sharding().into_iter().flat_map(|s| &s.key);
        let key = key.map(|k| k.name.clone());
        one.target.primary.iter().cloned().chain(key).collect()
    }

    /// Reads the rows in turn: what was assigned, then [`Self::locating`] as it was before.
    pub fn rows(&self, one: &Changing) -> String {
        let (row, turn, as_bytes) = (quote_name(ROW), quote_name(TURN), AsBytes::of(&one.table));
        format!(
            "SELECT {}, {} FROM {} a JOIN {} b ON b.{row} = a.{row} WHERE a.{turn} IS NOT NULL \
             ORDER BY a.{turn} {NO_LIMIT}",
            as_bytes.select_list("a.", &self.assigned),
            as_bytes.select_list("b.", &Self::locating(one)),
            one.table.name.quoted(),
            one.before().quoted(),
        )
    }

    /// Changes one row; it takes what was assigned, then the primary key.
    pub fn statement(&self, one: &Changing) -> RowStatement {
        RowStatement {
            head: format!("UPDATE {} SET ", one.table.name.quoted()).into_bytes(),
            tail: Vec::new(),
            width: self.assigned.len() + one.target.primary.len(),
            condition: Some(equals_key(one)),
            assigned: self.assigned.iter().map(|c| quote_name(c)).collect(),
            for_one_row: None,
        }
    }
}
