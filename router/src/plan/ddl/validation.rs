//! Rewrites an ALTER TABLE for validation on a temporary copy of the table. The copy has no foreign keys, has
//! different constraint names, and is never altered in place.

use sql::cursor::Cursor;
use sql::splice::Splices;
use sql::{LexMode, Op, Token};

/// Replaces the clauses that the copy would reject regardless of its rows with no-ops.
pub fn for_validation_table(text: &[u8], tokens: &[Token], mode: LexMode) -> Vec<u8> {
    let mut c = Cursor::new(text, tokens, mode);
    let mut splices = Splices::default();
    while !c.at_end() {
        let start = c.position();
        let mut after = c;
        if let Some(replacement) = skip_unsupported_clause(&mut after) {
            splices.replace(start..after.end_of_last(), replacement);
            c = after;
        } else if c.next().is_none() {
            break;
        }
    }
    splices.apply(text)
}

/// If the cursor is at such a clause, skips the clause and returns its replacement.
fn skip_unsupported_clause(cursor: &mut Cursor<'_>) -> Option<&'static str> {
    match cursor.eat_one(&["ALGORITHM", "LOCK", "DROP", "ADD"])? {
        "ALGORITHM" => {
            cursor.eat_op(Op::Eq);
            cursor.eat_one(&["INPLACE", "INSTANT", "NOCOPY"])?;
            return Some("ALGORITHM = DEFAULT");
        }
        "LOCK" => {
            cursor.eat_op(Op::Eq);
            cursor.eat_one(&["NONE", "SHARED", "EXCLUSIVE"])?;
            return Some("LOCK = DEFAULT");
        }
        "DROP" if cursor.is_any(&["FOREIGN", "CONSTRAINT", "CHECK"]) => {}
        "ADD" if (0..3).any(|n| cursor.is_word_at(n, "FOREIGN")) => {}
        _ => return None,
    }
    cursor.skip_item()?;
    Some("FORCE")
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, Lexed};

    #[test]
    fn only_unsupported_clauses_are_replaced() {
        let text =
            b"ALTER TABLE t DROP FOREIGN KEY f, ADD algorithm INT, ADD CONSTRAINT g FOREIGN KEY \
                     (a, b) REFERENCES r (a, b), DROP c, ALGORITHM=INPLACE, LOCK NONE";
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        assert_eq!(
            String::from_utf8(for_validation_table(text, &lexed.tokens, mode)).unwrap(),
            "ALTER TABLE t FORCE, ADD algorithm INT, FORCE, DROP c, ALGORITHM = DEFAULT, LOCK = DEFAULT"
        );
    }
}
