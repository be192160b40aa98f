//! Inspects and edits SHOW CREATE TABLE output in which names are in backticks.

use crate::foreign_key::without_foreign_keys;
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::ShownTable;
use sql::splice::Splices;

/// Returns false for a temporary table, a view or a sequence.
pub fn is_permanent_table(create: &str) -> bool {
    create.starts_with("CREATE TABLE ")
}

/// Returns true for a temporary table.
pub fn is_temporary_table(create: &str) -> bool {
    create.starts_with("CREATE TEMPORARY TABLE ")
}

/// Returns the part after the table name: columns, keys and options.
pub fn table_body(create: &str) -> &str {
    ShownTable::parse(create, Flavor::default()).map_or("", |shown| {
        &create[shown.bytes(shown.item_list.clone()).start..]
    })
}

/// Like [`table_body`]; `None` unless `create` defines a permanent table named `table`.
pub fn body_of<'a>(create: &'a str, table: &str) -> Option<&'a str> {
    create.strip_prefix(&format!("CREATE TABLE {} ", quote_name(table)))
}

/// Returns the part of the table body that CREATE TABLE ... LIKE copies; `None` unless `create` defines a
/// permanent table named `table`.
pub fn like(create: &str, table: &str, mariadb: bool) -> Option<String> {
    let body = without_auto_increment_counter(&without_foreign_keys(body_of(create, table)?)?);
    if mariadb {
        return Some(body);
    }
    // MySQL requires the names of CHECK constraints to be unique in a database, and generates new ones.
    let shown = ShownTable::parse(&body, Flavor::default())?;
    let mut splices = Splices::default();
    for check in shown.items.iter().filter(|item| item.is_named_check()) {
        splices.replace(
            shown.bytes(check.tokens.start..check.details.start),
            "CHECK",
        );
    }
    String::from_utf8(splices.apply(body.as_bytes())).ok()
}

/// Removes the AUTO_INCREMENT counter, which changes with the data.
pub fn without_auto_increment_counter(create: &str) -> String {
    ShownTable::parse(create, Flavor::default())
        .map_or_else(|| create.to_string(), |shown| shown.without_counter())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parenthesis_in_the_name_does_not_start_the_body() {
        assert_eq!(table_body("CREATE TABLE `t(1)` (`a` int)"), "(`a` int)");
    }

    #[test]
    fn only_the_auto_increment_counter_is_removed() {
        let create = "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB AUTO_INCREMENT=12 DEFAULT \
             CHARSET=utf8mb4";
        let expected =
            "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";
        assert_eq!(without_auto_increment_counter(create), expected);
        assert_eq!(without_auto_increment_counter(expected), expected);
    }
}
