//! Translates tables between MySQL and MariaDB: lists known incompatibilities, and verifies that the table
//! created on the destination matches the source. [`TranslatedTable`] is the DDL for the destination.

mod create_table;

pub use create_table::{TranslatedItem, TranslatedTable};

use crate::collation_weights::charset_of;
use catalog::definition::{Column, TableDefinition};
use catalog::{SameName, TableName};
use std::collections::BTreeMap;

/// Spatial types. MySQL orders coordinates by their reference system, often latitude first; MariaDB does not.
const SPATIAL: [&str; 9] = [
    "geometry",
    "point",
    "linestring",
    "polygon",
    "multipoint",
    "multilinestring",
    "multipolygon",
    "geometrycollection",
    "geomcollection",
];
/// MariaDB types that MySQL lacks, each with a string type that can hold their values.
const MARIADB_ONLY_TYPES: [(&str, &str); 3] = [
    ("uuid", "CHAR(36)"),
    ("inet6", "VARCHAR(45)"),
    ("inet4", "VARCHAR(15)"),
];

/// Collation replacements chosen by the DBA.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CollationMap(BTreeMap<String, String>);

/// A source and a target collation that do not share a character set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} and {1} must be collations of the same character set, because strings are not converted"
)]
pub struct CharsetMismatch(String, String);

impl CollationMap {
    /// Fails if a pair has different character sets, because strings are copied without conversion.
    pub fn new(pairs: &BTreeMap<String, String>) -> Result<CollationMap, CharsetMismatch> {
        let mut out = CollationMap::default();
        for (from, to) in pairs {
            let from = normalize_collation(from);
            let to = normalize_collation(to);
            if charset_of(&from).is_none() || charset_of(&from) != charset_of(&to) {
                return Err(CharsetMismatch(from, to));
            }
            out.insert(&from, &to);
        }
        Ok(out)
    }

    /// Replaces the collation `from` with `to`.
    pub fn insert(&mut self, from: &str, to: &str) {
        self.0.insert(normalize_collation(from), to.to_string());
    }

    /// Returns true if `collation` has a replacement.
    pub fn has(&self, collation: &str) -> bool {
        self.0.contains_key(&normalize_collation(collation))
    }

    /// Returns the replacement for `collation`, or `collation` itself.
    pub fn of<'a>(&'a self, collation: &'a str) -> &'a str {
        self.0
            .get(&normalize_collation(collation))
            .map_or(collation, |to| to)
    }
}

/// Normalizes a collation name: older servers call utf8mb3 utf8.
fn normalize_collation(collation: &str) -> String {
    collation
        .to_ascii_lowercase()
        .replacen("utf8_", "utf8mb3_", 1)
}

/// Returns true if a string column's collation has changed.
pub fn has_other_collation(before: &Column, after: &Column) -> bool {
    !before.collation.is_empty()
        && normalize_collation(&before.collation) != normalize_collation(&after.collation)
}

/// Lists the reasons, known from the definition alone, why a table cannot move between MySQL and MariaDB.
pub fn obstacles(name: &TableName, table: &TableDefinition, chosen: &CollationMap) -> Vec<String> {
    let mut out = Vec::new();
    let primary = table.unique_keys.iter().find(|k| k.name == "PRIMARY");
    for c in &table.columns {
        let column = &c.name;
        let kind = c.base_type();
        if SPATIAL.contains(&kind) {
            out.push(format!(
                "{name}.{column} is of type {kind}, whose coordinates MySQL and MariaDB interpret \
                 differently: store them as WKB in a BLOB for the move"
            ));
        }
        if let Some((_, text)) = MARIADB_ONLY_TYPES.iter().find(|(own, _)| *own == kind) {
            out.push(format!(
                "{name}.{column} is of type {kind}, which MySQL lacks: ALTER TABLE {name} MODIFY {column} \
                 {text} first"
            ));
        }
        // These keys locate rows, so both sides must sort and compare them identically.
        let mut foreign = table.foreign_keys.iter().flat_map(|k| &k.columns);
        let finds_rows =
            primary.is_some_and(|k| k.has(column)) || foreign.any(|f| f.is_name(column));
        let wanted = chosen.of(&c.collation);
        if finds_rows
            && kind != "enum"
            && normalize_collation(wanted) != normalize_collation(&c.collation)
        {
            let data_type = &c.data_type;
            let null = if c.nullable { "" } else { " NOT NULL" };
            out.push(format!(
                "{name}.{column} is in a primary or foreign key, so its collation cannot change during the \
                 move: first give it one that both servers have, e.g. ALTER TABLE {name} MODIFY {column} \
                 {data_type} COLLATE {wanted}{null}"
            ));
        }
    }
    out
}

/// Returns the column type without a display width that has no effect, which MySQL no longer shows.
fn without_width(column: &Column) -> String {
    let kind = column.base_type();
    let whole = &column.data_type;
    let has_width = kind.ends_with("int") && !whole.contains("zerofill") || whole == "year(4)";
    match whole.split_once(')').filter(|_| has_width) {
        Some((_, rest)) => format!("{kind}{rest}"),
        None => whole.clone(),
    }
}

/// Describes a column in the same way for MySQL and MariaDB. Expressions are left out, because each server
/// formats them differently.
fn describe_column(column: &Column, collation: &str) -> String {
    let mut words = match column.base_type() {
        // MariaDB stores JSON as a string.
        "json" => vec!["longtext".to_string(), "utf8mb4_bin".to_string()],
        _ => vec![without_width(column), normalize_collation(collation)],
    };
    let stored = column.generated.as_ref().map(|g| g.stored);
    let flags = [
        (!column.nullable, "not null"),
        (column.default.is_some(), "with a default"),
        (column.on_update.is_some(), "set on update"),
        (stored == Some(true), "stored"),
        (stored == Some(false), "virtual"),
        (column.invisible, "invisible"),
        (column.auto_increment, "auto_increment"),
    ];
    words.extend(flags.iter().filter(|t| t.0).map(|t| t.1.to_string()));
    words.retain(|w| !w.is_empty());
    format!("{} {}", column.name, words.join(" "))
}

/// Lists the differences between the source table and the table that the destination server created.
pub fn mismatches(
    before: &TableDefinition,
    after: &TableDefinition,
    chosen: &CollationMap,
) -> Vec<String> {
    let mut out = Vec::new();
    for (b, a) in before.columns.iter().zip(&after.columns) {
        let wanted = describe_column(b, chosen.of(&b.collation));
        let actual = describe_column(a, &a.collation);
        if wanted != actual {
            out.push(format!("the column {wanted} becomes {actual}"));
        }
    }
    if before.columns.len() != after.columns.len() {
        out.push("the number of columns changes".to_string());
    }
    if before.unique_keys != after.unique_keys {
        out.push("the unique keys change".to_string());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(data_type: &str, collation: &str) -> TableDefinition {
        let mut table = TableDefinition::of_names(["c"]);
        table.columns[0].data_type = data_type.to_string();
        table.columns[0].collation = collation.to_string();
        table
    }

    #[test]
    fn equivalent_type_spellings_match() {
        for (before, after, is_same) in [
            (("int(11) unsigned", ""), ("int unsigned", ""), true),
            (("int(11) unsigned", ""), ("int", ""), false),
            (("int(5) zerofill", ""), ("int(10) zerofill", ""), false),
            (("year", ""), ("year(4)", ""), true),
            (("year(2)", ""), ("year", ""), false),
            (("json", ""), ("longtext", "utf8mb4_bin"), true),
            (("char(2)", "utf8_bin"), ("char(2)", "utf8mb3_bin"), true),
            (("char(2)", "utf8_bin"), ("char(2)", "utf8mb4_bin"), false),
        ] {
            let b = table(before.0, before.1);
            let a = table(after.0, after.1);
            let found = mismatches(&b, &a, &CollationMap::default());
            assert_eq!(found.is_empty(), is_same, "{before:?} {found:?}");
        }
    }

    #[test]
    fn replacement_collation_must_have_the_same_character_set() {
        let of = |from: &str, to: &str| CollationMap::new(&[(from.into(), to.into())].into());
        assert!(of("utf8mb4_0900_ai_ci", "latin1_bin").is_err());
        assert!(of("utf8mb4_bin", "utf8mb4_bin, x").is_err());
        let chosen = of("UTF8_bin", "utf8mb3_general_ci").unwrap();
        assert_eq!(chosen.of("utf8mb3_bin"), "utf8mb3_general_ci");
    }
}
