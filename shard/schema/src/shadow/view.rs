//! The stand-in of a view, whose definition does not show its columns.

use super::Shadow;
use catalog::definition::Column;
use sql::ident::{quote_name, quote_qualified};

/// What a server says of the columns of a view.
#[derive(Debug, Clone, Copy)]
pub struct ViewColumns<'a> {
    /// The rows of SHOW FULL COLUMNS.
    pub shown: &'a [Vec<String>],
    /// Names of texts that are JSON.
    pub json: &'a [String],
    /// As information_schema has them, where their defaults matter; else none.
    pub with_defaults: &'a [Column],
}

/// Makes one with the columns that the statement `keeps`. An error says why a default cannot be repeated.
pub fn shadow_of_view(
    view: ViewColumns<'_>,
    (database, table): (&str, &str),
    keeps: impl Fn(&str) -> bool,
) -> Result<Shadow, String> {
    let all = view.shown.iter().filter_map(|row| match row.as_slice() {
        [name, kind, collation, null, _, default, ..] => {
            Some((name, kind, collation, (null, default)))
        }
        _ => None,
    });
    // A statement that names none of them may count its rows.
    let any = all.clone().any(|(name, ..)| keeps(name));
    let (mut columns, mut parts) = (Vec::new(), Vec::new());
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
            // That of an expression is 0 or nothing; a column without one says so to clients.
            None if default == "0" => " DEFAULT 0".to_string(),
            None => String::new(),
        };
        let quoted = quote_name(name);
        let check = match view.json.contains(name) {
            true => format!(" CHECK (json_valid({quoted}))"),
            false => String::new(),
        };
        parts.push(format!("{quoted} {kind}{collation}{null}{default}{check}"));
        columns.push(name.clone());
    }
    let (name, parts) = (quote_qualified(database, table), parts.join(", "));
    Ok(Shadow {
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
    // Names in it are those of the table behind the view; `?` is also what a server shows for other letters.
    if default.contains(['?', '\u{FFFD}']) || !is_text && default.contains('`') {
        let name = &column.name;
        return Err(format!(
            "the default of its column {name} names other columns, or may not be shown exactly"
        ));
    }
    let is_clock = default
        .to_ascii_lowercase()
        .starts_with("current_timestamp");
    Ok(match !is_text && !is_clock && default.contains('(') {
        true => format!(" DEFAULT ({default}){on_update}"),
        false => format!(" DEFAULT {default}{on_update}"),
    })
}
