//! `LAST_INSERT_ID(expr)` in a cross-shard INSERT, where each shard evaluates it for its own rows.

use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::is_word;
use sql::cursor::Cursor;
use sql::{LexMode, Op, Token};

/// True if no row reads a value set by another, and in ON DUPLICATE KEY UPDATE every row sets it. The first
/// generated id, or else the shard of the last row, then has the value that a single server would have.
pub fn sets_id_row_by_row(text: &[u8], tokens: &[Token]) -> bool {
    let start = Cursor::new(text, tokens, LexMode::default());
    let tail = tokens.iter().position(|t| is_word(text, *t, b"DUPLICATE"));
    let mut depth = 0usize;
    (0..tokens.len()).all(|at| {
        let c = start.at(at);
        depth =
            (depth + usize::from(c.is_op(Op::LParen))).saturating_sub(c.is_op(Op::RParen).into());
        let alone = |tokens: Option<&[Token]>| StatementFlags::of(text, tokens.unwrap_or_default());
        if alone(tokens.get(at..=at)).last_insert_id {
            // A system variable that holds the value.
            return false;
        }
        let call = alone(tokens.get(at..(at + 3).min(tokens.len())));
        let is_call = call.last_insert_id && start.at(at + 1).is_op(Op::LParen);
        if !is_call || tail.is_none_or(|tail| at < tail) {
            return !is_call || call.sets_last_insert_id;
        }
        let back = |n: usize| start.at(at.saturating_sub(n));
        let is_assigned = back(1).is_op(Op::Eq)
            && (back(3).is_word("UPDATE") || back(3).is_op(Op::Comma) || back(3).is_op(Op::Dot));
        call.sets_last_insert_id && depth == 0 && is_assigned
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, Lexed};

    #[test]
    fn rows_that_depend_on_each_other_are_found() {
        let tail = "(1), (2) ON DUPLICATE KEY UPDATE";
        for (rest, expected) in [
            ("(LAST_INSERT_ID(5)), (1)".to_string(), true),
            ("(LAST_INSERT_ID(5)), (LAST_INSERT_ID())".into(), false),
            ("(LAST_INSERT_ID(5)), (@@identity)".into(), false),
            (format!("{tail} v = 1, id = LAST_INSERT_ID(id)"), true),
            (format!("{tail} v = IF(k = 3, LAST_INSERT_ID(7), v)"), false),
            (format!("{tail} v = k AND v = LAST_INSERT_ID(7)"), false),
            (
                format!("{tail} v = LAST_INSERT_ID(LAST_INSERT_ID() + 1)"),
                false,
            ),
        ] {
            let text = format!("INSERT INTO t VALUES {rest}");
            let lexed = Lexed::new(text.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
            assert_eq!(
                sets_id_row_by_row(text.as_bytes(), &lexed.tokens),
                expected,
                "{rest}"
            );
        }
    }
}
