//! Rows named by their values, for a second statement: the server that reads a row writes the literals, so
//! they mean to it what the row has.

use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;

/// Rows that one condition names: servers read the whole table for one with too many ranges.
pub const NAMED_ROWS_MAX: u64 = 1_000;

/// Columns of one table whose values can be written as literals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLiterals {
    /// With the name of their table, in quotes.
    columns: Vec<String>,
    /// An expression for the literals of a row, with commas between them.
    pub(super) expression: String,
}

impl KeyLiterals {
    /// `None` if one of the columns has no exact literals: a FLOAT, or a TIMESTAMP in the hour that repeats.
    pub(super) fn of(alias: &str, columns: &[&Column]) -> Option<Self> {
        let name = |c: &&Column| format!("{}.{}", quote_name(alias), quote_name(&c.name));
        let names: Vec<_> = columns.iter().map(name).collect();
        let literals = columns.iter().zip(&names).map(|(column, name)| {
            Some(match column.base_type() {
                "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => name.clone(),
                "date" | "datetime" | "uuid" => format!("CONCAT('''', {name}, '''')"),
                "char" | "varchar" | "binary" | "varbinary" => {
                    format!("CONCAT('_', CHARSET({name}), ' x''', HEX({name}), '''')")
                }
                _ => return None,
            })
        });
        let literals = literals.collect::<Option<Vec<_>>>()?.join(", ");
        // The statement that they stand in may have any character set.
        literals.is_ascii().then(|| Self {
            columns: names,
            // Bytes, whatever character_set_results is. The planner does not trust the word BINARY.
            expression: format!("UNHEX(HEX(CONCAT_WS(',', {literals})))"),
        })
    }

    /// Of the primary key.
    pub(super) fn of_primary_key(alias: &str, definition: &TableDefinition) -> Option<Self> {
        let mut keys = definition.unique_keys.iter();
        let primary = keys.find(|k| k.name == "PRIMARY" && k.partial.is_empty())?;
        let columns = primary.columns.iter().map(|c| definition.column(c));
        Self::of(alias, &columns.collect::<Option<Vec<_>>>()?)
    }

    /// What a server has written, if it can stand in a statement: no NULL, and no date with zeros, which
    /// sql_mode may forbid.
    pub fn checked(written: &[u8]) -> Option<String> {
        let text = std::str::from_utf8(written).ok()?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_ ',.:-".contains(c);
        let has_zeros = ["'0000-", "-00-", "-00'", "-00 "]
            .iter()
            .any(|z| text.contains(z));
        let is_null = text.is_empty() || text == "''";
        (text.chars().all(is_plain) && !has_zeros && !is_null).then(|| text.to_string())
    }

    /// The condition for these rows. MariaDB makes a join of a long IN, and may read other rows for it.
    pub(super) fn any_of(&self, rows: &[String]) -> String {
        let one = |row: &String| {
            let pairs = self.columns.iter().zip(row.split(','));
            Vec::from_iter(pairs.map(|(column, value)| format!("{column} = {value}"))).join(" AND ")
        };
        match rows {
            [] => "FALSE".to_string(),
            _ => Vec::from_iter(rows.iter().map(one)).join(" OR "),
        }
    }
}
