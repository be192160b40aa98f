//! Defines the temporary table for a view, whose CREATE statement does not list its columns.

use super::TempTableDefinition;
use super::UnsupportedDefinition;
use catalog::definition::Column;
use sql::ident::{quote_name, quote_qualified};

/// A server's description of a view's columns.
#[derive(Debug, Clone, Copy)]
pub struct ViewColumns<'a> {
    /// The rows of SHOW FULL COLUMNS.
    pub shown: &'a [Vec<String>],
    /// Names of the string columns that hold JSON.
    pub json: &'a [String],
    /// The columns from information_schema if their defaults matter; otherwise empty.
    pub with_defaults: &'a [Column],
}

/// Builds the temporary table definition with the columns that `keeps` selects. Fails if a default cannot be
/// reproduced.
pub fn temp_table_for_view(
    view: ViewColumns<'_>,
    database: &str,
    table: &str,
    keeps: impl Fn(&str) -> bool,
) -> Result<TempTableDefinition, UnsupportedDefinition> {
    let all = view.shown.iter().filter_map(|row| match row.as_slice() {
        [name, kind, collation, null, _, default, ..] => {
            Some((name, kind, collation, (null, default)))
        }
        _ => None,
    });
    // A statement that uses no column may still count the rows.
    let any = all.clone().any(|(name, ..)| keeps(name));
    let mut columns = Vec::new();
    let mut parts = Vec::new();
    for (n, (name, kind, collation, (null, default))) in all.enumerate() {
        if !(keeps(name) || !any && n == 0) {
            continue;
        }
        let collation = match collation.as_str() {
            "" | "NULL" => String::new(),
            named => format!(" COLLATE {named}"),
        };
        let null = if null == "NO" { " NOT NULL" } else { " NULL" };
        let default = match view.with_defaults.iter().find(|c| c.name == *name) {
            Some(column) => default_clause(column)?,
            // An expression column has the default 0 or none, and clients can see whether a column has one.
            None if default == "0" => " DEFAULT 0".to_string(),
            None => String::new(),
        };
        let quoted = quote_name(name);
        let check = if view.json.contains(name) {
            format!(" CHECK (json_valid({quoted}))")
        } else {
            String::new()
        };
        parts.push(format!("{quoted} {kind}{collation}{null}{default}{check}"));
        columns.push(name.clone());
    }
    let name = quote_qualified(database, table);
    let parts = parts.join(", ");
    Ok(TempTableDefinition {
        create: format!("CREATE TEMPORARY TABLE {name} ({parts}) ENGINE=InnoDB"),
        columns,
        keyless: None,
    })
}

fn default_clause(column: &Column) -> Result<String, String> {
    let on_update = column.on_update.as_ref();
    let on_update = on_update.map_or(String::new(), |clock| format!(" ON UPDATE {clock}"));
    let Some(default) = &column.default else {
        return Ok(on_update);
    };
    let is_text = default.starts_with('\'');
    // Column names in a default refer to the base table, and `?` may replace a character that the server
    // cannot show.
    if default.contains(['?', '\u{FFFD}']) || !is_text && default.contains('`') {
        let name = &column.name;
        return Err(format!(
            "the default of its column {name} references other columns, or may not be shown exactly"
        ));
    }
    let is_clock = default
        .to_ascii_lowercase()
        .starts_with("current_timestamp");
    Ok(if !is_text && !is_clock && default.contains('(') {
        format!(" DEFAULT ({default}){on_update}")
    } else {
        format!(" DEFAULT {default}{on_update}")
    })
}
