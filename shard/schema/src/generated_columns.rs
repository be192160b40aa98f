//! Recomputes generated columns outside the session that wrote their row, as an undo and a global index do.
//! That is only possible if they do not depend on the session's settings. Servers themselves refuse to store
//! most such expressions; this module detects the rest.

use crate::collation_weights::charset_of;
use catalog::column_type::TypeParts;
use catalog::definition::{Column, Generated, TableDefinition};
use catalog::global_index::ValueClass;
use sql::ident::{name_of, quote_name};
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, TokenKind};

/// Returns the first generated column that is stored or indexed and whose value depends on the session.
pub fn session_dependent<'d>(
    definition: &'d TableDefinition,
    indexed: &[String],
) -> Option<&'d Column> {
    let mut found = all_session_dependent(definition).into_iter();
    found.find(|c| c.generated.as_ref().is_some_and(|g| g.stored) || indexed.contains(&c.name))
}

/// Returns the generated columns whose values depend on the session.
pub(crate) fn all_session_dependent(definition: &TableDefinition) -> Vec<&Column> {
    let mut found: Vec<&Column> = Vec::new();
    // A generated column may depend on another, in any column order.
    loop {
        let mut others = definition.columns.iter().filter(|c| !found.contains(c));
        match others.find(|c| depends(c, definition, &found)) {
            Some(column) => found.push(column),
            None => break,
        }
    }
    found
}

/// Returns true if the column depends on the session, directly or through a column in `known`.
fn depends(column: &Column, definition: &TableDefinition, known: &[&Column]) -> bool {
    let Some(generated) = &column.generated else {
        return false;
    };
    let expression = as_sql(generated);
    let text = expression.as_bytes();
    let Ok(Lexed { tokens, .. }) = Lexed::new(text, LexMode::default(), Flavor::default()) else {
        return true;
    };
    let is = |at: usize, word: &str| {
        let token = tokens.get(at);
        token.is_some_and(|t| text[t.range()].eq_ignore_ascii_case(word.as_bytes()))
    };
    let column_at = |at: usize| {
        let token = tokens.get(at).filter(|t| t.kind == TokenKind::QuotedName)?;
        definition.column(&name_of(text, *token)?)
    };
    let has_type = |at: usize, base: &str| column_at(at).is_some_and(|c| c.base_type() == base);
    // UNIX_TIMESTAMP of a TIMESTAMP is the same in every time zone.
    let is_seconds =
        |at: usize| is(at, "unix_timestamp") && has_type(at + 2, "timestamp") && is(at + 3, ")");
    let depends_at = |at: usize| {
        let by_zone = if has_type(at, "timestamp") {
            !(is(at + 1, "is") || at.checked_sub(2).is_some_and(is_seconds))
        } else {
            is(at, "unix_timestamp") && !is_seconds(at)
        };
        let by_day = has_type(at, "time")
            && is(at + 1, "as")
            && (is(at + 2, "date") || is(at + 2, "datetime"));
        // These depend on `div_precision_increment` and `sql_mode`.
        let by_setting = is(at, "/") || is(at, "str_to_date");
        by_zone || by_day || by_setting || column_at(at).is_some_and(|c| known.contains(&c))
    };
    column.base_type() == "timestamp" || (0..tokens.len()).any(depends_at)
}

/// Returns the expression of a stored, nullable column that may convert a value to a date, as a trigger
/// computes it for `row`. For an invalid date, it is NULL or not depending on `sql_mode`.
pub fn date_expression(column: &Column, row: &str) -> Option<String> {
    const DATE_WORDS: [&str; 9] = [
        "date",
        "day",
        "interval",
        "month",
        "quarter",
        "timestamp",
        "to_seconds",
        "week",
        "year",
    ];
    let expression = as_sql(
        column
            .generated
            .as_ref()
            .filter(|g| g.stored && column.nullable)?,
    );
    let text = expression.as_bytes();
    let mut uses_dates = false;
    let mut splices = Splices::default();
    for token in Lexed::new(text, LexMode::default(), Flavor::default())
        .ok()?
        .tokens
    {
        let range = token.range();
        match token.kind {
            TokenKind::QuotedName => splices.replace(range.start..range.start, format!("{row}.")),
            TokenKind::Word => {
                uses_dates |= DATE_WORDS
                    .iter()
                    .any(|word| expression[range.clone()].contains(word))
            }
            _ => {}
        }
    }
    // A server may show other characters inexactly.
    String::from_utf8(splices.apply(text))
        .ok()
        .filter(|sql| uses_dates && sql.is_ascii())
}

/// Returns the expression without the escapes that MySQL adds when it shows one.
fn as_sql(generated: &Generated) -> String {
    let shown = &generated.expression;
    if shown
        .split_once('\'')
        .is_some_and(|(before, _)| before.ends_with('\\'))
    {
        Vec::from_iter(shown.split(r"\\").map(|part| part.replace(r"\'", "'"))).join(r"\")
    } else {
        shown.clone()
    }
}

/// Returns the select items that compute the generated ones among these columns from a row's other columns,
/// which are all that the undo log has. An item may use those before it.
pub fn select_items(definition: &TableDefinition, names: &[String]) -> Vec<String> {
    let item = |column: &Column| {
        let value = converted(&as_sql(column.generated.as_ref()?), column);
        Some(format!("{value} AS {}", quote_name(&column.name)))
    };
    definition
        .with_base_columns(names)
        .into_iter()
        .filter_map(item)
        .collect()
}

/// Converts an expression to the type of its column.
fn converted(value: &str, column: &Column) -> String {
    if let Some(charset) = charset_of(&column.collation) {
        return format!(
            "CONVERT({value} USING {charset}) COLLATE {}",
            column.collation
        );
    }
    let parts = TypeParts::of(column);
    match ValueClass::of(column) {
        Some(ValueClass::Number) => format!(
            "CAST({value} AS DECIMAL(65, {}))",
            parts.second.unwrap_or(0)
        ),
        _ if parts.base == "varbinary" || parts.base.ends_with("blob") => {
            format!("CAST({value} AS BINARY)")
        }
        Some(ValueClass::Bytes | ValueClass::Text) => {
            format!("CAST({value} AS {})", column.data_type)
        }
        Some(ValueClass::Timestamp) | None => value.to_string(),
    }
}
