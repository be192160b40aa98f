//! Identifies rows by their key values for a follow-up statement. The server that reads a row also formats
//! the literals, so they compare equal to the stored values.

use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;

/// Maximum rows in one condition. With too many ranges, servers fall back to a full table scan.
pub const KEYS_PER_CONDITION_MAX: u64 = 1_000;

/// Columns of one table whose values can be written as exact literals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLiterals {
    /// The quoted column names, qualified by the table alias.
    columns: Vec<String>,
    /// An SQL expression that yields the comma-separated literals of a row.
    pub(crate) expression: String,
}

impl KeyLiterals {
    /// Returns `None` if a column has no exact literal form: a FLOAT, or a TIMESTAMP, which is ambiguous in
    /// the repeated daylight saving hour.
    pub(crate) fn of(alias: &str, columns: &[&Column]) -> Option<Self> {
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
        // The enclosing statement may be in any character set.
        literals.is_ascii().then(|| Self {
            columns: names,
            // Yields bytes regardless of character_set_results. The planner does not trust the keyword
            // BINARY.
            expression: format!("UNHEX(HEX(CONCAT_WS(',', {literals})))"),
        })
    }

    /// The literals of a table's primary key; `None` if it has no usable one.
    pub(crate) fn of_primary_key(alias: &str, definition: &TableDefinition) -> Option<Self> {
        let primary = definition.whole_primary_key()?;
        let columns = primary.columns.iter().map(|c| definition.column(c));
        Self::of(alias, &columns.collect::<Option<Vec<_>>>()?)
    }

    /// Validates literals returned by a server for use in a statement. Rejects NULL, and dates with zero
    /// parts, which sql_mode may forbid.
    pub fn checked(literals: &[u8]) -> Option<String> {
        let text = std::str::from_utf8(literals).ok()?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_ ',.:-".contains(c);
        let has_zeros = ["'0000-", "-00-", "-00'", "-00 "]
            .iter()
            .any(|zero_part| text.contains(zero_part));
        let is_null = text.is_empty() || text == "''";
        (text.chars().all(is_plain) && !has_zeros && !is_null).then(|| text.to_string())
    }

    /// The condition that matches `rows`. It uses OR because MariaDB converts a long IN list to a join, which
    /// may read other rows.
    pub(crate) fn any_of(&self, rows: &[String]) -> String {
        let row_condition = |row: &String| {
            let pairs = self.columns.iter().zip(row.split(','));
            Vec::from_iter(pairs.map(|(column, value)| format!("{column} = {value}"))).join(" AND ")
        };
        match rows {
            [] => "FALSE".to_string(),
            _ => Vec::from_iter(rows.iter().map(row_condition)).join(" OR "),
        }
    }
}
