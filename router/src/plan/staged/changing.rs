//! A table that a write on copies changes, and the statements that find out on its stand-in what became of
//! the rows.

use super::order::{Cascaded, ChangeOrder};
use crate::plan::gather::NO_LIMIT;
use crate::plan::gather::as_bytes::AsBytes;
use catalog::{Table, TableName};
use sql::ident::{quote_name, quote_names};
use std::sync::Arc;

/// The column that numbers the rows, in the order in which they came.
pub const ROW: &str = "__shardwright_row";

/// A stand-in for a table that is changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetShadow {
    /// CREATE TEMPORARY TABLE.
    pub create: String,
    /// Its columns that are stored, in order: those that no expression computes, and not [`ROW`].
    pub columns: Vec<String>,
    /// Columns of the primary key.
    pub primary: Vec<String>,
    /// Columns of all unique keys, the primary key among them.
    pub unique: Vec<String>,
    /// The AUTO_INCREMENT column.
    pub auto_increment: Option<String>,
    /// The table's engine is InnoDB, which takes back what a statement did before it failed.
    pub is_transactional: bool,
}

/// A table that changes, with its stand-in, which has its name.
#[derive(Debug)]
pub struct Changing {
    /// The table on the shards.
    pub table: Arc<Table>,
    /// Its stand-in.
    pub target: TargetShadow,
    /// Rows up to this number were copied; those behind it are new.
    pub copied: u64,
}

impl Changing {
    /// The temporary table that keeps the rows as they were.
    pub fn before(&self) -> TableName {
        // By its number: its name may leave no room for more.
        let table = format!("__shardwright_before_{}", self.table.id.0);
        TableName::new(&self.table.name.database, table)
    }

    /// What follows its name in CREATE TEMPORARY TABLE.
    pub fn definition_of_before(&self, order: &ChangeOrder) -> String {
        let mut columns = Vec::from_iter(&self.target.columns);
        // Those that a server computes may sort the rows too.
        for (column, _) in &order.columns {
            if !columns.contains(&column) {
                columns.push(column);
            }
        }
        let (table, columns, row) = (
            self.table.name.quoted(),
            quote_names(columns),
            quote_name(ROW),
        );
        format!("(PRIMARY KEY ({row})) ENGINE=InnoDB SELECT {columns}, {row} FROM {table}")
    }

    /// Reads the number of the last row, 0 without rows.
    pub fn last_row(&self) -> String {
        let (table, row) = (self.table.name.quoted(), quote_name(ROW));
        format!("SELECT COALESCE(MAX({row}), 0) FROM {table}")
    }

    /// Reads each row as it was, the number that it still has, and the row as it is.
    pub fn differences(&self, order: &ChangeOrder) -> String {
        let (row, as_bytes) = (quote_name(ROW), AsBytes::of(&self.table));
        let of = |alias: &str| as_bytes.select_list(alias, &self.target.columns);
        let mut sorted = self.sorted_by(order, "b.");
        sorted.push(format!("b.{row}"));
        format!(
            "SELECT {}, a.{row}, {} FROM {} b LEFT JOIN {} a ON a.{row} = b.{row} ORDER BY {} {NO_LIMIT}",
            of("b."),
            of("a."),
            self.before().quoted(),
            self.table.name.quoted(),
            sorted.join(", ")
        )
    }

    /// Items of an ORDER BY for the columns of `alias`; none if any order does.
    pub(super) fn sorted_by(&self, order: &ChangeOrder, alias: &str) -> Vec<String> {
        if order.columns.is_empty() && order.cascaded != Cascaded::Replaced {
            return Vec::new();
        }
        let given = order.columns.iter().map(|(c, down)| (c, *down));
        let all = given.chain(self.target.primary.iter().map(|c| (c, false)));
        let item = |(column, down): (&String, bool)| {
            let direction = if down { " DESC" } else { "" };
            format!("{alias}{}{direction}", quote_name(column))
        };
        all.map(item).collect()
    }

    /// One after the other, they leave those rows alone in the stand-in that went from it.
    pub fn keep_what_went(&self) -> [String; 3] {
        let (table, before) = (self.table.name.quoted(), self.before().quoted());
        let (columns, row) = (
            self.target.columns.iter().map(String::as_str),
            quote_name(ROW),
        );
        let columns = quote_names(columns.chain([ROW]));
        [
            format!("DELETE b FROM {before} b JOIN {table} a ON a.{row} = b.{row}"),
            format!("DELETE FROM {table}"),
            format!("INSERT INTO {table} ({columns}) SELECT {columns} FROM {before}"),
        ]
    }

    /// The new rows, as FROM and WHERE.
    fn new_ones(&self) -> String {
        let (table, row) = (self.table.name.quoted(), quote_name(ROW));
        format!("FROM {table} WHERE {row} > {}", self.copied)
    }

    /// Reads the new rows, in their order.
    pub fn new_rows(&self) -> String {
        let columns = AsBytes::of(&self.table).select_list("", &self.target.columns);
        format!(
            "SELECT {columns} {} ORDER BY {} {NO_LIMIT}",
            self.new_ones(),
            quote_name(ROW)
        )
    }

    /// Gives them to the client instead, by its own RETURNING clause.
    pub fn returning(&self, clause: &[u8]) -> Vec<u8> {
        let head = format!("DELETE {} ORDER BY {} ", self.new_ones(), quote_name(ROW));
        [head.as_bytes(), clause].concat()
    }

    /// Reads how many rows are new, how many of them have no value in the column `id`, and the largest value.
    pub fn count_ids(&self, id: &str, zero_is_value: bool) -> String {
        let (id, new) = (quote_name(id), self.new_ones());
        let missing = is_missing(&id, zero_is_value);
        format!("SELECT COUNT(*), COALESCE(SUM({missing}), 0), COALESCE(MAX({id}), 0) {new}")
    }

    /// Gives those without one the drawn ids, which are evenly spaced; `None` if none were drawn.
    pub fn put_ids(&self, drawn: &[u64], zero_is_value: bool) -> Option<String> {
        let (name, first) = (self.target.auto_increment.as_ref()?, drawn.first()?);
        let step = drawn.get(1).map_or(1, |second| second - first);
        let (table, id, row) = (self.table.name.quoted(), quote_name(name), quote_name(ROW));
        // ON UPDATE CURRENT_TIMESTAMP leaves alone what is assigned.
        let others = self.target.columns.iter().filter(|c| *c != name);
        let kept = String::from_iter(others.map(|c| format!(", t.{0} = t.{0}", quote_name(c))));
        let (new, missing) = (self.new_ones(), is_missing(&id, zero_is_value));
        Some(format!(
            "UPDATE {table} t JOIN (SELECT {row} AS r, ROW_NUMBER() OVER (ORDER BY {row}) - 1 AS n {new} \
             AND {missing}) d ON d.r = t.{row} SET t.{id} = {first} + d.n * {step}{kept}"
        ))
    }
}

/// The condition that a row has no id of its own.
fn is_missing(id: &str, zero_is_value: bool) -> String {
    match zero_is_value {
        true => format!("{id} IS NULL"),
        false => format!("({id} IS NULL OR {id} = 0)"),
    }
}
