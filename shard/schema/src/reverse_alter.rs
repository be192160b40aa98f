//! Derives the ALTER TABLE that reverts another, from the SHOW CREATE TABLE output before and after it.

use crate::temp_table::INTEGER_TYPES;
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem, TableItemKind};

/// Type families within which a conversion either preserves the value or is reported by the server.
const LOSSLESS_FAMILIES: [&[&str]; 2] = [INTEGER_TYPES, &["varchar"]];

/// Returns the attributes that must not change for a column's values to be preserved; `None` if any change
/// may alter them.
fn value_class(shown: &ShownTable<'_>, column: &TableItem) -> Option<String> {
    let has_type = |family: &&[&str]| shown.is_any_word(column.details.start, family);
    let family = LOSSLESS_FAMILIES.iter().position(has_type)?;
    let charset = shown
        .find_word(column, "CHARACTER")
        .map(|at| shown.slice(at..at + 3));
    let has_ids = shown.has_word(column, "AUTO_INCREMENT");
    (!shown.has_word(column, "GENERATED")).then(|| format!("{family} {charset:?} {has_ids}"))
}

/// Returns the clause that drops an item, if one is known.
fn drop_clause(item: &TableItem) -> Option<String> {
    let what = match item.kind {
        TableItemKind::PrimaryKey => return Some("DROP PRIMARY KEY".to_string()),
        TableItemKind::Column => "COLUMN",
        TableItemKind::UniqueKey | TableItemKind::Key | TableItemKind::SpecialKey => "KEY",
        TableItemKind::ForeignKey => "FOREIGN KEY",
        TableItemKind::Check => "CONSTRAINT",
        TableItemKind::Period => return None,
    };
    (!item.name.is_empty()).then(|| format!("DROP {what} {}", quote_name(&item.name)))
}

/// Returns the indexes and constraints of `shown` that `other` lacks.
fn extra_keys<'s>(shown: &'s ShownTable<'_>, other: &ShownTable<'_>) -> Vec<&'s TableItem> {
    let known = Vec::from_iter(other.items.iter().map(|item| text(other, item)));
    let keys = shown.items.iter().filter(|item| !item.is_column());
    keys.filter(|key| !known.contains(&text(shown, key)))
        .collect()
}

fn text(shown: &ShownTable<'_>, item: &TableItem) -> String {
    shown.slice(item.tokens.clone())
}

/// Returns the table options, without the AUTO_INCREMENT counter.
fn options(shown: &ShownTable<'_>) -> Vec<String> {
    let all = shown.options.iter();
    all.filter(|option| option.name != "AUTO_INCREMENT")
        .map(|option| shown.slice(option.tokens.clone()))
        .collect()
}

/// Returns the ALTER TABLE clauses that turn `after` back into `before`; empty if they are equal.
///
/// Returns `None` if data may have been lost (a column was dropped, or changed to a type that rounds) or no
/// clause is known. Columns with the same name in both definitions must be the same column.
pub fn reverse(before: &str, after: &str, flavor: Flavor) -> Option<String> {
    let before = ShownTable::parse(before, flavor)?;
    let after = ShownTable::parse(after, flavor)?;
    let mut clauses = Vec::new();
    for key in extra_keys(&after, &before) {
        clauses.push(drop_clause(key)?);
    }
    let mut old = before.columns().peekable();
    for new in after.columns() {
        match old.next_if(|old| old.name == new.name) {
            None => clauses.push(drop_clause(new)?),
            Some(old) if text(&before, old) == text(&after, new) => {}
            Some(old) if value_class(&before, old)? == value_class(&after, new)? => {
                clauses.push(format!("MODIFY {}", text(&before, old)))
            }
            Some(_) => return None,
        }
    }
    // A remaining column was dropped or reordered.
    if old.next().is_some() || options(&before) != options(&after) {
        return None;
    }
    for key in extra_keys(&before, &after) {
        clauses.push(format!("ADD {}", text(&before, key)));
    }
    let clauses = clauses.join(", ");
    let partitioning = |shown: &ShownTable<'_>| Some(shown.slice(shown.partitioning.clone()?));
    if partitioning(&before) == partitioning(&after) {
        return Some(clauses);
    }
    before
        .partitioning
        .is_none()
        .then(|| format!("{clauses} REMOVE PARTITIONING"))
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
