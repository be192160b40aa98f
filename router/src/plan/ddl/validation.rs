//! Rewrites an ALTER TABLE for a trial run on a copy of the table. The copy has no foreign keys, and may have
//! other names for its CHECK constraints.

use catalog::SameName;
use sql::Op;
use sql::cursor::Cursor;
use sql::ddl::AlterClauses;
use sql::ident::quote_name;
use sql::splice::Splices;

/// How a copy differs from its table.
#[derive(Debug, Default)]
pub struct TrialCopy {
    /// The copy's quoted name.
    pub name: String,
    /// The names of the table's foreign keys.
    pub foreign_keys: Vec<String>,
    /// The name of each CHECK constraint in the table, and in the copy.
    pub checks: Vec<(String, String)>,
}

impl TrialCopy {
    /// Returns the statement `text`, which `start` points into, for the copy. Clauses that the copy would
    /// reject regardless of its rows become no-ops.
    pub fn statement(&self, text: &[u8], start: Cursor<'_>, clauses: &AlterClauses) -> Vec<u8> {
        let mut splices = Splices::default();
        let mut cursor = start;
        if cursor.eat("ALTER") && cursor.is_word("ONLINE") {
            let online = cursor.position();
            cursor.next();
            splices.replace(online..cursor.end_of_last(), "");
        }
        let table = clauses.table_range();
        splices.replace(table.clone(), format!(" {} ", self.name));
        while !cursor.at_end() {
            let begin = cursor.position();
            let mut after = cursor;
            match self.replacement(&mut after).filter(|_| begin >= table.end) {
                Some(replacement) => {
                    splices.replace(begin..after.end_of_last(), replacement);
                    cursor = after;
                }
                None => drop(cursor.next()),
            }
        }
        splices.apply(text)
    }

    /// If the cursor is at something that the copy needs otherwise, skips it and returns its replacement.
    fn replacement(&self, cursor: &mut Cursor<'_>) -> Option<String> {
        let words = ["ALGORITHM", "LOCK", "DROP", "ADD", "CHECK", "CONSTRAINT"];
        match cursor.eat_one(&words)? {
            "ALGORITHM" => {
                cursor.eat_op(Op::Eq);
                cursor.eat_one(&["INPLACE", "INSTANT", "NOCOPY"])?;
                return Some("ALGORITHM = DEFAULT".to_string());
            }
            "LOCK" => {
                cursor.eat_op(Op::Eq);
                cursor.eat_one(&["NONE", "SHARED", "EXCLUSIVE"])?;
                return Some("LOCK = DEFAULT".to_string());
            }
            "DROP" if cursor.is_word("FOREIGN") || self.is_at_foreign_key(*cursor) => {}
            "ADD" if (0..3).any(|n| cursor.is_word_at(n, "FOREIGN")) => {}
            "DROP" | "ADD" => return None,
            word => {
                let name = cursor.name()?;
                let (_, copied) = self.checks.iter().find(|(own, _)| own.is_name(&name))?;
                return Some(format!("{word} {}", quote_name(copied)));
            }
        }
        cursor.skip_item()?;
        Some("FORCE".to_string())
    }

    fn is_at_foreign_key(&self, mut cursor: Cursor<'_>) -> bool {
        let is_constraint = cursor.eat("CONSTRAINT");
        cursor.eat_all(&["IF", "EXISTS"]);
        let name = cursor.name().filter(|_| is_constraint);
        name.is_some_and(|name| self.foreign_keys.iter().any(|key| key.is_name(&name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    #[test]
    fn only_what_the_copy_lacks_is_replaced() {
        let text =
            b"ALTER ONLINE TABLE t DROP FOREIGN KEY e, DROP CONSTRAINT f, ADD algorithm INT, \
            ADD CONSTRAINT g FOREIGN KEY (a, b) REFERENCES r (a, b), DROP CHECK c, DROP c, \
            ALGORITHM=INPLACE, LOCK NONE";
        let mode = LexMode::default();
        let lexed = Lexed::new(text, mode, Flavor::default()).unwrap();
        let start = Cursor::new(text, &lexed.tokens, mode);
        let copy = TrialCopy {
            name: "p".to_string(),
            foreign_keys: vec!["f".to_string()],
            checks: vec![("c".to_string(), "p_chk_1".to_string())],
        };
        let sql = copy.statement(text, start, &AlterClauses::of(start).unwrap());
        assert_eq!(
            Vec::from_iter(String::from_utf8(sql).unwrap().split_whitespace()).join(" "),
            "ALTER TABLE p FORCE, FORCE, ADD algorithm INT, FORCE, DROP CHECK `p_chk_1`, DROP c, \
             ALGORITHM = DEFAULT, LOCK = DEFAULT"
        );
    }
}
