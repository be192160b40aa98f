//! Row fingerprints: SQL expressions that are equal for equal rows, and almost never for different ones.

use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;
use sql::json_document;

/// Returns the fingerprint of a row, for servers of one kind. It is an unsigned 64-bit number.
pub fn of_row(table: &TableDefinition) -> String {
    let of_column = |c: &Column| {
        if c.generated.is_some() && !is_stored_generated(c) {
            return None;
        }
        if c.base_type() != "json" {
            return Some(part(c));
        }
        // MySQL's JSON can hold dates, decimals and binary values, whose types the text form loses.
        let types = json_document::types_of(&quote_name(&c.name));
        Some(format!("{}, SHA2({types}, 256)", part(c)))
    };
    digest(table.columns.iter().filter_map(of_column))
}

/// Combines the [`part`]s of a row's columns.
pub fn digest(parts: impl Iterator<Item = String>) -> String {
    format!(
        "CAST(CONV(LEFT(SHA2(CONCAT_WS(',', {}), 256), 16), 16, 10) AS UNSIGNED)",
        Vec::from_iter(parts).join(", ")
    )
}

/// True for a stored generated column, which the server computes with the writing session's settings.
pub fn is_stored_generated(c: &Column) -> bool {
    c.generated.as_ref().is_some_and(|g| g.stored)
}

/// Returns an expression that represents a floating-point column exactly.
pub fn exact_float(name: &str) -> String {
    // The text form may lack digits: FLOAT and DOUBLE(M,D) show fewer, and MySQL truncates that of an
    // expression to 22 characters. Division by a power of two is exact and leaves a short number. The 0.3
    // keeps round numbers away from the boundary where two servers could round the logarithm differently.
    let number = format!("({name} + 0e0)");
    let power = format!("GREATEST(FLOOR(LOG2(ABS({number})) - 0.3), -1074)");
    let power = format!("CAST({power} AS SIGNED)");
    let exact = format!("CONCAT({power}, ':', {number} / POW(2, {power}))");
    format!("IF({number} = 0, '0', {exact})")
}

/// Returns the expressions that represent a column.
pub fn part(column: &Column) -> String {
    let name = quote_name(&column.name);
    let value = match column.base_type() {
        // The text form would lose digits.
        "float" => format!("{name} + 0e0"),
        "double" => exact_float(&name),
        // Two different values can have the same text.
        "enum" | "set" => format!("CAST({name} AS BINARY), CAST({name} AS UNSIGNED)"),
        // Concatenated, these could exceed max_allowed_packet, which makes the whole result NULL.
        long if ["text", "blob", "json"].iter().any(|t| long.ends_with(t)) => {
            format!("SHA2({name}, 256)")
        }
        _ => format!("CAST({name} AS BINARY)"),
    };
    // The length delimits the value, whatever it contains.
    format!("IFNULL(OCTET_LENGTH({name}), -1), {value}")
}
