//! Subqueries in ON DUPLICATE KEY UPDATE that read reference tables alone: each shard answers them for its
//! own rows.

use super::reads_rows;
use crate::analyze::Analysis;
use crate::names::enclosing;
use crate::plan::Read;
use crate::traits::is_word;
use catalog::{Placement, Table};
use sql::cursor::Cursor;
use sql::insert::Insert;
use sql::{Token, TokenKind};

/// True if no other subqueries of an INSERT read rows.
pub(super) fn run_on_any_shard(read: Read<'_>, table: &Table, insert: &Insert) -> bool {
    let tail = insert.tail as usize;
    let rows = read.tokens.get(..tail).unwrap_or(read.tokens);
    let is_plain = table.sharding().is_some() && insert.on_duplicate.is_some() && !insert.returning;
    if !is_plain || reads_rows(read.text, rows) {
        return false;
    }
    let begins_query =
        |t: Token| is_word(read.text, t, b"SELECT") || is_word(read.text, t, b"TABLE");
    let mut c = Cursor::new(read.text, read.tokens, read.ctx.mode);
    for at in tail..read.tokens.len() {
        if at < c.index || !begins_query(read.tokens[at]) {
            continue;
        }
        let query = enclosing(read.tokens, at).and_then(|open| {
            c.index = open;
            c.skip_group()?;
            read.tokens.get(open + 1..c.index - 1)
        });
        if !query.is_some_and(|q| reads_references(read, q)) {
            return false;
        }
    }
    true
}

fn reads_references(read: Read<'_>, query: &[Token]) -> bool {
    let Ok(parsed) = sql::parse::parse(read.text, query, read.ctx.mode) else {
        return false;
    };
    let a = Analysis::of(read.ctx, read.text, query, &parsed);
    a.is_understood
        && a.refusal.is_none()
        && !a.system
        && !a.any_placement(|p| *p != Placement::Reference)
        // Each shard would have its own value.
        && !query.iter().any(|t| t.kind == TokenKind::SysVar)
}
