//! Checks uses of IS_USED_LOCK(), which returns a server connection id that is meaningless to clients. Two
//! uses do not expose the id and are exact: testing whether the lock is held, and whether the session itself
//! holds it. (All named locks of a session are on the connection that runs the statement.)

use sql::ident::name_of;
use sql::outline::Outline;
use sql::{Op, Token, TokenKind};

/// Keyword operators that bind at least as tightly as a comparison.
const OPERATORS: [&str; 10] = [
    "DIV", "MOD", "COLLATE", "BINARY", "LIKE", "REGEXP", "RLIKE", "IN", "BETWEEN", "NOT",
];

/// Token indexes of the CONNECTION_ID() calls that are compared with IS_USED_LOCK() and must therefore not be
/// rewritten. `None` if the statement may expose the lock holder's id.
pub fn compared_ids(text: &[u8], tokens: &[Token]) -> Option<Vec<u32>> {
    let is_it =
        |t: &Token| name_of(text, *t).is_some_and(|n| n.eq_ignore_ascii_case("IS_USED_LOCK"));
    let calls: Vec<u32> = (0..)
        .zip(tokens)
        .filter(|(_, t)| is_it(t))
        .map(|(at, _)| at)
        .collect();
    if calls.is_empty() {
        return Some(calls);
    }
    let o = Outline::new(text, tokens)?;
    let compares = |at| {
        [Op::Eq, Op::Ne, Op::NullSafeEq]
            .iter()
            .any(|op| o.is_op(at, *op))
    };
    let is_id =
        |at| o.is_word(at, &["CONNECTION_ID"]) && o.inside(at + 1).is_some_and(|r| r.is_empty());
    let is_border = |at| match o.token(at).map(|t| t.kind) {
        Some(TokenKind::Op(op)) => {
            matches!(op, Op::LParen | Op::RParen | Op::Comma | Op::Semicolon)
        }
        _ => !o.is_word(at, &OPERATORS),
    };
    let stands_alone =
        |start: u32, end| start.checked_sub(1).is_none_or(is_border) && is_border(end);
    let mut ids = Vec::new();
    for call in calls {
        let end = o.inside(call + 1)?.end + 1;
        let id_before = call
            .checked_sub(4)
            .filter(|at| is_id(*at) && compares(call - 1));
        if compares(end) && is_id(end + 1) && stands_alone(call, end + 4) {
            ids.push(end + 1);
        } else if let Some(id) = id_before.filter(|id| stands_alone(*id, end)) {
            ids.push(id);
        } else if !(o.is_word(end, &["IS"]) && stands_alone(call, end)) {
            return None;
        }
    }
    Some(ids)
}

#[cfg(test)]
mod tests {
    use sql::{Flavor, LexMode, Lexed};

    #[test]
    fn server_connection_id_is_not_exposed() {
        for (items, ids) in [
            ("connection_id()", Some(vec![])),
            ("is_used_lock('a') is not null", Some(vec![])),
            (
                "is_used_lock('a') = connection_id(), connection_id()",
                Some(vec![6]),
            ),
            (
                "if(connection_id() <> is_used_lock(lower('a')), 1, 0)",
                Some(vec![3]),
            ),
            ("is_used_lock('a')", None),
            ("is_used_lock('a') = 7", None),
            ("7 = is_used_lock('a') is true", None),
            ("is_used_lock('a') = connection_id() + 1", None),
            ("9 mod connection_id() = is_used_lock('a')", None),
        ] {
            let text = format!("select {items}").into_bytes();
            let lexed = Lexed::new(&text, LexMode::default(), Flavor::default()).unwrap();
            assert_eq!(super::compared_ids(&text, &lexed.tokens), ids, "{items}");
        }
    }
}
