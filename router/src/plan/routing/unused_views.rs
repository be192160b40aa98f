//! A column or alias may have the same name as a cross-shard view. Such a statement does not read the view,
//! and is planned as if the view did not exist.

use crate::analyze::context::PlanContext;
use crate::analyze::table_references::ReferencedTables;
use crate::analyze::{Analysis, views};
use crate::parse::tokens::is_word;
use crate::parse::trailing_clauses::body;
use catalog::Table;
use sql::{Statement, Token};

/// Returns `names` without the views that the statement certainly does not use; `None` to keep `names`.
pub(crate) fn without(
    ctx: PlanContext<'_>,
    text: &[u8],
    tokens: &[Token],
    statement: &Statement,
    names: &ReferencedTables,
) -> Option<ReferencedTables> {
    let is_cross_shard_view = |t: &Table| views::is_cross_shard_view(ctx.catalog, t);
    if !names.tables.iter().any(|t| is_cross_shard_view(t)) {
        return None;
    }
    let begins_query = |t: &Token| is_word(text, *t, b"SELECT") || is_word(text, *t, b"TABLE");
    match statement {
        Statement::Insert(Some(insert)) if !tokens.iter().any(begins_query) => {
            let is_target = |t: &Table| t.name.table.eq_ignore_ascii_case(&insert.table.name);
            Some(names.only(ctx.catalog, |t| !is_cross_shard_view(t) || is_target(t)))
        }
        Statement::Query | Statement::Update | Statement::Delete => {
            let body = body(text, tokens);
            let parsed = sql::parse::parse(text, body, ctx.mode).ok()?;
            let a = Analysis::of(ctx, text, body, &parsed);
            let is_used = |t: &Table| !a.instances_of(t.id).is_empty();
            let is_certain = a.is_understood && a.doubt.is_none() && a.refusal.is_none();
            is_certain.then(|| names.only(ctx.catalog, |t| !is_cross_shard_view(t) || is_used(t)))
        }
        _ => None,
    }
}
