//! Encodes column values for transfer between servers. Strings travel as UTF-8 unless the conversion could
//! change them.

use catalog::{SameName, Table};
use sql::ident::quote_name;

/// The columns of a table that need a special encoding in transit, such as strings sent as raw bytes.
#[derive(Debug, Clone)]
pub struct TransferEncoding {
    strings: Vec<String>,
    /// TIMESTAMP columns that are read in a time zone other than UTC and transferred as UTC.
    timestamps: Vec<String>,
    /// MySQL JSON columns, which are transferred with the types of their values.
    documents: Vec<String>,
    /// The table is a view, so its columns may be arbitrary expressions.
    of_view: bool,
}

impl TransferEncoding {
    /// The encoding for a table. Sharding key columns are never sent as bytes: rows are routed by their
    /// characters.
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
        let strings = columns.map(|c| c.name.clone()).filter(|name| !is_key(name));
        let all = table.definition.columns.iter();
        let documents = all.filter(|c| c.base_type() == "json");
        Self {
            documents: documents.map(|c| c.name.clone()).collect(),
            of_view: table.is_view(),
            strings: strings.collect(),
            timestamps: Vec::new(),
        }
    }

    /// Like [`Self::of`], for a table that is read under the session's settings, including its time zone.
    pub(super) fn in_session_zone(table: &Table) -> Self {
        let columns = table.definition.columns.iter();
        let timestamps = columns.filter(|c| c.base_type() == "timestamp");
        Self {
            timestamps: timestamps.map(|c| c.name.clone()).collect(),
            ..Self::of(table)
        }
    }

    /// This encoding for a connection whose time zone is UTC.
    pub fn in_utc(&self) -> Self {
        Self {
            timestamps: Vec::new(),
            ..self.clone()
        }
    }

    /// True if `column` is read as a MySQL JSON document.
    pub fn is_document(&self, column: &str) -> bool {
        self.documents.iter().any(|c| c.is_name(column))
    }

    /// The select list that reads `columns` for transfer; `prefix` is an alias followed by a dot, or empty.
    pub fn select_list(&self, prefix: &str, columns: &[String]) -> String {
        let item = |column: &String| {
            let is_in = |list: &[String]| list.iter().any(|c| c.is_name(column));
            let c = format!("{prefix}{}", quote_name(column));
            if self.is_document(column) && self.of_view {
                sql::json_document::view_select_item(&c)
            } else if self.is_document(column) {
                sql::json_document::select_item(&c)
            } else if is_in(&self.strings) {
                format!("CONVERT({c} USING binary)")
            } else if is_in(&self.timestamps) {
                utc_text(&c)
            } else {
                c
            }
        };
        columns.iter().map(item).collect::<Vec<_>>().join(", ")
    }
}

/// An SQL expression for a quoted TIMESTAMP column as a string in UTC, whatever the session's time zone.
pub fn utc_text(column: &str) -> String {
    // Use epoch seconds: local time is ambiguous when DST ends. The zero value is unchanged.
    let utc = format!("TIMESTAMP '1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({column}) SECOND");
    format!("IF(UNIX_TIMESTAMP({column}) > 0, CONCAT({utc}), CONCAT({column}))")
}
