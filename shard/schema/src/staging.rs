//! Defines the temporary table for the target of a staged write. It has the checks and computed values that
//! the server applies when it stores a row in the real table.

use crate::temp_table::{UnsupportedDefinition, check_column, checked_options};
use router::plan::dml::staged_write::MATCHED_COLUMN;
use router::plan::dml::staged_write::{ROW_COLUMN, StagingDefinition};
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem, TableItemKind};

/// The kind of write that is staged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StagingMode {
    /// Existing rows are updated or deleted. Keys are retained to detect duplicates.
    Update,
    /// Like [`Self::Update`], with a column in which the statement marks the rows that it matches.
    MarkedUpdate,
    /// New rows are inserted. Keys are omitted, because duplicates are detected on the destination shards.
    /// The AUTO_INCREMENT column is nullable.
    Insert,
}

/// Builds the staging table definition from SHOW CREATE TABLE output. The error says why the table cannot be
/// staged.
pub fn staging_table(
    create: &str,
    flavor: Flavor,
    database: &str,
    table: &str,
    change: StagingMode,
) -> Result<StagingDefinition, UnsupportedDefinition> {
    let shown = ShownTable::parse(create, flavor).ok_or("its definition could not be read")?;
    let engine = shown.option("ENGINE").unwrap_or_default();
    let mut out = StagingDefinition {
        create: String::new(),
        columns: Vec::new(),
        primary: Vec::new(),
        unique: Vec::new(),
        auto_increment: None,
        is_transactional: engine.eq_ignore_ascii_case("InnoDB"),
    };
    let mut parts = Vec::new();
    for column in shown.columns() {
        check_column(&shown, column)?;
        if shown.has_word(column, "AUTO_INCREMENT") {
            out.auto_increment = Some(column.name.clone());
            parts.push(without_auto_increment(&shown, column, change));
        } else {
            parts.push(shown.slice(column.tokens.clone()));
        }
        if !shown.has_word(column, "GENERATED") {
            out.columns.push(column.name.clone());
        }
    }
    for item in &shown.items {
        if item.is_unique_key() {
            // These include the columns in indexed expressions.
            let mut names = shown.names(item.details.clone());
            names.retain(|name| shown.columns().any(|column| column.name == *name));
            if item.is_primary_key() {
                out.primary = names.clone();
            }
            out.unique.extend(names);
        }
        if item.kind == TableItemKind::Check || item.is_plain_key() && change != StagingMode::Insert
        {
            parts.push(shown.slice(item.tokens.clone()));
        }
    }
    if change == StagingMode::MarkedUpdate {
        parts.push(format!("{MATCHED_COLUMN} BOOL NULL INVISIBLE"));
    }
    let row = quote_name(ROW_COLUMN);
    parts.push(format!(
        "{row} BIGINT UNSIGNED NOT NULL AUTO_INCREMENT INVISIBLE"
    ));
    parts.push(match change {
        // The server may require a primary key, and the table's own is omitted.
        StagingMode::Insert => format!("PRIMARY KEY ({row})"),
        StagingMode::Update | StagingMode::MarkedUpdate => format!("UNIQUE KEY {row} ({row})"),
    });
    out.create = format!(
        "CREATE TEMPORARY TABLE {}.{} ({}) ENGINE=InnoDB{}",
        quote_name(database),
        quote_name(table),
        parts.join(", "),
        checked_options(&shown)?
    );
    Ok(out)
}

/// Returns the definition of the AUTO_INCREMENT column as an ordinary column.
fn without_auto_increment(
    shown: &ShownTable<'_>,
    column: &TableItem,
    change: StagingMode,
) -> String {
    let mut text = String::new();
    let mut from = column.tokens.start;
    for at in column.details.clone() {
        let replacement = match change {
            StagingMode::Insert if shown.is_any_word(at, &["AUTO_INCREMENT", "NOT", "NULL"]) => " ",
            // DEFAULT yields 0 for an AUTO_INCREMENT column, and an invisible column needs a default.
            _ if shown.is_word(at, "AUTO_INCREMENT") => " DEFAULT 0 ",
            _ => continue,
        };
        text.push_str(&shown.slice(from..at));
        text.push_str(replacement);
        from = at + 1;
    }
    text.push_str(&shown.slice(from..column.tokens.end));
    text.trim_end().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATE: &str = "CREATE TABLE `t` (\n  `id` bigint(20) NOT NULL AUTO_INCREMENT,\n  \
        `a` varchar(20) DEFAULT 'AUTO_INCREMENT',\n  \
        `g` int(11) GENERATED ALWAYS AS (`id` + 1) VIRTUAL,\n  \
        `at` timestamp NOT NULL DEFAULT current_timestamp() ON UPDATE current_timestamp(),\n  \
        PRIMARY KEY (`id`),\n  UNIQUE KEY `id` (`a`),\n  KEY `k` (`at`),\n  \
        CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `o` (`x`),\n  CONSTRAINT `c` CHECK (`id` > 0)\n) \
        ENGINE=InnoDB AUTO_INCREMENT=5 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci";

    #[test]
    fn update_staging_retains_keys_and_checks() {
        let t = staging_table(CREATE, Flavor::default(), "d", "t", StagingMode::Update).unwrap();
        assert_eq!(t.columns, ["id", "a", "at"]);
        assert_eq!(
            (&t.primary[..], &t.unique[..]),
            (&["id".to_string()][..], &["id".into(), "a".into()][..])
        );
        assert_eq!(t.auto_increment.as_deref(), Some("id"));
        assert_eq!(
            t.create,
            "CREATE TEMPORARY TABLE `d`.`t` (`id` bigint(20) NOT NULL DEFAULT 0, `a` varchar(20) DEFAULT \
             'AUTO_INCREMENT', `g` int(11) GENERATED ALWAYS AS (`id` + 1) VIRTUAL, `at` timestamp NOT NULL \
             DEFAULT current_timestamp() ON UPDATE current_timestamp(), PRIMARY KEY (`id`), UNIQUE KEY `id` \
             (`a`), KEY `k` (`at`), CONSTRAINT `c` CHECK (`id` > 0), `__shardwright_row` BIGINT UNSIGNED NOT \
             NULL AUTO_INCREMENT INVISIBLE, UNIQUE KEY `__shardwright_row` (`__shardwright_row`)) \
             ENGINE=InnoDB CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci"
        );
    }

    #[test]
    fn insert_staging_omits_keys() {
        let t = staging_table(CREATE, Flavor::default(), "d", "t", StagingMode::Insert).unwrap();
        assert!(t.create.contains("(`id` bigint(20), `a`"), "{}", t.create);
        assert!(!t.create.contains("PRIMARY KEY (`id`)") && t.create.contains("CHECK"));
        assert!(t.create.contains("PRIMARY KEY (`__shardwright_row`)"));
    }
}
