//! Defines the temporary table that replaces a real table in a gather. It has the same name, columns, keys
//! and collations, so that a statement gives the same result and metadata on it.

mod view;

pub use view::{ViewColumns, temp_table_for_view};

use catalog::{SameName, TableName};
use sql::ident::{is_one_of, quote_name, quote_qualified};
use sql::shown_table::{ShownTable, TableItem};
use sql::{Flavor, Op, TokenKind};
use std::collections::BTreeSet;
use std::ops::Range;

/// Character sets that do not always round-trip through utf8mb4.
pub const LOSSY_CHARSETS: [&str; 9] = [
    "big5", "gbk", "gb2312", "gb18030", "sjis", "cp932", "ujis", "eucjpms", "euckr",
];

pub(crate) const INTEGER_TYPES: &[&str] = &["tinyint", "smallint", "mediumint", "int", "bigint"];

/// The definition of a temporary table for a gather.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TempTableDefinition {
    /// The CREATE TEMPORARY TABLE statement.
    pub create: String,
    /// Column names, in order.
    pub columns: Vec<String>,
    /// A variant without keys, if the only key is an integer primary key.
    pub keyless: Option<KeylessVariant>,
}

impl TempTableDefinition {
    /// Adds a DOUBLE column that is loaded last, and that `SELECT *` omits.
    pub fn add_invisible_double(&mut self, database: &str, table: &str, column: &str) {
        let head = format!("{} (", quote_qualified(database, table));
        let longer = format!("{head}{} DOUBLE INVISIBLE, ", quote_name(column));
        self.create = self.create.replacen(&head, &longer, 1);
        self.columns.push(column.to_string());
        self.keyless = None;
    }
}

/// A temporary table that stores rows in insertion order. It loads three times as fast, but can only be
/// scanned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeylessVariant {
    /// The CREATE TEMPORARY TABLE statement.
    pub create: String,
    /// Indexes of the primary key columns, by which the inserted rows must be sorted.
    pub order: Vec<usize>,
}

/// A validation message that says why no temporary table can be derived from a definition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnsupportedDefinition(String);

impl<S: Into<String>> From<S> for UnsupportedDefinition {
    fn from(why: S) -> Self {
        Self(why.into())
    }
}

/// Builds the temporary table definition from SHOW CREATE TABLE output.
///
/// `keeps` selects the columns that the statement may use, and `shows` those whose keys may matter. The
/// primary key is always retained. The error says why the table cannot be gathered.
pub fn temp_table_for_table(
    create: &str,
    flavor: Flavor,
    table: &TableName,
    keeps: impl Fn(&str) -> bool,
    shows: impl Fn(&str) -> bool,
) -> Result<TempTableDefinition, UnsupportedDefinition> {
    let shown = ShownTable::parse(create, flavor).ok_or("its definition could not be read")?;
    // Other kinds of keys find nothing that a table scan would not.
    let mut keys = Vec::from_iter(shown.plain_keys());
    keys.retain(|key| {
        key.is_primary_key()
            || shown
                .names(key.tokens.clone())
                .iter()
                .any(|name| shows(name))
    });
    let columns = retained_columns(&shown, &keys, keeps);
    for column in &columns {
        check_column(&shown, column)?;
    }
    let names = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
    let is_retained = |name: &String| names.contains(name);
    keys.retain(|key| {
        key.parts
            .iter()
            .all(|part| part.column.as_ref().is_some_and(is_retained))
    });
    let name = quote_qualified(&table.database, &table.table);
    let options = checked_options(&shown)?;
    let create = |keys: &[&TableItem], engine: &str| {
        let columns = columns
            .iter()
            .map(|column| column_text(&shown, column, keys));
        let keys = keys.iter().map(|key| shown.slice(key.tokens.clone()));
        let items = Vec::from_iter(columns.chain(keys)).join(", ");
        format!("CREATE TEMPORARY TABLE {name} ({items}) ENGINE={engine}{options}")
    };
    Ok(TempTableDefinition {
        create: create(&keys, "InnoDB"),
        columns: names,
        keyless: integer_key(&shown, &keys, &columns).map(|order| KeylessVariant {
            create: create(&[], "MyISAM"),
            order,
        }),
    })
}

/// Returns the indexes in `columns` of the key columns, if the only key is an ascending integer primary key.
fn integer_key(
    shown: &ShownTable<'_>,
    keys: &[&TableItem],
    columns: &[&TableItem],
) -> Option<Vec<usize>> {
    let [key] = keys else { return None };
    let has_options = shown.group_end(key.details.start) < key.details.end;
    if !key.is_primary_key() || has_options {
        return None;
    }
    let positions = key.parts.iter().map(|part| {
        let name = part.column.as_ref()?;
        let position = columns.iter().position(|column| column.name == *name)?;
        let is_integer = shown.is_any_word(columns[position].details.start, INTEGER_TYPES);
        (is_integer && !part.is_descending).then_some(position)
    });
    positions.collect()
}

/// Returns the columns to retain: the used ones, those that their defaults reference, and those that share a
/// key with them, so that column flags are unchanged. The primary key is always retained, so that rows have
/// their usual order.
fn retained_columns<'s>(
    shown: &'s ShownTable<'_>,
    keys: &[&TableItem],
    keeps: impl Fn(&str) -> bool,
) -> Vec<&'s TableItem> {
    let columns = Vec::from_iter(shown.columns().map(|column| column.name.clone()));
    let mut retained = BTreeSet::from_iter(columns.iter().filter(|name| keeps(name)).cloned());
    let mut key_columns = Vec::new();
    for key in keys {
        let mut names = shown.names(key.tokens.clone());
        names.retain(|name| columns.contains(name));
        if key.is_primary_key() {
            retained.extend(names);
        } else {
            key_columns.push(names);
        }
    }
    // A table needs a visible column, and the row count matters even if no column is used.
    let mut visible = Vec::from_iter(shown.columns());
    visible.retain(|column| !shown.has_word(column, "INVISIBLE"));
    if !visible.iter().any(|column| retained.contains(&column.name)) {
        retained.extend(visible.first().map(|column| column.name.clone()));
    }
    loop {
        let before = retained.len();
        for names in &key_columns {
            if names.iter().any(|name| retained.contains(name)) {
                retained.extend(names.iter().cloned());
            }
        }
        let mut found = Vec::from_iter(shown.columns());
        found.retain(|column| retained.contains(&column.name));
        for column in &found {
            retained.extend(referenced_by_default(shown, column, &columns));
        }
        if retained.len() == before {
            return found;
        }
    }
}

/// Returns those of `columns` that the default expression of `column` may reference.
fn referenced_by_default(
    shown: &ShownTable<'_>,
    column: &TableItem,
    columns: &[String],
) -> Vec<String> {
    let end = column.tokens.end;
    let default = shown.find_word(column, "DEFAULT").unwrap_or(end)..end;
    let names = shown.names(default.filter(|at| shown.tokens[*at].kind == TokenKind::QuotedName));
    let is_named = |other: &&String| names.iter().any(|name| name.is_name(other));
    columns.iter().filter(is_named).cloned().collect()
}

/// Returns a column's definition for a table with these keys.
fn column_text(shown: &ShownTable<'_>, column: &TableItem, keys: &[&TableItem]) -> String {
    // AUTO_INCREMENT is visible to clients, but is only allowed on the first column of a key.
    let starts_key = keys
        .iter()
        .any(|key| key.first_column() == Some(column.name.as_str()));
    match shown.find_word(column, "AUTO_INCREMENT") {
        // An invisible column needs a default instead.
        Some(at) if !starts_key => format!(
            "{} DEFAULT 0 {}",
            without_expressions(shown, column.tokens.start..at),
            without_expressions(shown, at + 1..column.tokens.end)
        ),
        _ => without_expressions(shown, column.tokens.clone()),
    }
}

/// Removes a column's generating expression and checks: generated columns are loaded like the others.
fn without_expressions(shown: &ShownTable<'_>, tokens: Range<usize>) -> String {
    let mut cuts = Vec::new();
    let mut at = tokens.start;
    while at < tokens.end {
        let start = at;
        if shown.is_word(at, "GENERATED") && shown.is_word(at + 1, "ALWAYS") {
            at += 2;
        }
        // This check is what tells clients that a string column is JSON.
        let is_check = shown.is_word(at, "CHECK") && !shown.is_word(at + 2, "json_valid");
        let is_removed = is_check || shown.is_word(at, "AS");
        at += 1;
        if is_removed && shown.is_op(at, Op::LParen) {
            at = shown.group_end(at);
            at += usize::from(shown.is_any_word(at, &["VIRTUAL", "STORED", "PERSISTENT"]));
            cuts.push((start..at, String::new()));
        }
    }
    shown.splice(tokens, &cuts)
}

/// Checks that a column's values can be copied to a temporary table.
pub(crate) fn check_column(
    shown: &ShownTable<'_>,
    column: &TableItem,
) -> Result<(), UnsupportedDefinition> {
    for at in column.details.clone() {
        if shown.is_word(at, "GENERATED") && shown.is_word(at + 3, "ROW") {
            return Err("it is system-versioned".into());
        }
        if shown.is_any_word(at, &["SET", "CHARSET"]) && shown.is_any_word(at + 1, &LOSSY_CHARSETS)
        {
            return Err(UnsupportedDefinition(format!(
                "a column has the character set {}, which does not always round-trip through utf8mb4",
                shown.slice(at + 1..at + 2)
            )));
        }
    }
    Ok(())
}

/// Checks that a temporary table can replace the table. Returns the options for its default character set and
/// collation, which apply to columns without their own.
pub(crate) fn checked_options(shown: &ShownTable<'_>) -> Result<String, UnsupportedDefinition> {
    if shown.has_period() {
        return Err("it has a period".into());
    }
    if is_one_of(shown.option("CHARSET").unwrap_or_default(), &LOSSY_CHARSETS) {
        return Err("its character set does not always round-trip through utf8mb4".into());
    }
    if shown.is_versioned() {
        return Err("it is system-versioned".into());
    }
    let option = |name: &str| Some(format!(" {name}={}", shown.option(name)?));
    Ok(["CHARSET", "COLLATE"]
        .into_iter()
        .filter_map(option)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATE: &str = "CREATE TABLE `t` (\n  `id` bigint(20) NOT NULL AUTO_INCREMENT,\n  \
        `a,b` varchar(20) CHARACTER SET latin1 DEFAULT 'x, GENERATED ALWAYS AS (1)',\n  \
        `g` int(11) GENERATED ALWAYS AS (`id` + (1)) VIRTUAL,\n  \
        `j` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin CHECK (json_valid(`j`)),\n  \
        PRIMARY KEY (`id`,`g`),\n  UNIQUE KEY `u` (`a,b`(10)),\n  FULLTEXT KEY `f` (`j`),\n  \
        CONSTRAINT `c` FOREIGN KEY (`g`) REFERENCES `o` (`x`)\n) ENGINE=InnoDB AUTO_INCREMENT=5 \
        DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci COMMENT='a COLLATE=b'\n PARTITION BY HASH (`id`)";

    #[test]
    fn keys_and_collations_are_retained() {
        let all = temp_table_for_table(
            CREATE,
            Flavor::default(),
            &TableName::new("d", "t"),
            |_| true,
            |_| true,
        )
        .unwrap();
        assert_eq!(all.columns, ["id", "a,b", "g", "j"]);
        assert_eq!(
            all.create,
            "CREATE TEMPORARY TABLE `d`.`t` (`id` bigint(20) NOT NULL AUTO_INCREMENT, `a,b` \
             varchar(20) CHARACTER SET \
             latin1 DEFAULT 'x, GENERATED ALWAYS AS (1)', `g` int(11), `j` longtext CHARACTER SET utf8mb4 \
             COLLATE utf8mb4_bin CHECK (json_valid(`j`)), PRIMARY KEY (`id`,`g`), \
             UNIQUE KEY `u` (`a,b`(10))) ENGINE=InnoDB \
             CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci"
        );
    }

    #[test]
    fn unused_columns_and_their_keys_are_omitted() {
        let some = temp_table_for_table(
            CREATE,
            Flavor::default(),
            &TableName::new("d", "t"),
            |c| c == "g",
            |_| true,
        )
        .unwrap();
        assert_eq!(some.columns, ["id", "g"]);
        assert!(some.create.contains("PRIMARY KEY") && !some.create.contains("UNIQUE"));
        let plain = CREATE.replace("PRIMARY KEY (`id`,`g`),", "");
        let none = temp_table_for_table(
            &plain,
            Flavor::default(),
            &TableName::new("d", "t"),
            |_| false,
            |_| true,
        )
        .unwrap();
        assert_eq!(none.columns, ["id"]);
        assert!(!none.create.contains("KEY"));
    }

    #[test]
    fn unsupported_tables_are_refused() {
        let lossy = "CREATE TABLE `t` (`a` varchar(3) CHARACTER SET sjis)";
        assert!(
            temp_table_for_table(
                lossy,
                Flavor::default(),
                &TableName::new("d", "t"),
                |_| true,
                |_| true
            )
            .is_err()
        );
        let versioned = "CREATE TABLE `t` (`a` int) ENGINE=InnoDB WITH SYSTEM VERSIONING";
        assert!(
            temp_table_for_table(
                versioned,
                Flavor::default(),
                &TableName::new("d", "t"),
                |_| true,
                |_| true
            )
            .is_err()
        );
        assert!(
            temp_table_for_table(
                "CREATE VIEW `v` AS select 1",
                Flavor::default(),
                &TableName::new("d", "v"),
                |_| true,
                |_| true
            )
            .is_err()
        );
    }
}
