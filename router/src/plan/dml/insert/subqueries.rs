//! Subqueries in ON DUPLICATE KEY UPDATE that read only reference tables; each shard evaluates them for its
//! own rows.

use super::reads_rows;
use crate::analyze::Analysis;
use crate::parse::tokens::{enclosing, is_word};
use crate::plan::Planner;
use catalog::{Placement, Table};
use sql::cursor::Cursor;
use sql::insert::Insert;
use sql::{Token, TokenKind};

/// True if all subqueries of an INSERT that read rows are in that clause and read only reference tables.
pub(super) fn run_on_any_shard(planner: Planner<'_>, table: &Table, insert: &Insert) -> bool {
    let tail = insert.tail as usize;
    let rows = planner.tokens.get(..tail).unwrap_or(planner.tokens);
    let is_plain = table.sharding().is_some() && insert.on_duplicate.is_some() && !insert.returning;
    if !is_plain || reads_rows(planner.text, rows) {
        return false;
    }
    let begins_query =
        |t: Token| is_word(planner.text, t, b"SELECT") || is_word(planner.text, t, b"TABLE");
    let mut c = Cursor::new(planner.text, planner.tokens, planner.ctx.mode);
    for at in tail..planner.tokens.len() {
        if at < c.index || !begins_query(planner.tokens[at]) {
            continue;
        }
        let query = enclosing(planner.tokens, at).and_then(|open| {
            c.index = open;
            c.skip_group()?;
            planner.tokens.get(open + 1..c.index - 1)
        });
        if !query.is_some_and(|q| reads_references(planner, q)) {
            return false;
        }
    }
    true
}

fn reads_references(planner: Planner<'_>, query: &[Token]) -> bool {
    let Ok(parsed) = sql::parse::parse(planner.text, query, planner.ctx.mode) else {
        return false;
    };
    let a = Analysis::of(planner.ctx, planner.text, query, &parsed);
    a.is_understood
        && a.refusal.is_none()
        && !a.system
        && !a.any_placement(|p| *p != Placement::Reference)
        // Each shard would have its own value of a system variable.
        && !query.iter().any(|t| t.kind == TokenKind::SysVar)
}
