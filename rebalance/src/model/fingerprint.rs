//! Row fingerprints: the SQL expressions that verification compares, within one engine and across engines.

use catalog::CutoverSide;
use catalog::definition::{Column, TableDefinition, UniqueKey};
use catalog::external_server::Translation;
use catalog::reshard::TableMove;
use schema::translate::has_other_collation;
use sql::ident::quote_name;
use sql::json_document;
use std::sync::Arc;

/// A table's move between servers of different engines (MySQL and MariaDB).
#[derive(Debug, Clone)]
pub(crate) struct CrossEngine {
    pub translation: Arc<Translation>,
    /// True if rows are copied back to the table's original server.
    is_rollback: bool,
    /// True if rows that are distinct in a unique key at the source may be equal in it at the target.
    pub may_collide: bool,
}

impl CrossEngine {
    pub(crate) fn of(moved: &TableMove, is_rollback: bool) -> Option<CrossEngine> {
        let translation = moved.translation.clone()?;
        let before = &translation.before;
        let after = &translation.after;
        let differs = |name: &String| {
            let both = before.column(name).zip(after.column(name));
            both.is_none_or(|(b, a)| b.generated.is_some() || has_other_collation(b, a))
        };
        let may_differ = |k: &UniqueKey| !k.partial.is_empty() || k.columns.iter().any(differs);
        let may_collide = before.unique_keys.iter().any(may_differ);
        Some(CrossEngine {
            translation,
            is_rollback,
            may_collide,
        })
    }

    /// Returns an expression for a column that is comparable on both engines; `None` if the column is not
    /// compared.
    fn part(&self, column: &Column) -> Option<String> {
        let name = quote_name(&column.name);
        // Going forward, a generated column proves that both servers compute the same value. Going back, the
        // original server computes it as it always did, but without the writer's time zone, and from JSON
        // that MySQL has normalized.
        let has_json = || {
            self.translation
                .before
                .columns
                .iter()
                .any(|c| c.base_type() == "json")
        };
        if column.generated.is_some()
            && self.is_rollback
            && (!is_stored_generated(column) || has_json())
        {
            return None;
        }
        let next = self
            .translation
            .definition(CutoverSide::target(self.is_rollback))
            .column(&column.name);
        if column.base_type() != "json" && next.is_some_and(|n| n.base_type() == "json") {
            // MySQL stores the parsed document rather than its text, as it would have for the original
            // writer.
            return Some(format!("{name} IS NULL"));
        }
        Some(match column.base_type() {
            "float" | "double" => format!("IFNULL({}, 'null')", exact_float(&name)),
            _ => part(column),
        })
    }
}

/// True for a stored generated column, which the server computes with the writing session's settings.
fn is_stored_generated(c: &Column) -> bool {
    c.generated.as_ref().is_some_and(|g| g.stored)
}

/// Returns the quoted names of the stored generated columns.
pub(crate) fn stored_generated(table: &TableDefinition) -> Vec<String> {
    let columns = table.columns.iter().filter(|c| is_stored_generated(c));
    columns.map(|c| quote_name(&c.name)).collect()
}

/// Returns an expression that represents a floating-point column exactly.
fn exact_float(name: &str) -> String {
    // The text form may lack digits: FLOAT and DOUBLE(M,D) show fewer, and MySQL truncates that of an
    // expression to 22 characters. Division by a power of two is exact and leaves a short number. The 0.3
    // keeps round numbers away from the boundary where two servers could round the logarithm differently.
    let number = format!("({name} + 0e0)");
    let power = format!("GREATEST(FLOOR(LOG2(ABS({number})) - 0.3), -1074)");
    let power = format!("CAST({power} AS SIGNED)");
    let exact = format!("CONCAT({power}, ':', {number} / POW(2, {power}))");
    format!("IF({number} = 0, '0', {exact})")
}

fn part(column: &Column) -> String {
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

/// Returns the select expression that reads a column for copying. MariaDB stores JSON as text. A document
/// that cannot be copied exactly arrives as its text, and verification then reports the row.
pub(crate) fn selected(column: &Column, is_cross_engine: bool) -> String {
    let name = quote_name(&column.name);
    if column.base_type() == "json" && !is_cross_engine {
        json_document::select_item(&name)
    } else {
        name
    }
}

/// Returns an expression that is equal for equal rows and almost never for different ones.
pub(crate) fn fingerprint(table: &TableDefinition, cross_engine: Option<&CrossEngine>) -> String {
    let of_column = |c: &Column| match cross_engine {
        Some(cross_engine) => cross_engine.part(c),
        None if c.generated.is_some() && !is_stored_generated(c) => None,
        // MySQL's JSON can hold dates, decimals and binary values, whose types the text form loses.
        None if c.base_type() == "json" => {
            let types = json_document::types_of(&quote_name(&c.name));
            Some(format!("{}, SHA2({types}, 256)", part(c)))
        }
        None => Some(part(c)),
    };
    let parts: Vec<_> = table.columns.iter().filter_map(of_column).collect();
    format!(
        "CAST(CONV(LEFT(SHA2(CONCAT_WS(',', {}), 256), 16), 16, 10) AS UNSIGNED)",
        parts.join(", ")
    )
}
