//! Parts of the text that SHOW CREATE TABLE gives, with names in backticks.

use crate::foreign_key::without;
use sql::ident::quote_name;

/// What stands in front of the next id of a table.
const NEXT_ID: &str = " AUTO_INCREMENT=";

/// False for a temporary table, a view and a sequence.
pub fn is_permanent_table(create: &str) -> bool {
    create.starts_with("CREATE TABLE ")
}

/// True for a table of one connection.
pub fn is_temporary_table(create: &str) -> bool {
    create.starts_with("CREATE TEMPORARY TABLE ")
}

/// Columns, keys and options.
pub fn behind_name(create: &str) -> &str {
    create.find('(').map_or("", |at| &create[at..])
}

/// What of them CREATE TABLE ... LIKE gives a new table; `None` if that is no permanent table of this name.
pub fn like(create: &str, table: &str, mariadb: bool) -> Option<String> {
    let head = format!("CREATE TABLE {} ", quote_name(table));
    let rest = without(create.strip_prefix(&head)?)?;
    Some(without_next_id(&match mariadb {
        true => rest,
        false => without_names_of_checks(&rest),
    }))
}

/// MySQL takes each name once in a database, and gives others at LIKE. Each check has a line of its own.
fn without_names_of_checks(create: &str) -> String {
    let of_line = |line: &str| {
        let named = line.strip_prefix("  CONSTRAINT `");
        match named.and_then(|rest| rest.split_once("` CHECK (")) {
            Some((_, check)) => format!("  CHECK ({check}"),
            None => line.to_string(),
        }
    };
    create.split_inclusive('\n').map(of_line).collect()
}

/// The next id changes with the rows. The options stand behind the parenthesis that begins a line.
pub fn without_next_id(create: &str) -> String {
    let options = create.rfind("\n)").unwrap_or(0);
    let Some(at) = create[options..].find(NEXT_ID).map(|at| at + options) else {
        return create.to_string();
    };
    let behind = create[at + NEXT_ID.len()..].trim_start_matches(|c: char| c.is_ascii_digit());
    format!("{}{behind}", &create[..at])
}

#[cfg(test)]
mod tests {
    use super::without_next_id;

    #[test]
    fn only_the_next_id_is_left_out() {
        let create = "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB AUTO_INCREMENT=12 DEFAULT \
             CHARSET=utf8mb4";
        let expected =
            "(\n  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";
        assert_eq!(without_next_id(create), expected);
        assert_eq!(without_next_id(expected), expected);
    }
}
