//! Texts travel between servers as UTF-8, but for those that could change by it.

use catalog::{SameName, Table};
use sql::ident::quote_name;

/// The columns of a table that travel otherwise than a session sees them: texts as the bytes that they are.
#[derive(Debug, Clone)]
pub struct AsBytes {
    texts: Vec<String>,
    /// TIMESTAMP columns that are read in a time zone other than UTC, and travel as the time in UTC.
    moments: Vec<String>,
    /// MySQL's JSON columns, which travel with the types of their values.
    documents: Vec<String>,
    /// Its columns may be any expressions.
    of_view: bool,
}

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
        let texts = columns.map(|c| c.name.clone()).filter(|name| !is_key(name));
        let all = table.definition.columns.iter();
        let documents = all.filter(|c| c.base_type() == "json");
        Self {
            documents: documents.map(|c| c.name.clone()).collect(),
            of_view: table.is_view(),
            texts: texts.collect(),
            moments: Vec::new(),
        }
    }

    /// The same for a table that is read under the session's settings.
    pub(super) fn in_any_zone(table: &Table) -> Self {
        let columns = table.definition.columns.iter();
        let moments = columns.filter(|c| c.base_type() == "timestamp");
        Self {
            moments: moments.map(|c| c.name.clone()).collect(),
            ..Self::of(table)
        }
    }

    /// The same for a connection whose time zone is UTC.
    pub(super) fn in_utc(&self) -> Self {
        Self {
            moments: Vec::new(),
            ..self.clone()
        }
    }

    /// True if the column is read as a JSON document of MySQL.
    pub fn is_document(&self, column: &str) -> bool {
        self.documents.iter().any(|c| c.is_name(column))
    }

    /// The select list that reads columns to be copied; `prefix` is an alias with its dot, or empty.
    pub fn select_list(&self, prefix: &str, columns: &[String]) -> String {
        let item = |column: &String| {
            let is_in = |list: &[String]| list.iter().any(|c| c.is_name(column));
            let c = format!("{prefix}{}", quote_name(column));
            if self.is_document(column) && self.of_view {
                sql::json_document::selected_of_view(&c)
            } else if self.is_document(column) {
                sql::json_document::selected(&c)
            } else if is_in(&self.texts) {
                format!("CONVERT({c} USING binary)")
            } else if is_in(&self.moments) {
                // By seconds, since the hour is there twice when clocks are put back. Zero stays as it is.
                let utc = format!(
                    "TIMESTAMP '1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({c}) SECOND"
                );
                format!("IF(UNIX_TIMESTAMP({c}) > 0, CONCAT({utc}), CONCAT({c}))")
            } else {
                c
            }
        };
        columns.iter().map(item).collect::<Vec<_>>().join(", ")
    }
}
