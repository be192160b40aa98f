//! Staged UPDATE of a table with triggers. The staging table shows which rows match, in what order, and the
//! assigned values. Each matched row then gets its own UPDATE on its shard, where the triggers fire, even if
//! its values do not change, as on a single server.

use super::row_statement::{RowStatement, equals_key};
use super::staging_table::{ROW_COLUMN, StagingTable};
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::dml::{changed_columns, changed_instances};
use crate::parse::tokens::is_word;
use crate::plan::select::gather::NO_LIMIT;
use crate::plan::select::gather::transfer_encoding::TransferEncoding;
use catalog::SameName;
use sql::ident::quote_name;
use sql::{Op, Token, TokenKind};

/// The staging table's column that gives each matched row an increasing sequence number.
pub const UPDATE_ORDER_COLUMN: &str = "__shardwright_turn";

/// The assignments of the per-row UPDATE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowByRow {
    /// The assigned columns, spelled as in the table definition.
    pub assigned: Vec<String>,
}

impl RowByRow {
    /// `None` unless the statement updates one table with triggers, and its rows stay on their shards.
    pub(super) fn of(a: &Analysis<'_>) -> Option<Self> {
        let block = a.blocks.first()?;
        let BlockKind::Update(update) = block.kind else {
            return None;
        };
        let [changed] = changed_instances(a)?[..] else {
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

    /// The client's statement, extended to assign each row its sequence number; `None` if it has no SET.
    pub fn with_update_order(text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        let is_dot = |at: usize| {
            tokens
                .get(at)
                .is_some_and(|t| t.kind == TokenKind::Op(Op::Dot))
        };
        let is_set = |at: &usize| is_word(text, tokens[*at], b"SET") && !is_dot(at - 1);
        let set = sql::parse::top_level(tokens).skip(1).find(is_set)?;
        let end = tokens[set].range().end;
        let mut out = [text.get(..end)?, b" "].concat();
        // Qualify the column as in the first assignment.
        for at in (set + 1..).step_by(2).take_while(|at| is_dot(at + 1)) {
            out.extend([text.get(tokens[at].range())?, b"."].concat());
        }
        out.extend(format!("{} = UUID_SHORT(), ", quote_name(UPDATE_ORDER_COLUMN)).bytes());
        out.extend(text.get(end..)?);
        Some(out)
    }

    /// The columns that locate a row: the primary key, then the sharding key.
    pub fn locator_columns(table: &StagingTable) -> Vec<String> {
        let key = table.table.sharding().into_iter().flat_map(|s| &s.key);
        let key = key.map(|k| k.name.clone());
        table.target.primary.iter().cloned().chain(key).collect()
    }

    /// A query for the matched rows in update order: the assigned values, then the old values of
    /// [`Self::locator_columns`].
    pub fn rows(&self, table: &StagingTable) -> String {
        let row = quote_name(ROW_COLUMN);
        let sequence = quote_name(UPDATE_ORDER_COLUMN);
        let encoding = TransferEncoding::of(&table.table);
        format!(
            "SELECT {}, {} FROM {} a JOIN {} b ON b.{row} = a.{row} WHERE a.{sequence} IS NOT NULL \
             ORDER BY a.{sequence} {NO_LIMIT}",
            encoding.select_list("a.", &self.assigned),
            encoding.select_list("b.", &Self::locator_columns(table)),
            table.table.name.quoted(),
            table.before().quoted(),
        )
    }

    /// The UPDATE for one row. Its parameters are the assigned values, then the primary key.
    pub fn statement(&self, table: &StagingTable) -> RowStatement {
        RowStatement {
            head: format!("UPDATE {} SET ", table.table.name.quoted()).into_bytes(),
            tail: Vec::new(),
            width: self.assigned.len() + table.target.primary.len(),
            condition: Some(equals_key(table)),
            assigned: self.assigned.iter().map(|c| quote_name(c)).collect(),
            for_one_row: None,
        }
    }
}
