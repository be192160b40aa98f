//! The statements that apply staged changes to the shards, in batches of rows.

use super::apply_order::ChangeOrder;
use super::staging_table::StagingTable;
use catalog::Table;
use sql::ident::{quote_name, quote_names};
use sql::insert::InsertVerb;

/// A statement template whose row values are bound as parameters.
#[derive(Debug, Clone)]
pub struct RowStatement {
    /// The text before the rows.
    pub head: Vec<u8>,
    /// The text after the rows.
    pub tail: Vec<u8>,
    /// The number of values per row.
    pub width: usize,
    /// The condition to repeat for each row, if the rows are not written as a value list.
    pub condition: Option<String>,
    /// The complete statement for a single row, if it has a different form.
    pub for_one_row: Option<String>,
    /// Only `for_one_row` is valid.
    pub is_row_by_row: bool,
}

impl RowStatement {
    /// Inserts complete rows; `tail` may be an ON DUPLICATE KEY UPDATE clause with a leading space.
    pub fn insert(staging: &StagingTable, verb: InsertVerb, tail: Vec<u8>) -> Self {
        let table = staging.table.name.quoted();
        let columns = &staging.target.columns;
        Self {
            head: verb
                .text(&table, &quote_names(columns), "VALUES ")
                .into_bytes(),
            tail,
            width: columns.len(),
            condition: None,
            for_one_row: None,
            is_row_by_row: false,
        }
    }

    /// Overwrites all values of existing rows whose keys are unchanged.
    pub fn rewrite(staging: &StagingTable) -> Self {
        let columns = staging.target.columns.iter().map(|c| quote_name(c));
        let sets = Vec::from_iter(columns.map(|c| format!("{c} = VALUES({c})")));
        let tail = format!(" ON DUPLICATE KEY UPDATE {}", sets.join(", "));
        Self::insert(staging, InsertVerb::Insert, tail.into_bytes())
    }

    /// Updates `columns` of one row, whose primary key follows their values.
    pub fn update(staging: &StagingTable, columns: &[String]) -> Self {
        let table = staging.table.name.quoted();
        let sets =
            Vec::from_iter(columns.iter().map(|c| format!("{} = ?", quote_name(c)))).join(", ");
        Self {
            head: Vec::new(),
            tail: Vec::new(),
            width: columns.len() + staging.target.primary.len(),
            condition: None,
            for_one_row: Some(format!(
                "UPDATE {table} SET {sets} WHERE {}",
                equals_key(staging)
            )),
            is_row_by_row: true,
        }
    }

    /// Deletes rows by primary key. A key list is unordered, so pass `order` if the order matters.
    pub fn delete(staging: &StagingTable, order: Option<&ChangeOrder>) -> Self {
        let table = &*staging.table;
        let primary = &staging.target.primary;
        let mut head = format!("DELETE FROM {} WHERE ", table.name.quoted());
        // For `(a, b) IN ((?, ?))` MariaDB scans and locks the whole table.
        let for_one_row = Some(format!("{head}{}", equals_key(staging)));
        let mut tail = String::new();
        let mut condition = None;
        if is_listed(table, primary) {
            head += &format!("({}) IN (", quote_names(primary));
            tail.push(')');
        } else {
            condition = Some(equals_key(staging));
        }
        let sorted = order.map_or_else(Vec::new, |order| staging.sorted_by(order, ""));
        if !sorted.is_empty() {
            tail += &format!(" ORDER BY {}", sorted.join(", "));
        }
        Self {
            head: head.into_bytes(),
            tail: tail.into_bytes(),
            width: primary.len(),
            condition,
            for_one_row,
            is_row_by_row: false,
        }
    }
}

/// The condition that matches a row's primary key against parameters.
fn equals_key(staging: &StagingTable) -> String {
    let equals = staging.target.primary.iter().map(|c| {
        let value = if is_bits(&staging.table, c) {
            // A BIT value is sent as bytes but compared as a number.
            "CAST(CONV(HEX(?), 16, 10) AS UNSIGNED)"
        } else {
            "?"
        };
        format!("{} = {value}", quote_name(c))
    });
    format!("({})", Vec::from_iter(equals).join(" AND "))
}

fn is_bits(table: &Table, column: &str) -> bool {
    let column = table.definition.column(column);
    column.is_some_and(|c| c.data_type.starts_with("bit"))
}

/// True if an IN list of these keys compares like column-by-column equality. Servers do not convert strings
/// in character sets other than UTF-8 there: `(a, b) IN ((?, ?), (?, ?))` matches the wrong rows, or none.
fn is_listed(table: &Table, primary: &[String]) -> bool {
    let is_plain = |name: &String| {
        let column = table.definition.column(name);
        let is_utf8 = column.is_some_and(|c| {
            let known = ["utf8mb", "utf8_"]
                .iter()
                .any(|u| c.collation.starts_with(u));
            c.collation.is_empty() || known
        });
        is_utf8 && !is_bits(table, name)
    };
    let is_one = primary.len() == 1 && !is_bits(table, &primary[0]);
    is_one || primary.iter().all(is_plain)
}
