//! Reads columns from information_schema into a form that is the same for MySQL and MariaDB.

use crate::read::Row;
use catalog::definition::{Column, Generated};
use shard::commands::ddl_validation::ShownColumn;
use sql::Flavor;
use sql::literal::quote_string;

/// How a server reports column defaults in information_schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefaultFormat {
    /// MariaDB: always an SQL expression, including NULL.
    Expressions,
    /// MySQL: the unquoted value, unless EXTRA marks it as an expression.
    Values,
}

/// The fields of information_schema.COLUMNS that [`from_row`] expects, in order.
pub(crate) const FIELDS: &str = "COLUMN_NAME, COLUMN_TYPE, COLLATION_NAME, IS_NULLABLE, COLUMN_DEFAULT, \
                                 EXTRA, GENERATION_EXPRESSION";

/// Builds a column from a row whose [`FIELDS`] start at index `at`.
pub(crate) fn from_row(row: &Row, at: usize, defaults: DefaultFormat) -> Column {
    let extra = Extra::of(&row.text(at + 5));
    let data_type = row.text(at + 1);
    let generated = extra.stored.map(|stored| Generated {
        expression: row.text(at + 6),
        stored,
    });
    let default = match generated {
        Some(_) => None,
        None => row
            .get(at + 4)
            .and_then(|d| defaults.expression(d, &data_type, extra.default_is_expression)),
    };
    Column {
        name: row.text(at),
        collation: row.text(at + 2),
        nullable: row.text(at + 3) == "YES",
        default,
        on_update: extra.on_update,
        generated,
        invisible: extra.invisible,
        auto_increment: extra.auto_increment,
        data_type,
    }
}

/// Builds a column from a row of SHOW FULL COLUMNS, without its default and generation expression.
pub(crate) fn from_shown(name: &str, shown: &ShownColumn) -> Column {
    let extra = Extra::of(&shown.extra);
    let expression = String::new();
    Column {
        name: name.to_string(),
        data_type: shown.data_type.clone(),
        collation: shown.collation.clone(),
        nullable: shown.nullable,
        default: None,
        on_update: extra.on_update,
        generated: extra.stored.map(|stored| Generated { expression, stored }),
        invisible: extra.invisible,
        auto_increment: extra.auto_increment,
    }
}

/// The parsed EXTRA field, in either the MariaDB or the MySQL spelling.
#[derive(Debug, Default, PartialEq, Eq)]
struct Extra {
    auto_increment: bool,
    invisible: bool,
    /// For a generated column, true if STORED and false if VIRTUAL.
    stored: Option<bool>,
    on_update: Option<String>,
    /// MySQL: the default is an expression rather than an unquoted value.
    default_is_expression: bool,
}

impl Extra {
    fn of(text: &str) -> Extra {
        let lower = text.to_ascii_lowercase();
        let has = |words: &str| lower.contains(words);
        let on_update = lower.find("on update ").map(|i| {
            let expression = &text[i + "on update ".len()..];
            expression.split_whitespace().next().unwrap_or_default()
        });
        Extra {
            auto_increment: has("auto_increment"),
            invisible: has("invisible"),
            stored: match () {
                // MariaDB before 10.2 reported PERSISTENT.
                () if has("stored generated") || has("persistent") => Some(true),
                () if has("virtual generated") || lower == "virtual" => Some(false),
                () => None,
            },
            on_update: on_update.map(str::to_string),
            default_is_expression: has("default_generated"),
        }
    }
}

/// Types whose literals are quoted.
const QUOTED_TYPES: [&str; 12] = [
    "char",
    "varchar",
    "tinytext",
    "text",
    "mediumtext",
    "longtext",
    "enum",
    "set",
    "date",
    "time",
    "datetime",
    "timestamp",
];

impl DefaultFormat {
    /// Returns the format that a server of this version uses.
    pub(crate) fn of_version(version: &str) -> DefaultFormat {
        let flavor = Flavor::from_version(version);
        if flavor.mariadb && flavor.version >= 100_207 {
            DefaultFormat::Expressions
        } else {
            DefaultFormat::Values
        }
    }

    fn expression(self, text: String, data_type: &str, is_expression: bool) -> Option<String> {
        let base = data_type.split(['(', ' ']).next().unwrap_or_default();
        match self {
            DefaultFormat::Expressions if text == "NULL" => None,
            DefaultFormat::Values if !is_expression && QUOTED_TYPES.contains(&base) => {
                Some(quote_string(&text))
            }
            _ => Some(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_extra_field() {
        let plain = Extra::default();
        assert_eq!(Extra::of(""), plain);
        assert!(Extra::of("auto_increment").auto_increment);
        assert!(Extra::of("INVISIBLE").invisible);
        assert_eq!(Extra::of("STORED GENERATED").stored, Some(true));
        assert_eq!(Extra::of("VIRTUAL GENERATED").stored, Some(false));
        let mysql = Extra::of("DEFAULT_GENERATED on update CURRENT_TIMESTAMP(3)");
        assert!(mysql.default_is_expression);
        assert_eq!(
            mysql.stored, None,
            "a default expression does not make a generated column"
        );
        assert_eq!(mysql.on_update.as_deref(), Some("CURRENT_TIMESTAMP(3)"));
    }

    #[test]
    fn defaults_are_normalized_to_expressions() {
        let of = |d: DefaultFormat, text: &str, data_type: &str, expression| {
            d.expression(text.to_string(), data_type, expression)
        };
        let maria = DefaultFormat::of_version("5.5.5-10.11.6-MariaDB");
        let mysql = DefaultFormat::of_version("8.0.36");
        for (maria_text, mysql_text, data_type, expression) in [
            ("'it''s'", "it's", "varchar(20)", false),
            ("'a,b'", "a,b", "set('a','b')", false),
            ("''", "", "varchar(5)", false),
            ("7", "7", "int(11)", false),
            ("b'101'", "b'101'", "bit(3)", false),
            ("uuid()", "uuid()", "varchar(36)", true),
            ("'2026-01-01'", "2026-01-01", "date", false),
        ] {
            let both = [
                of(maria, maria_text, data_type, false),
                of(mysql, mysql_text, data_type, expression),
            ];
            assert_eq!(
                both,
                [Some(maria_text.to_string()), Some(maria_text.to_string())]
            );
        }
        assert_eq!(of(maria, "NULL", "int(11)", false), None);
        assert_eq!(
            of(mysql, "NULL", "varchar(9)", false).as_deref(),
            Some("'NULL'")
        );
    }
}
