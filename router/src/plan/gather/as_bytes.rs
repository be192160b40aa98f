//! Texts travel between servers as UTF-8, but for those that could change by it.

use catalog::{SameName, Table};
use sql::ident::quote_name;

/// The columns of a table that travel as the bytes that they are.
#[derive(Debug, Clone)]
pub struct AsBytes(Vec<String>);

impl AsBytes {
    /// Sharding keys are not among them: a row is placed by their letters.
    pub fn of(table: &Table) -> Self {
        let columns = table
            .definition
            .columns
            .iter()
            .filter(|c| c.may_change_in_utf8());
        let is_key = |name: &str| {
            table
                .sharding()
                .is_some_and(|s| s.key_index(name).is_some())
        };
        Self(
            columns
                .map(|c| c.name.clone())
                .filter(|name| !is_key(name))
                .collect(),
        )
    }

    /// The select list that reads columns to be copied; `prefix` is an alias with its dot, or empty.
    pub fn select_list(&self, prefix: &str, columns: &[String]) -> String {
        let item = |column: &String| match self.0.iter().any(|c| c.is_name(column)) {
            true => format!("CONVERT({prefix}{} USING binary)", quote_name(column)),
            false => format!("{prefix}{}", quote_name(column)),
        };
        columns.iter().map(item).collect::<Vec<_>>().join(", ")
    }
}
