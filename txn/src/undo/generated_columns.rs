//! Finds generated columns that an undo cannot restore (docs/decisions/undo-log.md). No statement can assign
//! them, so the server recomputes them with the settings of the undo connection; the original writer's
//! settings are unknown. MariaDB itself refuses to store most session-dependent expressions. This module
//! detects the rest.

use catalog::definition::{Column, TableDefinition};
use sql::ident::name_of;
use sql::{Flavor, LexMode, Lexed, TokenKind};

/// Returns the first generated column that is stored or indexed and whose value depends on the session.
pub(super) fn session_dependent<'d>(
    definition: &'d TableDefinition,
    indexed: &[String],
) -> Option<&'d Column> {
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
        .into_iter()
        .find(|c| c.generated.as_ref().is_some_and(|g| g.stored) || indexed.contains(&c.name))
}

/// Returns true if the column depends on the session, directly or through a column in `known`.
fn depends(column: &Column, definition: &TableDefinition, known: &[&Column]) -> bool {
    let Some(generated) = &column.generated else {
        return false;
    };
    let text = generated.expression.as_bytes();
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
