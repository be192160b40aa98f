//! Defines the temporary table for the target of a staged write. It has the checks and computed values that
//! the server applies when it stores a row in the real table.

use crate::temp_table::Definition;
use crate::temp_table::UnsupportedDefinition;
use router::plan::dml::staged_write::{ROW_COLUMN, StagingDefinition};
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// The kind of write that is staged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StagingMode {
    /// Existing rows are updated or deleted. Keys are retained to detect duplicates.
    Update,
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
    let mode = LexMode::default();
    let lexed = Lexed::new(create.as_bytes(), mode, flavor);
    let lexed = lexed.map_err(|e| e.to_string())?;
    let tokens = &lexed.tokens[..];
    let d = Definition {
        text: create,
        tokens,
    };
    let (items, end) = d.items().ok_or("its definition could not be read")?;
    let mut out = StagingDefinition {
        create: String::new(),
        columns: Vec::new(),
        primary: Vec::new(),
        unique: Vec::new(),
        auto_increment: None,
        is_transactional: (end..tokens.len()).any(|at| d.is_word(at, "INNODB")),
    };
    let mut parts = Vec::new();
    let mut names = Vec::new();
    for item in items.iter().filter(|i| d.is_column(i)) {
        let name = d.name(item.start).ok_or("a column has no name")?;
        parts.push(column(&d, item, &name, change, &mut out)?);
        names.push(name);
    }
    for item in items.iter().filter(|i| !d.is_column(i)) {
        let is_primary = d.is_word(item.start, "PRIMARY");
        if d.is_word(item.start, "PERIOD") {
            return Err("it has a period".into());
        }
        if is_primary || d.is_word(item.start, "UNIQUE") {
            let words = item.clone().skip(if is_primary { 2 } else { 3 });
            let of_key = words
                .filter_map(|t| d.name(t))
                .filter(|n| names.contains(n));
            let of_key: Vec<String> = of_key.collect();
            if is_primary {
                out.primary = of_key.clone();
            }
            out.unique.extend(of_key);
        }
        let is_check = item.clone().any(|t| d.is_word(t, "CHECK"));
        if is_check || d.is_plain_key(item) && change != StagingMode::Insert {
            parts.push(d.slice(item.clone()));
        }
    }
    let row = quote_name(ROW_COLUMN);
    parts.push(format!(
        "{row} BIGINT UNSIGNED NOT NULL AUTO_INCREMENT INVISIBLE"
    ));
    parts.push(match change {
        // The server may require a primary key, and the table's own is omitted.
        StagingMode::Insert => format!("PRIMARY KEY ({row})"),
        StagingMode::Update => format!("UNIQUE KEY {row} ({row})"),
    });
    out.create = format!(
        "CREATE TEMPORARY TABLE {}.{} ({}) ENGINE=InnoDB{}",
        quote_name(database),
        quote_name(table),
        parts.join(", "),
        d.options(end)?
    );
    Ok(out)
}

/// Returns a column definition without AUTO_INCREMENT, and records the column in `out`.
fn column(
    definition: &Definition<'_>,
    item: &Range<usize>,
    name: &str,
    change: StagingMode,
    out: &mut StagingDefinition,
) -> Result<String, String> {
    let is = |at: usize, word| at < item.end && definition.is_word(at, word);
    let mut text = String::new();
    let mut from = item.start;
    let mut is_computed = false;
    let auto = item.clone().any(|t| is(t, "AUTO_INCREMENT"));
    for at in item.clone() {
        if is(at, "GENERATED") && is(at + 3, "ROW") {
            return Err("it is system-versioned".to_string());
        }
        if (is(at, "SET") || is(at, "CHARSET")) && definition.is_lossy(at + 1) {
            return Err(
                "a column's character set does not always round-trip through utf8mb4".to_string(),
            );
        }
        is_computed |= is(at, "GENERATED") && is(at + 1, "ALWAYS");
        let drops = is(at, "AUTO_INCREMENT")
            || auto && change == StagingMode::Insert && (is(at, "NOT") || is(at, "NULL"));
        if drops {
            text.push_str(&definition.slice(from..at));
            // DEFAULT yields 0 for an AUTO_INCREMENT column, and an invisible column needs a default.
            text.push_str(if change == StagingMode::Insert {
                " "
            } else {
                " DEFAULT 0 "
            });
            from = at + 1;
        }
    }
    text.push_str(&definition.slice(from..item.end));
    if auto {
        out.auto_increment = Some(name.to_string());
    }
    if !is_computed {
        out.columns.push(name.to_string());
    }
    Ok(text.trim_end().to_string())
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
