//! How columns of each data type are stored in the undo log and compared.

use catalog::definition::Column;
use sql::ident::quote_name;

/// Types for which the server's equality comparison is exact.
const EXACT_TYPES: [&str; 14] = [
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

/// The integer types.
const INTEGER_TYPES: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];

/// Returns true for an ENUM or SET whose members the server may have shown inexactly: characters outside
/// utf8mb3 appear as `?`. Such a column is logged as a string.
fn is_logged_as_string(column: &Column) -> bool {
    column.data_type.contains('?')
}

/// The column's definition in the undo table: same type and character set, never generated.
pub(super) fn log_definition(column: &Column) -> String {
    let collation = if column.collation.is_empty() || column.base_type() == "json" {
        String::new()
    } else {
        format!(" COLLATE {}", column.collation)
    };
    // A TIMESTAMP is NOT NULL unless declared otherwise.
    let name = quote_name(&column.name);
    let data_type = if !is_logged_as_string(column) {
        &column.data_type
    } else if collation.is_empty() {
        "mediumblob"
    } else {
        "mediumtext"
    };
    format!("{name} {data_type}{collation} NULL DEFAULT NULL")
}

/// SQL condition: the column has bit-identical values in two rows. Plain equality treats 'a' as 'A',
/// and -0 as 0.
pub(super) fn same(column: &Column, left: &str, right: &str) -> String {
    let name = quote_name(&column.name);
    let left = format!("{left}.{name}");
    let right = format!("{right}.{name}");
    let as_type = |t: &str| format!("CAST({left} AS {t}) <=> CAST({right} AS {t})");
    match column.base_type() {
        t if EXACT_TYPES.contains(&t) => format!("{left} <=> {right}"),
        "float" | "double" => format!("({left} <=> {right} AND {})", as_type("BINARY")),
        _ if is_logged_as_string(column) => as_type("BINARY"),
        // Compare by number: an invalid ENUM value reads as the empty string. CAST would not do that for
        // a variable.
        "enum" | "set" | "bit" => format!("{left} | 0 <=> {right} | 0"),
        _ => as_type("BINARY"),
    }
}

/// Returns true for the usual types of indexed columns, whose identical values are also equal.
pub(super) fn can_look_up(column: &Column) -> bool {
    let name = column.base_type();
    EXACT_TYPES.contains(&name) || name.ends_with("char") || name.ends_with("binary")
}

/// SQL condition: all these columns are [`same`] in two rows.
pub(super) fn all_same<'c>(columns: impl Iterator<Item = &'c Column>, a: &str, b: &str) -> String {
    let all = columns.map(|column| same(column, a, b));
    all.reduce(|all, next| format!("{all} AND {next}"))
        .unwrap_or_else(|| "TRUE".into())
}

/// SQL condition: each of the columns of row `a` equals its counterpart in row `b`.
pub(super) fn pairs_equal(a: &str, of_a: &[String], b: &str, of_b: &[String]) -> String {
    let equal =
        |(x, y): (&String, &String)| format!("{a}.{} = {b}.{}", quote_name(x), quote_name(y));
    Vec::from_iter(of_a.iter().zip(of_b).map(equal)).join(" AND ")
}

/// SQL expression for a number that is equal for identical values, in any session time zone.
pub(super) fn checksum(column: &Column, row: &str) -> String {
    let value = format!("{row}.{}", quote_name(&column.name));
    match column.base_type() {
        "timestamp" => format!("UNIX_TIMESTAMP({value})"),
        _ => format!("CRC32(CAST({value} AS BINARY))"),
    }
}

/// SQL expression for the first `chars` characters of the column in `row`, whose HEX() is equal whenever
/// an index treats the values as equal, in any session time zone.
pub(super) fn in_key(column: &Column, row: &str, chars: u32) -> String {
    let value = format!("{row}.{}", quote_name(&column.name));
    match column.base_type() {
        t if INTEGER_TYPES.contains(&t) => value,
        // UNIX_TIMESTAMP of a zero date is NULL.
        "timestamp" => {
            format!(
                "CAST(IF({value} IS NULL, NULL, COALESCE(UNIX_TIMESTAMP({value}), 0)) AS BINARY)"
            )
        }
        // A FLOAT prints with only six digits.
        "float" => format!("CAST(CAST({value} AS DOUBLE) AS BINARY)"),
        // The other side of a foreign key may not be zero-filled.
        _ if column.data_type.ends_with("zerofill") => format!("CAST({value} + 0 AS BINARY)"),
        _ if column.collation.is_empty() => format!("LEFT(CAST({value} AS BINARY), {chars})"),
        _ if column.collation.contains("nopad") => format!("WEIGHT_STRING(LEFT({value}, {chars}))"),
        // Other characters may have the same weight as a space.
        _ => format!(
            "TRIM(TRAILING WEIGHT_STRING(CONCAT(LEFT({value}, 0), ' ')) \
             FROM WEIGHT_STRING(RTRIM(LEFT({value}, {chars}))))"
        ),
    }
}

/// SQL expression for the column's value minus a transaction's delta: `now` - (`after` - `before`). Returns
/// `None` if the type has no exact arithmetic.
pub(super) fn subtract_delta(column: &Column, rows: [&str; 3]) -> Option<String> {
    let name = quote_name(&column.name);
    let [now, before, after] = rows.map(|r| format!("{r}.{name}"));
    match column.base_type() {
        // The intermediate sum could overflow a 64-bit integer.
        t if INTEGER_TYPES.contains(&t) => {
            let [now, before, after] =
                [now, before, after].map(|v| format!("CAST({v} AS DECIMAL(65,0))"));
            Some(format!("{now} + {before} - {after}"))
        }
        "decimal" => Some(format!("{now} + {before} - {after}")),
        _ => None,
    }
}
