//! Inspects and edits SHOW CREATE TABLE output in which names are in backticks.

use crate::foreign_key::without_foreign_keys;
use sql::ident::quote_name;

/// The table option that precedes the AUTO_INCREMENT counter.
const COUNTER_OPTION: &str = " AUTO_INCREMENT=";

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
    create.find('(').map_or("", |at| &create[at..])
}

/// Returns the part of the table body that CREATE TABLE ... LIKE copies; `None` unless `create` defines a
/// permanent table named `table`.
pub fn like(create: &str, table: &str, mariadb: bool) -> Option<String> {
    let head = format!("CREATE TABLE {} ", quote_name(table));
    let rest = without_foreign_keys(create.strip_prefix(&head)?)?;
    Some(without_auto_increment_counter(&if mariadb {
        rest
    } else {
        without_check_names(&rest)
    }))
}

/// Removes the names of CHECK constraints, each of which is on its own line. MySQL requires them to be unique
/// in a database, and generates new ones for LIKE.
fn without_check_names(create: &str) -> String {
    let of_line = |line: &str| {
        let named = line.strip_prefix("  CONSTRAINT `");
        match named.and_then(|rest| rest.split_once("` CHECK (")) {
            Some((_, check)) => format!("  CHECK ({check}"),
            None => line.to_string(),
        }
    };
    create.split_inclusive('\n').map(of_line).collect()
}

/// Removes the AUTO_INCREMENT counter, which changes with the data. Table options follow the closing
/// parenthesis at the start of a line.
pub fn without_auto_increment_counter(create: &str) -> String {
    let options = create.rfind("\n)").unwrap_or(0);
    let Some(at) = create[options..]
        .find(COUNTER_OPTION)
        .map(|at| at + options)
    else {
        return create.to_string();
    };
    let rest = create[at + COUNTER_OPTION.len()..].trim_start_matches(|c: char| c.is_ascii_digit());
    format!("{}{rest}", &create[..at])
}

#[cfg(test)]
mod tests {
    use super::without_auto_increment_counter;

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
