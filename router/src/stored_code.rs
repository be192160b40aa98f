//! Whether a statement may run code that its text does not show: a procedure, a function, a trigger, a text
//! that was prepared before.
//!
//! What views call counts too: their queries are in the catalog.

use crate::analyze::unknown_call::{stored_call, unknown_call};
use crate::names::{Named, has_column_list, named};
use crate::plan::PlanContext;
use crate::stored_function::StoredCalls;
use catalog::TableId;
use sql::ident::name_of;
use sql::{LexMode, Lexed, Op, Statement, Token, TokenKind};

/// True if a view among the tables calls a stored function, itself or through other views.
fn calls_by_view(ctx: PlanContext<'_>, names: &Named, seen: &mut Vec<TableId>) -> bool {
    names.tables.iter().any(|t| {
        let query = t.definition.view.as_deref();
        let Some(query) = query.filter(|_| !seen.contains(&t.id)) else {
            return false;
        };
        seen.push(t.id);
        // Servers keep it as it reads without any sql_mode.
        let Ok(lexed) = Lexed::new(query.as_bytes(), LexMode::default(), ctx.flavor) else {
            return true;
        };
        let others = named(ctx.catalog, None, query.as_bytes(), &lexed.tokens);
        stored_call(query.as_bytes(), &lexed.tokens, ctx.flavor).is_some()
            || calls_by_view(ctx, &others, seen)
    })
}

/// True if a view that a statement reads calls a stored function.
pub(crate) fn views_call(ctx: PlanContext<'_>, names: &Named) -> bool {
    calls_by_view(ctx, names, &mut Vec::new())
}

/// True if it may, functions aside that are known to use their arguments alone. Everything here errs to that
/// side.
pub(crate) fn may_run(
    ctx: PlanContext<'_>,
    (text, tokens): (&[u8], &[Token]),
    statement: &Statement,
    names: &Named,
    calls: StoredCalls,
) -> bool {
    let (writes, from) = match statement {
        Statement::Call | Statement::SqlExecute => return true,
        // SET TRANSACTION and GET DIAGNOSTICS are in there too, whose effects no server reports.
        Statement::Other
            if is_compound(text, tokens)
                || [&b"CALL"[..], b"EXECUTE", b"TRANSACTION", b"DIAGNOSTICS"]
                    .iter()
                    .any(|w| tokens.iter().any(|t| crate::traits::is_word(text, *t, w))) =>
        {
            return true;
        }
        Statement::Insert(_) | Statement::Load(_) => (true, behind_target(text, tokens, names)),
        Statement::Update | Statement::Delete => (true, 0),
        Statement::Query | Statement::Do | Statement::Set(_) => (false, 0),
        // A server runs constant calls to explain a query, and everything to analyze one.
        Statement::Other | Statement::Explain(_) => (true, 0),
        _ => return false,
    };
    let mut tables = names.tables.iter();
    let triggers = writes && tables.any(|t| !t.definition.triggers.is_empty());
    triggers && has_harmful_trigger(ctx.catalog)
        || views_call(ctx, names)
        || calls == StoredCalls::Unknown
            && unknown_call(text, tokens.get(from..).unwrap_or_default(), ctx.flavor).is_some()
}

/// True for BEGIN NOT ATOMIC and statements of routines that MariaDB runs outside of them, with a label or
/// not: code of their own.
pub(crate) fn is_compound(text: &[u8], tokens: &[Token]) -> bool {
    let words = [
        &b"BEGIN"[..],
        b"IF",
        b"CASE",
        b"LOOP",
        b"WHILE",
        b"REPEAT",
        b"FOR",
        b"DECLARE",
    ];
    // Labels are written `<<name>>` under sql_mode ORACLE.
    if tokens.first().is_some_and(|t| &text[t.range()] == b"<<") {
        return true;
    }
    let has_label = tokens
        .get(1)
        .is_some_and(|t| t.kind == TokenKind::Op(Op::Colon));
    let first = tokens.get(if has_label { 2 } else { 0 });
    first.is_some_and(|t| words.iter().any(|w| crate::traits::is_word(text, *t, w)))
}

/// True if rows may come from somewhere.
pub(crate) fn has_from(text: &[u8], tokens: &[Token]) -> bool {
    let word = |t: &Token, w| crate::traits::is_word(text, *t, w);
    let mut pairs = tokens.iter().zip(tokens.iter().skip(1));
    pairs.any(|(t, next)| word(t, b"FROM") && !word(next, b"DUAL") || word(t, b"TABLE"))
}

/// True for a statement that reads or changes a table.
pub fn opens_tables(text: &[u8], tokens: &[Token]) -> bool {
    let changes = |t: &Token| {
        [&b"INSERT"[..], b"REPLACE", b"UPDATE"]
            .iter()
            .any(|w| crate::traits::is_word(text, *t, w))
    };
    let is_call = tokens
        .get(1)
        .is_some_and(|t| t.kind == sql::TokenKind::Op(sql::Op::LParen));
    tokens.first().is_some_and(changes) && !is_call || has_from(text, tokens)
}

/// Of any table, since a trigger may write a table that has others.
fn has_harmful_trigger(catalog: &catalog::Catalog) -> bool {
    let mut tables = catalog.tables.values();
    tables.any(|t| t.definition.triggers.iter().any(|t| !t.is_harmless))
}

/// Where the list of columns of an INSERT begins: the table's name in front of it calls nothing.
fn behind_target(text: &[u8], tokens: &[Token], names: &Named) -> usize {
    let first = tokens
        .iter()
        .position(|t| t.kind == TokenKind::Op(Op::LParen));
    let target = first.and_then(|at| name_of(text, *tokens.get(at.checked_sub(1)?)?));
    let is_table = target.is_some_and(|name| {
        let mut tables = names.tables.iter();
        tables.any(|t| t.name.table.eq_ignore_ascii_case(&name))
    });
    // A function may be named like the table: `INSERT INTO t SET a = t(1)`.
    let is_target = |open: usize| {
        let is_qualified = open > 2 && tokens[open - 2].kind == TokenKind::Op(Op::Dot);
        has_column_list(text, tokens, open - if is_qualified { 3 } else { 1 })
    };
    match (is_table, first) {
        (true, Some(at)) if is_target(at) => at,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::Flavor;

    #[test]
    fn the_target_of_an_insert_is_not_called() {
        let catalog = catalog::Catalog::default();
        let may = |text: &str| {
            let ctx = PlanContext {
                in_own: false,
                catalog: &catalog,
                database: None,
                mode: LexMode::default(),
                flavor: Flavor::default(),
            };
            let lexed = Lexed::new(text.as_bytes(), ctx.mode, ctx.flavor).unwrap();
            crate::Planned::of(ctx, text.as_bytes(), &lexed)
                .traits
                .stored_code
        };
        assert!(may("CALL p()") && may("SELECT f(1)") && may("SELECT d.now()"));
        assert!(!may("SELECT COUNT(*), UPPER('x') FROM t WHERE a IN (1, 2)"));
        assert!(may("EXECUTE s") && may("DO f(1)") && may("SET @a = f(1)"));
    }
}
