//! The staging table of a write's target, and the statements that determine how its rows changed.

use super::apply_order::ChangeOrder;
use super::triggered_update::MATCHED_COLUMN;
use crate::plan::global_keys::GlobalKeys;
use crate::plan::select::gather::NO_LIMIT;
use crate::plan::select::gather::transfer_encoding::TransferEncoding;
use catalog::{Table, TableName};
use sql::ident::{quote_name, quote_names};
use std::sync::Arc;

/// The column that numbers the rows of a staging table in arrival order.
pub const ROW_COLUMN: &str = "__shardwright_row";

/// The definition of a staging table: the temporary table that replaces the target of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagingDefinition {
    /// The CREATE TEMPORARY TABLE statement.
    pub create: String,
    /// The stored columns, in order, excluding generated columns and [`ROW_COLUMN`].
    pub columns: Vec<String>,
    /// The primary key columns.
    pub primary: Vec<String>,
    /// The columns of all unique keys, including the primary key.
    pub unique: Vec<String>,
    /// The AUTO_INCREMENT column.
    pub auto_increment: Option<String>,
    /// The table uses InnoDB, which rolls back the changes of a failed statement.
    pub is_transactional: bool,
}

/// A target table and its staging table, which has the same name.
#[derive(Debug, Clone)]
pub struct StagingTable {
    /// The table on the shards.
    pub table: Arc<Table>,
    /// The staging table.
    pub target: StagingDefinition,
    /// Rows up to this number were fetched; later rows are new.
    pub copied: u64,
    /// Set if only the new rows up to this number are written now.
    pub last: Option<u64>,
    /// The name of the staging table, which differs from the table's only for a duplicate.
    pub name: TableName,
}

impl StagingTable {
    /// Describes the staging table of `table` before its rows are counted.
    pub fn new(table: Arc<Table>, target: StagingDefinition) -> Self {
        Self {
            name: table.name.clone(),
            table,
            target,
            copied: 0,
            last: None,
        }
    }

    /// A query for the number of the last of the next `rows` new rows.
    pub fn end_of_block(&self, rows: u64) -> String {
        let table = self.name.quoted();
        let row = quote_name(ROW_COLUMN);
        let skipped = rows.saturating_sub(1);
        format!(
            "SELECT {row} FROM {table} WHERE {row} > {} ORDER BY {row} LIMIT {skipped}, 1",
            self.copied
        )
    }

    /// A query for `columns` of the rows that a [`super::TriggeredUpdate`] has matched.
    pub fn matched_rows(&self, columns: &[String]) -> String {
        let columns = TransferEncoding::of(&self.table).select_list("", columns);
        let table = self.name.quoted();
        format!("SELECT {columns} FROM {table} WHERE {MATCHED_COLUMN} {NO_LIMIT}")
    }

    /// The temporary table that holds the before images.
    pub fn before(&self) -> TableName {
        // Use the table id: the table's name may leave no room for a prefix.
        let table = format!("__shardwright_before_{}", self.table.id.0);
        TableName::new(&self.table.name.database, table)
    }

    /// The CREATE TEMPORARY TABLE text for the before images, following the table name.
    pub fn definition_of_before(&self, order: &ChangeOrder) -> String {
        let mut columns = Vec::from_iter(&self.target.columns);
        // Generated columns may be sort keys, or in global keys.
        let indexed = Vec::from_iter(self.table.indexed_keys().flat_map(|key| key.part_names()));
        for column in order
            .columns
            .iter()
            .map(|(column, _)| column)
            .chain(&indexed)
        {
            if !columns.contains(&column) {
                columns.push(column);
            }
        }
        let table = self.name.quoted();
        let columns = quote_names(columns);
        let row = quote_name(ROW_COLUMN);
        format!("(PRIMARY KEY ({row})) ENGINE=InnoDB SELECT {columns}, {row} FROM {table}")
    }

    /// A query for the last row number; 0 if the table is empty.
    pub fn last_row(&self) -> String {
        let table = self.name.quoted();
        let row = quote_name(ROW_COLUMN);
        format!("SELECT COALESCE(MAX({row}), 0) FROM {table}")
    }

    /// A query for each row's before image, its row number (NULL if deleted) and its after image.
    pub fn differences(&self, order: &ChangeOrder) -> String {
        let row = quote_name(ROW_COLUMN);
        let encoding = TransferEncoding::of(&self.table);
        let of = |alias: &str| encoding.select_list(alias, &self.target.columns);
        let mut sorted = self.sorted_by(order, "b.");
        sorted.push(format!("b.{row}"));
        format!(
            "SELECT {}, a.{row}, {} FROM {} b LEFT JOIN {} a ON a.{row} = b.{row} ORDER BY {} {NO_LIMIT}",
            of("b."),
            of("a."),
            self.before().quoted(),
            self.name.quoted(),
            sorted.join(", ")
        )
    }

    /// The ORDER BY items on the columns of `alias`; empty if any order will do.
    pub(super) fn sorted_by(&self, order: &ChangeOrder, alias: &str) -> Vec<String> {
        if order.columns.is_empty() {
            return Vec::new();
        }
        let given = order
            .columns
            .iter()
            .map(|(c, is_descending)| (c, *is_descending));
        let all = given.chain(self.target.primary.iter().map(|c| (c, false)));
        let item = |(column, is_descending): (&String, bool)| {
            let direction = if is_descending { " DESC" } else { "" };
            format!("{alias}{}{direction}", quote_name(column))
        };
        all.map(item).collect()
    }

    /// Statements that, run in order, leave only the deleted rows in the staging table.
    pub fn retain_deleted_rows(&self) -> [String; 3] {
        let table = self.name.quoted();
        let before = self.before().quoted();
        let columns = self.target.columns.iter().map(String::as_str);
        let row = quote_name(ROW_COLUMN);
        let columns = quote_names(columns.chain([ROW_COLUMN]));
        [
            format!("DELETE b FROM {before} b JOIN {table} a ON a.{row} = b.{row}"),
            format!("DELETE FROM {table}"),
            format!("INSERT INTO {table} ({columns}) SELECT {columns} FROM {before}"),
        ]
    }

    /// The FROM and WHERE clauses that select the new rows.
    fn new_rows_source(&self) -> String {
        let table = self.name.quoted();
        let row = quote_name(ROW_COLUMN);
        let end = self.last.map(|last| format!(" AND {row} <= {last}"));
        format!(
            "FROM {table} WHERE {row} > {}{}",
            self.copied,
            end.unwrap_or_default()
        )
    }

    /// A statement that deletes the new rows.
    pub fn clear(&self) -> String {
        format!("DELETE {}", self.new_rows_source())
    }

    /// A query for the new rows, in insertion order.
    pub fn new_rows(&self) -> String {
        let columns = TransferEncoding::of(&self.table).select_list("", &self.target.columns);
        format!(
            "SELECT {columns} {} ORDER BY {} {NO_LIMIT}",
            self.new_rows_source(),
            quote_name(ROW_COLUMN)
        )
    }

    /// Like [`Self::new_rows`], for the rows with numbers from `first` to `last`.
    pub fn new_rows_between(&self, first: u64, last: u64) -> String {
        let columns = TransferEncoding::of(&self.table).select_list("", &self.target.columns);
        let new = self.new_rows_source();
        let row = quote_name(ROW_COLUMN);
        format!(
            "SELECT {columns} {new} AND {row} BETWEEN {first} AND {last} ORDER BY {row} {NO_LIMIT}"
        )
    }

    /// A query for the next `rows` new rows after row number `after`: the row number, then the tracked
    /// columns.
    pub fn new_keys(&self, keys: &GlobalKeys, after: u64, rows: usize) -> String {
        let new = self.new_rows_source();
        let row = quote_name(ROW_COLUMN);
        let list = keys.select_list("");
        format!(
            "SELECT CAST({row} AS BINARY), {list} {new} AND {row} > {after} ORDER BY {row} LIMIT {rows}"
        )
    }

    /// A query for the next `rows` rows after row number `after` whose tracked columns changed or, if they
    /// have index entries, that were deleted: the row number, the same again unless the row was deleted, the
    /// old values and the new ones.
    pub fn changed_keys(&self, keys: &GlobalKeys, after: u64, rows: usize) -> String {
        let row = quote_name(ROW_COLUMN);
        let old = keys.select_list("b.");
        let new = keys.select_list("a.");
        let join = if keys.has_indexed_key() {
            "LEFT JOIN"
        } else {
            "JOIN"
        };
        format!(
            "SELECT CAST(b.{row} AS BINARY), a.{row}, {old}, {new} FROM {} b {join} {} a \
             ON a.{row} = b.{row} WHERE b.{row} > {after} \
             AND (a.{row} IS NULL OR NOT (({old}) <=> ({new}))) ORDER BY b.{row} LIMIT {rows}",
            self.before().quoted(),
            self.name.quoted(),
        )
    }

    /// A statement that returns the new rows to the client through its RETURNING `clause`.
    pub fn returning(&self, clause: &[u8]) -> Vec<u8> {
        let head = format!(
            "DELETE {} ORDER BY {} ",
            self.new_rows_source(),
            quote_name(ROW_COLUMN)
        );
        [head.as_bytes(), clause].concat()
    }

    /// A query for the number of new rows, how many of them have no value in column `id`, and its maximum.
    pub fn count_ids(&self, id: &str, zero_is_value: bool) -> String {
        let id = quote_name(id);
        let new = self.new_rows_source();
        let missing = is_missing(&id, zero_is_value);
        format!("SELECT COUNT(*), COALESCE(SUM({missing}), 0), COALESCE(MAX({id}), 0) {new}")
    }

    /// An UPDATE that assigns the evenly spaced `generated` ids to the rows without one; `None` if there are
    /// no ids.
    pub fn assign_ids(
        &self,
        mut generated: impl Iterator<Item = u64>,
        zero_is_value: bool,
    ) -> Option<String> {
        let name = self.target.auto_increment.as_ref()?;
        let first = generated.next()?;
        let step = generated.next().map_or(1, |second| second - first);
        let table = self.name.quoted();
        let id = quote_name(name);
        let row = quote_name(ROW_COLUMN);
        // Self-assignment suppresses ON UPDATE CURRENT_TIMESTAMP.
        let others = self.target.columns.iter().filter(|c| *c != name);
        let unchanged =
            String::from_iter(others.map(|c| format!(", t.{0} = t.{0}", quote_name(c))));
        let new = self.new_rows_source();
        let missing = is_missing(&id, zero_is_value);
        Some(format!(
            "UPDATE {table} t JOIN (SELECT {row} AS r, ROW_NUMBER() OVER (ORDER BY {row}) - 1 AS n {new} \
             AND {missing}) d ON d.r = t.{row} SET t.{id} = {first} + d.n * {step}{unchanged}"
        ))
    }
}

/// The condition that a row has no explicit id.
fn is_missing(id: &str, zero_is_value: bool) -> String {
    if zero_is_value {
        format!("{id} IS NULL")
    } else {
        format!("({id} IS NULL OR {id} = 0)")
    }
}
