//! The statements that bring what became of rows on the copies to their shards, many rows at a time.

use super::changing::Changing;
use super::order::ChangeOrder;
use catalog::Table;
use sql::ident::{quote_name, quote_names};
use sql::insert::InsertVerb;

/// A statement without its rows, whose values are parameters.
#[derive(Debug, Clone)]
pub struct RowStatement {
    /// What stands in front of the rows.
    pub head: Vec<u8>,
    /// What stands behind them.
    pub tail: Vec<u8>,
    /// Values of a row.
    pub width: usize,
    /// The condition that each row is, if they are no list of values.
    pub condition: Option<String>,
    /// Quoted columns that get the first values, between `head` and the WHERE of the condition. If there are
    /// any, each row has a statement of its own.
    pub assigned: Vec<String>,
    /// The whole statement for a single row, if that is another.
    pub for_one_row: Option<String>,
}

impl RowStatement {
    /// Adds whole rows; `tail` may be an ON DUPLICATE KEY UPDATE, with a blank in front.
    pub fn insert(one: &Changing, verb: InsertVerb, tail: Vec<u8>) -> Self {
        let (table, columns) = (one.table.name.quoted(), &one.target.columns);
        Self {
            head: verb
                .text(&table, &quote_names(columns), "VALUES ")
                .into_bytes(),
            tail,
            width: columns.len(),
            condition: None,
            assigned: Vec::new(),
            for_one_row: None,
        }
    }

    /// Gives rows that are there, and keep their keys, all their values anew.
    pub fn rewrite(one: &Changing) -> Self {
        let columns = one.target.columns.iter().map(|c| quote_name(c));
        let sets = Vec::from_iter(columns.map(|c| format!("{c} = VALUES({c})")));
        let tail = format!(" ON DUPLICATE KEY UPDATE {}", sets.join(", "));
        Self::insert(one, InsertVerb::Insert, tail.into_bytes())
    }

    /// Deletes rows by their primary keys. A list of keys has no order: `order` is given where that matters.
    pub fn delete(one: &Changing, order: Option<&ChangeOrder>) -> Self {
        let (table, primary) = (&*one.table, &one.target.primary);
        let mut head = format!("DELETE FROM {} WHERE ", table.name.quoted());
        // For `(a, b) IN ((?, ?))` MariaDB reads and locks the whole table.
        let for_one_row = Some(format!("{head}{}", equals_key(one)));
        let (mut tail, mut condition) = (String::new(), None);
        if is_listed(table, primary) {
            head += &format!("({}) IN (", quote_names(primary));
            tail.push(')');
        } else {
            condition = Some(equals_key(one));
        }
        let sorted = order.map_or_else(Vec::new, |order| one.sorted_by(order, ""));
        if !sorted.is_empty() {
            tail += &format!(" ORDER BY {}", sorted.join(", "));
        }
        Self {
            head: head.into_bytes(),
            tail: tail.into_bytes(),
            width: primary.len(),
            condition,
            assigned: Vec::new(),
            for_one_row,
        }
    }
}

/// The condition that a row has the primary key that parameters give.
pub(super) fn equals_key(one: &Changing) -> String {
    let equals = one.target.primary.iter().map(|c| {
        let value = match is_bits(&one.table, c) {
            // It comes as bytes, and is compared as a number.
            true => "CAST(CONV(HEX(?), 16, 10) AS UNSIGNED)",
            false => "?",
        };
        format!("{} = {value}", quote_name(c))
    });
    format!("({})", Vec::from_iter(equals).join(" AND "))
}

fn is_bits(table: &Table, column: &str) -> bool {
    let column = table.definition.column(column);
    column.is_some_and(|c| c.data_type.starts_with("bit"))
}

/// True if a server compares lists of several such keys with values as it compares each column by itself.
/// Texts of other character sets than UTF-8 are not converted there: `(a, b) IN ((?, ?), (?, ?))` finds
/// others, or none.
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
