//! Detects commutative UPDATEs, which only add constants to numeric columns.

use crate::parse::tokens::{is_any_word, is_word};
use sql::lexer::{Op, Token, TokenKind};

/// Keywords that end the assignment list of an UPDATE.
const KEYWORDS_AFTER_SET: [&[u8]; 3] = [b"WHERE", b"ORDER", b"LIMIT"];

/// True if every assignment has the form `n = n + 5` or `n = n - ?`. Such an UPDATE commutes with others of
/// its kind, so it can be undone or applied later without affecting their increments.
pub fn is_commutative_update(text: &[u8], tokens: &[Token]) -> bool {
    let begins = tokens.first().is_some_and(|t| is_word(text, *t, b"UPDATE"));
    let set = tokens.iter().position(|t| is_word(text, *t, b"SET"));
    let Some(set) = set.filter(|_| begins) else {
        return false;
    };
    let ends_list = |t: &Token| is_any_word(text, *t, &KEYWORDS_AFTER_SET);
    let list = &tokens[set + 1..];
    let list = &list[..list.iter().position(ends_list).unwrap_or(list.len())];
    let comma = |t: &Token| t.kind == TokenKind::Op(Op::Comma);
    list.split(comma).all(|a| is_increment(text, a))
}

fn is_increment(text: &[u8], assignment: &[Token]) -> bool {
    let is = |t: &Token, op| t.kind == TokenKind::Op(op);
    let Some(eq) = assignment.iter().position(|t| is(t, Op::Eq)) else {
        return false;
    };
    let column = &assignment[..eq];
    let value = &assignment[eq + 1..];
    let Some((same, [sign, amount])) = value.split_last_chunk::<2>() else {
        return false;
    };
    let words = |list: &[Token]| -> Vec<Vec<u8>> {
        let lower = |t: &Token| text[t.range()].to_ascii_lowercase();
        list.iter().map(lower).collect()
    };
    let number = matches!(
        amount.kind,
        TokenKind::Int | TokenKind::Decimal | TokenKind::Param
    );
    let signed = is(sign, Op::Plus) || is(sign, Op::Minus);
    number && signed && words(column) == words(same)
}

#[cfg(test)]
mod tests {
    use super::is_commutative_update;
    use sql::{Flavor, LexMode, Lexed};

    #[test]
    fn only_constant_increments_are_commutative() {
        let of = |sql: &str| {
            let lexed = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default());
            is_commutative_update(sql.as_bytes(), &lexed.unwrap().tokens)
        };
        for sql in [
            "UPDATE t SET n = n + 5",
            "UPDATE t SET t.n = T.n - ?, `m` = `m` + 1.5 WHERE id = 7 AND n = 3",
        ] {
            assert!(of(sql), "{sql}");
        }
        for sql in [
            "UPDATE t SET n = 5",
            "UPDATE t SET n = m + 5",
            "UPDATE t SET n = n * 2",
            "UPDATE t SET n = n + m",
            "UPDATE t SET n = n + 5, s = 'x'",
            "UPDATE t SET n = 3 - n + 5",
            "INSERT INTO t SET n = n + 5",
            "DELETE FROM t",
        ] {
            assert!(!of(sql), "{sql}");
        }
    }
}
