//! How a column of each type is kept and compared.

use catalog::definition::Column;
use sql::ident::quote_name;

/// Columns whose values are equal exactly if the server says so.
const COMPARED: [&str; 14] = [
    "tinyint",
    "smallint",
    "mediumint",
    "int",
    "bigint",
    "decimal",
    "year",
    "date",
    "time",
    "datetime",
    "timestamp",
    "uuid",
    "inet4",
    "inet6",
];

/// Whole numbers among them.
const WHOLE: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];

fn base(column: &Column) -> &str {
    column
        .data_type
        .split(['(', ' '])
        .next()
        .unwrap_or_default()
}

/// True for a list of values that a server may not have shown as it is: letters beyond utf8mb3 are a `?`.
/// Such a column is kept as its text.
fn is_kept_as_text(column: &Column) -> bool {
    column.data_type.contains('?')
}

/// The column in the undo table: the same type and character set, nothing computed.
pub(super) fn kept(column: &Column) -> String {
    let collation = match column.collation.is_empty() || base(column) == "json" {
        true => String::new(),
        false => format!(" COLLATE {}", column.collation),
    };
    // TIMESTAMP is NOT NULL unless it says otherwise.
    let name = quote_name(&column.name);
    let data_type = match is_kept_as_text(column) {
        true if collation.is_empty() => "mediumblob",
        true => "mediumtext",
        false => &column.data_type,
    };
    format!("{name} {data_type}{collation} NULL DEFAULT NULL")
}

/// A condition: the column has the same value, to the last bit, in two rows. Collations take 'a' for 'A',
/// and numbers -0 for 0.
pub(super) fn same(column: &Column, a: &str, b: &str) -> String {
    let name = quote_name(&column.name);
    let (a, b) = (format!("{a}.{name}"), format!("{b}.{name}"));
    let as_type = |t: &str| format!("CAST({a} AS {t}) <=> CAST({b} AS {t})");
    match base(column) {
        t if COMPARED.contains(&t) => format!("{a} <=> {b}"),
        "float" | "double" => format!("({a} <=> {b} AND {})", as_type("BINARY")),
        _ if is_kept_as_text(column) => as_type("BINARY"),
        // By number: a value that was none of the list has the text ''.
        "enum" | "set" | "bit" => as_type("UNSIGNED"),
        _ => as_type("BINARY"),
    }
}

/// The first `chars` characters of the column in a row, as bytes that are the same where a key takes two
/// values for the same, whatever the session's time zone is.
pub(super) fn in_key(column: &Column, row: &str, chars: u32) -> String {
    let value = format!("{row}.{}", quote_name(&column.name));
    match base(column) {
        // That of a zero date is NULL.
        "timestamp" => {
            format!(
                "CAST(IF({value} IS NULL, NULL, COALESCE(UNIX_TIMESTAMP({value}), 0)) AS BINARY)"
            )
        }
        // Its own text has six digits.
        "float" => format!("CAST(CAST({value} AS DOUBLE) AS BINARY)"),
        // The other end of a foreign key may have no zeros in front.
        _ if column.data_type.ends_with("zerofill") => format!("CAST({value} + 0 AS BINARY)"),
        _ if column.collation.is_empty() => format!("LEFT(CAST({value} AS BINARY), {chars})"),
        _ if column.collation.contains("nopad") => format!("WEIGHT_STRING(LEFT({value}, {chars}))"),
        // Other characters may weigh as much as a space.
        _ => format!(
            "TRIM(TRAILING WEIGHT_STRING(CONCAT(LEFT({value}, 0), ' ')) \
             FROM WEIGHT_STRING(RTRIM(LEFT({value}, {chars}))))"
        ),
    }
}

/// The column's value without what a transaction added: `now` - (`after` - `before`). `None` if the type does
/// not allow it exactly.
pub(super) fn without_change(column: &Column, rows: [&str; 3]) -> Option<String> {
    let name = quote_name(&column.name);
    let [now, before, after] = rows.map(|r| format!("{r}.{name}"));
    match base(column) {
        // Between whole numbers of 64 bits there is no room for the sum.
        t if WHOLE.contains(&t) => {
            let [now, before, after] =
                [now, before, after].map(|v| format!("CAST({v} AS DECIMAL(65,0))"));
            Some(format!("{now} + {before} - {after}"))
        }
        "decimal" => Some(format!("{now} + {before} - {after}")),
        _ => None,
    }
}
