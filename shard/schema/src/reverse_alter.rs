//! Derives the ALTER TABLE that reverts another, from the SHOW CREATE TABLE output before and after it.

use crate::temp_table::Definition;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// Type families within which a conversion either preserves the value or is reported by the server.
const LOSSLESS_FAMILIES: [&[&str]; 2] = [
    &["tinyint", "smallint", "mediumint", "int", "bigint"],
    &["varchar"],
];

struct Column {
    name: String,
    text: String,
    /// The attributes that must not change for values to be preserved; `None` if any change may alter them.
    kind: Option<String>,
}

struct Key {
    text: String,
    /// The clause that drops the key, if known.
    drop: Option<String>,
}

struct Parts {
    columns: Vec<Column>,
    keys: Vec<Key>,
    /// Table options, without the AUTO_INCREMENT counter.
    options: String,
    partitions: Option<String>,
}

impl Parts {
    fn of(create: &str, flavor: Flavor) -> Option<Self> {
        let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
        let d = Definition {
            text: create,
            tokens: &lexed.tokens,
        };
        let (items, end) = d.items()?;
        let (columns, keys): (Vec<_>, Vec<_>) = items.into_iter().partition(|i| d.is_column(i));
        let last = lexed.tokens.len();
        let find = |word| (end..last).find(|at| d.is_word(*at, word));
        let partitions = find("PARTITION");
        let counter = find("AUTO_INCREMENT").map_or(0..0, |at| at..at + 3);
        let options = (end..partitions.unwrap_or(last)).filter(|at| !counter.contains(at));
        Some(Self {
            columns: columns
                .into_iter()
                .map(|i| column(&d, i))
                .collect::<Option<_>>()?,
            keys: keys.into_iter().map(|i| key(&d, i)).collect(),
            options: options.map(|at| d.slice(at..at + 1) + " ").collect(),
            partitions: partitions.map(|at| d.slice(at..last)),
        })
    }
}

fn column(definition: &Definition<'_>, item: Range<usize>) -> Option<Column> {
    let find = |word| item.clone().find(|at| definition.is_word(*at, word));
    let is = |family: &&[&str]| family.iter().any(|t| definition.is_word(item.start + 1, t));
    let family = LOSSLESS_FAMILIES
        .iter()
        .position(is)
        .filter(|_| find("GENERATED").is_none());
    let charset = find("CHARACTER").map(|at| definition.slice(at..at + 3));
    let has_ids = find("AUTO_INCREMENT").is_some();
    Some(Column {
        name: definition.name(item.start)?,
        kind: family.map(|family| format!("{family} {charset:?} {has_ids}")),
        text: definition.slice(item),
    })
}

fn key(definition: &Definition<'_>, item: Range<usize>) -> Key {
    let at = item.start;
    let named = |verb, at| Some(format!("DROP {verb} {}", quote_name(&definition.name(at)?)));
    let drop = match () {
        () if definition.is_word(at, "PRIMARY") => Some("DROP PRIMARY KEY".to_string()),
        () if definition.is_word(at, "KEY") => named("KEY", at + 1),
        () if definition.is_word(at + 1, "KEY") => named("KEY", at + 2),
        () if definition.is_word(at + 2, "FOREIGN") => named("FOREIGN KEY", at + 1),
        () if definition.is_word(at + 2, "CHECK") => named("CONSTRAINT", at + 1),
        () => None,
    };
    Key {
        text: definition.slice(item),
        drop,
    }
}

/// Returns the ALTER TABLE clauses that turn `after` back into `before`; empty if they are equal.
///
/// Returns `None` if data may have been lost (a column was dropped, or changed to a type that rounds) or no
/// clause is known. Columns with the same name in both definitions must be the same column.
pub fn reverse(before: &str, after: &str, flavor: Flavor) -> Option<String> {
    let before = Parts::of(before, flavor)?;
    let after = Parts::of(after, flavor)?;
    let lacks = |parts: &Parts, key: &Key| parts.keys.iter().all(|k| k.text != key.text);
    let mut clauses = Vec::new();
    for key in after.keys.iter().filter(|k| lacks(&before, k)) {
        clauses.push(key.drop.clone()?);
    }
    let mut old = before.columns.iter().peekable();
    for new in &after.columns {
        match old.next_if(|old| old.name == new.name) {
            None => clauses.push(format!("DROP COLUMN {}", quote_name(&new.name))),
            Some(old) if old.text == new.text => {}
            Some(old) if old.kind.is_some() && old.kind == new.kind => {
                clauses.push(format!("MODIFY {}", old.text))
            }
            Some(_) => return None,
        }
    }
    // A remaining column was dropped or reordered.
    if old.next().is_some() || before.options != after.options {
        return None;
    }
    let dropped = before.keys.iter().filter(|k| lacks(&after, k));
    clauses.extend(dropped.map(|key| format!("ADD {}", key.text)));
    let clauses = clauses.join(", ");
    if before.partitions == after.partitions {
        Some(clauses)
    } else {
        before
            .partitions
            .is_none()
            .then(|| format!("{clauses} REMOVE PARTITIONING"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str =
        "`id` int(11) NOT NULL, `a` int(11), `d` decimal(9,2), KEY `k` (`a`)) ENGINE=InnoDB";

    fn of(from: &str, to: &str) -> Option<String> {
        assert!(BEFORE.contains(from));
        let create = |rest: &str| format!("CREATE TABLE `t` ({rest}");
        reverse(
            &create(BEFORE),
            &create(&BEFORE.replace(from, to)),
            Flavor::default(),
        )
    }

    #[test]
    fn lossless_changes_are_reverted() {
        for (from, to, clauses) in [
            ("InnoDB", "InnoDB AUTO_INCREMENT=7", ""),
            (
                "`a` int(11)",
                "`b` text, `a` tinyint(4)",
                "DROP COLUMN `b`, MODIFY `a` int(11)",
            ),
            (
                "KEY `k`",
                "UNIQUE KEY `k`",
                "DROP KEY `k`, ADD KEY `k` (`a`)",
            ),
            (
                "KEY `k`",
                "CONSTRAINT `c` CHECK (`a`), KEY `k`",
                "DROP CONSTRAINT `c`",
            ),
            (
                "InnoDB",
                "InnoDB PARTITION BY HASH (`id`)",
                " REMOVE PARTITIONING",
            ),
        ] {
            assert_eq!(of(from, to).as_deref(), Some(clauses));
        }
    }

    #[test]
    fn lossy_changes_are_not_reverted() {
        for (from, to) in [
            ("`d` decimal(9,2), ", ""),
            ("`d`", "`e`"),
            ("(9,2)", "(9,1)"),
            ("`a` int(11)", "`a` float"),
            ("NOT NULL", "NOT NULL AUTO_INCREMENT"),
            (
                "`a` int(11), `d` decimal(9,2)",
                "`d` decimal(9,2), `a` int(11)",
            ),
            ("InnoDB", "MyISAM"),
        ] {
            assert_eq!(of(from, to), None, "{to}");
        }
    }
}
