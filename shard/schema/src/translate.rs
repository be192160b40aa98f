//! A table of MariaDB on MySQL, and the reverse: what is known to stand in the way, and whether what the
//! other server has made of it is the same. [`Draft`] is the text that it is given.

mod draft;

pub use draft::{Draft, DraftItem};

use crate::weights::charset_of;
use catalog::definition::{Column, TableDefinition};
use catalog::{SameName, TableName};
use std::collections::BTreeMap;

/// MySQL reads coordinates by their reference system, latitude first in many; MariaDB does not.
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
/// Types that MySQL lacks, and a type for their text.
const OF_MARIADB: [(&str, &str); 3] = [
    ("uuid", "CHAR(36)"),
    ("inet6", "VARCHAR(45)"),
    ("inet4", "VARCHAR(15)"),
];

/// Collations that a DBA has chosen instead of others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Collations(BTreeMap<String, String>);

impl Collations {
    /// Refuses pairs of two character sets: texts keep their bytes.
    pub fn new(pairs: &BTreeMap<String, String>) -> Result<Collations, String> {
        let mut out = Collations::default();
        for (from, to) in pairs {
            let (from, to) = (one_name(from), one_name(to));
            if charset_of(&from).is_none() || charset_of(&from) != charset_of(&to) {
                return Err(format!(
                    "{from} and {to} are no collations of one character set: texts keep their bytes"
                ));
            }
            out.insert(&from, &to);
        }
        Ok(out)
    }

    /// Chooses `to` instead of `from`.
    pub fn insert(&mut self, from: &str, to: &str) {
        self.0.insert(one_name(from), to.to_string());
    }

    /// True if one was chosen for it.
    pub fn has(&self, collation: &str) -> bool {
        self.0.contains_key(&one_name(collation))
    }

    /// The one that was chosen, or else itself.
    pub fn of<'a>(&'a self, collation: &'a str) -> &'a str {
        self.0.get(&one_name(collation)).map_or(collation, |to| to)
    }
}

/// Older servers say utf8 for utf8mb3.
fn one_name(collation: &str) -> String {
    collation
        .to_ascii_lowercase()
        .replacen("utf8_", "utf8mb3_", 1)
}

/// True if the texts of a column are not compared as they were.
pub fn has_other_collation(before: &Column, after: &Column) -> bool {
    !before.collation.is_empty() && one_name(&before.collation) != one_name(&after.collation)
}

/// What keeps a table from the other kind of server, whatever that says.
pub fn obstacles(name: &TableName, table: &TableDefinition, chosen: &Collations) -> Vec<String> {
    let mut out = Vec::new();
    for t in &table.triggers {
        out.push(format!(
            "{name} has the trigger {}, whose text may mean something else on the other kind of server: \
             drop it, and make it again afterwards",
            t.name
        ));
    }
    let primary = table.unique_keys.iter().find(|k| k.name == "PRIMARY");
    for c in &table.columns {
        let (column, kind) = (&c.name, c.base_type());
        if SPATIAL.contains(&kind) {
            out.push(format!(
                "{name}.{column} is of type {kind}, whose coordinates MySQL and MariaDB read differently: \
                 keep them as WKB in a BLOB for the move"
            ));
        }
        if let Some((_, text)) = OF_MARIADB.iter().find(|(own, _)| *own == kind) {
            out.push(format!(
                "{name}.{column} is of type {kind}, which MySQL lacks: ALTER TABLE {name} MODIFY {column} \
                 {text} first"
            ));
        }
        // Rows are found by these keys, in one order and with one equality on both sides.
        let mut foreign = table.foreign_keys.iter().flat_map(|k| &k.columns);
        let finds_rows =
            primary.is_some_and(|k| k.has(column)) || foreign.any(|f| f.is_name(column));
        let wanted = chosen.of(&c.collation);
        if finds_rows && kind != "enum" && one_name(wanted) != one_name(&c.collation) {
            let (data_type, null) = (&c.data_type, if c.nullable { "" } else { " NOT NULL" });
            out.push(format!(
                "{name}.{column} is in a primary or foreign key, and cannot get another collation on the \
                 way: give it one that both servers have first, as by ALTER TABLE {name} MODIFY {column} \
                 {data_type} COLLATE {wanted}{null}"
            ));
        }
    }
    out
}

/// A type without the width that changes nothing, which MySQL shows no more.
fn without_width(c: &Column) -> String {
    let (kind, whole) = (c.base_type(), &c.data_type);
    let has_width = kind.ends_with("int") && !whole.contains("zerofill") || whole == "year(4)";
    match whole.split_once(')').filter(|_| has_width) {
        Some((_, rest)) => format!("{kind}{rest}"),
        None => whole.clone(),
    }
}

/// A column in words that are the same on both kinds. Expressions are not among them: each server prints them
/// in its own way.
fn described(c: &Column, collation: &str) -> String {
    let mut words = match c.base_type() {
        // MariaDB keeps the text of a document.
        "json" => vec!["longtext".to_string(), "utf8mb4_bin".to_string()],
        _ => vec![without_width(c), one_name(collation)],
    };
    let stored = c.generated.as_ref().map(|g| g.stored);
    let traits = [
        (!c.nullable, "not null"),
        (c.default.is_some(), "with a default"),
        (c.on_update.is_some(), "set on update"),
        (stored == Some(true), "stored"),
        (stored == Some(false), "virtual"),
        (c.invisible, "invisible"),
        (c.auto_increment, "auto_increment"),
    ];
    words.extend(traits.iter().filter(|t| t.0).map(|t| t.1.to_string()));
    words.retain(|w| !w.is_empty());
    format!("{} {}", c.name, words.join(" "))
}

/// In what a table that the other server has made is not the one that it was to be.
pub fn unlike(
    before: &TableDefinition,
    after: &TableDefinition,
    chosen: &Collations,
) -> Vec<String> {
    let mut out = Vec::new();
    for (b, a) in before.columns.iter().zip(&after.columns) {
        let wanted = described(b, chosen.of(&b.collation));
        let made = described(a, &a.collation);
        if wanted != made {
            out.push(format!("the column {wanted} becomes {made}"));
        }
    }
    if before.columns.len() != after.columns.len() {
        out.push("it gets other columns".to_string());
    }
    if before.unique_keys != after.unique_keys {
        out.push("it gets other unique keys".to_string());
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
    fn other_words_for_a_column_are_no_difference() {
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
            let (b, a) = (table(before.0, before.1), table(after.0, after.1));
            let found = unlike(&b, &a, &Collations::default());
            assert_eq!(found.is_empty(), is_same, "{before:?} {found:?}");
        }
    }

    #[test]
    fn a_chosen_collation_is_of_the_same_character_set() {
        let of = |from: &str, to: &str| Collations::new(&[(from.into(), to.into())].into());
        assert!(of("utf8mb4_0900_ai_ci", "latin1_bin").is_err());
        assert!(of("utf8mb4_bin", "utf8mb4_bin, x").is_err());
        let chosen = of("UTF8_bin", "utf8mb3_general_ci").unwrap();
        assert_eq!(chosen.of("utf8mb3_bin"), "utf8mb3_general_ci");
    }
}
