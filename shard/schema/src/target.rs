//! The definition of a temporary table that stands in for one that a statement changes: what a server checks
//! and computes when a row is stored, it checks and computes here.

use crate::shadow::Definition;
use router::plan::staged::{ROW, TURN, TargetShadow};
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};
use std::ops::Range;

/// What happens to the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetUse {
    /// Those that are there change or go: keys say which of them collide.
    Update,
    /// The same with a column in which each row gets its turn.
    UpdateInTurns,
    /// New ones come, and collide where they are going: no keys here. The AUTO_INCREMENT column may be NULL.
    Insert,
}

/// Makes one from what SHOW CREATE TABLE says. An error says what keeps the table from having one.
pub fn target(
    (create, flavor): (&str, Flavor),
    database: &str,
    table: &str,
    change: TargetUse,
) -> Result<TargetShadow, String> {
    let mode = LexMode::default();
    let lexed = Lexed::new(create.as_bytes(), mode, flavor);
    let lexed = lexed.map_err(|e| e.to_string())?;
    let tokens = &lexed.tokens[..];
    let d = Definition {
        text: create,
        tokens,
    };
    let (items, end) = d.items().ok_or("its definition could not be read")?;
    let mut out = TargetShadow {
        create: String::new(),
        columns: Vec::new(),
        primary: Vec::new(),
        unique: Vec::new(),
        auto_increment: None,
        is_transactional: (end..tokens.len()).any(|at| d.is_word(at, "INNODB")),
    };
    let (mut parts, mut names) = (Vec::new(), Vec::new());
    for item in items.iter().filter(|i| d.is_column(i)) {
        let name = d.name(item.start).ok_or("a column without a name")?;
        parts.push(column(&d, item, &name, change, &mut out)?);
        names.push(name);
    }
    for item in items.iter().filter(|i| !d.is_column(i)) {
        let is_primary = d.is_word(item.start, "PRIMARY");
        if d.is_word(item.start, "PERIOD") {
            return Err("it has a period".to_string());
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
        if is_check || d.is_plain_key(item) && change != TargetUse::Insert {
            parts.push(d.slice(item.clone()));
        }
    }
    if change == TargetUse::UpdateInTurns {
        parts.push(format!("{} BIGINT UNSIGNED INVISIBLE", quote_name(TURN)));
    }
    let (db, name, row) = (quote_name(database), quote_name(table), quote_name(ROW));
    out.create = format!(
        "CREATE TEMPORARY TABLE {db}.{name} ({}, {row} BIGINT UNSIGNED NOT NULL AUTO_INCREMENT INVISIBLE, \
         UNIQUE KEY {row} ({row})) ENGINE=InnoDB{}",
        parts.join(", "),
        d.options(end)?
    );
    Ok(out)
}

/// A column as it is, but for AUTO_INCREMENT; notes what it is.
fn column(
    d: &Definition<'_>,
    item: &Range<usize>,
    name: &str,
    change: TargetUse,
    out: &mut TargetShadow,
) -> Result<String, String> {
    let is = |at: usize, word| at < item.end && d.is_word(at, word);
    let mut text = String::new();
    let (mut from, mut is_computed) = (item.start, false);
    let auto = item.clone().any(|t| is(t, "AUTO_INCREMENT"));
    for at in item.clone() {
        if is(at, "GENERATED") && is(at + 3, "ROW") {
            return Err("it is system-versioned".to_string());
        }
        if (is(at, "SET") || is(at, "CHARSET")) && d.is_lossy(at + 1) {
            return Err("a column's character set does not always come back the same".to_string());
        }
        is_computed |= is(at, "GENERATED") && is(at + 1, "ALWAYS");
        let drops = is(at, "AUTO_INCREMENT")
            || auto && change == TargetUse::Insert && (is(at, "NOT") || is(at, "NULL"));
        if drops {
            text.push_str(&d.slice(from..at));
            // It is what DEFAULT gives such a column, and an invisible one must have some.
            text.push_str(if change == TargetUse::Insert {
                " "
            } else {
                " DEFAULT 0 "
            });
            from = at + 1;
        }
    }
    text.push_str(&d.slice(from..item.end));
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
    fn what_is_checked_when_a_row_is_stored_stays() {
        let t = target((CREATE, Flavor::default()), "d", "t", TargetUse::Update).unwrap();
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
    fn new_rows_collide_where_they_are_going() {
        let t = target((CREATE, Flavor::default()), "d", "t", TargetUse::Insert).unwrap();
        assert!(t.create.contains("(`id` bigint(20), `a`"), "{}", t.create);
        assert!(!t.create.contains("PRIMARY") && t.create.contains("CHECK"));
    }
}
