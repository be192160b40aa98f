//! An ALTER TABLE as it is tried on a temporary copy, which has no foreign keys, names its constraints
//! otherwise, and is never changed in place.

use sql::cursor::Cursor;
use sql::splice::Splices;
use sql::{LexMode, Op, Token};

/// The statement with what a copy would refuse, whatever its rows are, replaced by what does nothing.
pub fn for_copy(text: &[u8], tokens: &[Token], mode: LexMode) -> Vec<u8> {
    let (mut c, mut splices) = (Cursor::new(text, tokens, mode), Splices::default());
    while !c.at_end() {
        let (start, mut behind) = (c.position(), c);
        if let Some(instead) = refused_by_copy(&mut behind) {
            splices.replace(start..behind.end_of_last(), instead);
            c = behind;
        } else if c.next().is_none() {
            break;
        }
    }
    splices.apply(text)
}

/// Moves behind such a clause, and gives the one that takes its place.
fn refused_by_copy(c: &mut Cursor<'_>) -> Option<&'static str> {
    match c.eat_one(&["ALGORITHM", "LOCK", "DROP", "ADD"])? {
        "ALGORITHM" => {
            c.eat_op(Op::Eq);
            c.eat_one(&["INPLACE", "INSTANT", "NOCOPY"])?;
            return Some("ALGORITHM = DEFAULT");
        }
        "LOCK" => {
            c.eat_op(Op::Eq);
            c.eat_one(&["NONE", "SHARED", "EXCLUSIVE"])?;
            return Some("LOCK = DEFAULT");
        }
        "DROP"
            if ["FOREIGN", "CONSTRAINT", "CHECK"]
                .iter()
                .any(|w| c.is_word(w)) => {}
        "ADD" if (0..3).any(|n| c.is_word_at(n, "FOREIGN")) => {}
        _ => return None,
    }
    while !c.at_end() && !c.is_op(Op::Comma) {
        if c.is_op(Op::LParen) {
            c.skip_group()?;
        } else {
            c.next()?;
        }
    }
    Some("FORCE")
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, Lexed};

    #[test]
    fn only_what_a_copy_refuses_is_replaced() {
        let text =
            b"ALTER TABLE t DROP FOREIGN KEY f, ADD algorithm INT, ADD CONSTRAINT g FOREIGN KEY \
                     (a, b) REFERENCES r (a, b), DROP c, ALGORITHM=INPLACE, LOCK NONE";
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        assert_eq!(
            String::from_utf8(for_copy(text, &lexed.tokens, mode)).unwrap(),
            "ALTER TABLE t FORCE, ADD algorithm INT, FORCE, DROP c, ALGORITHM = DEFAULT, LOCK = DEFAULT"
        );
    }
}
