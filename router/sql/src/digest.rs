//! The text of a digest: a statement without its values, as people read it in statistics and slow logs.
//!
//! Statements that differ in literals, white space, comments, the case of key words, or the length of a
//! list of values have one text. No byte of a literal is in it.

use crate::lexer::{Op, Token, TokenKind};
use crate::name_case::as_kept;

/// Bytes after which a text ends; statements that are equal up to there count as one.
pub(crate) const DIGEST_BYTES_MAX: usize = 64 << 10;

/// Words that are written in capitals, sorted. Names are left as they are where their case can matter.
const KEY_WORDS: [&str; 70] = [
    "ALL",
    "ALTER",
    "ANALYZE",
    "AND",
    "AS",
    "ASC",
    "BEGIN",
    "BETWEEN",
    "BY",
    "CALL",
    "CASE",
    "COMMIT",
    "CREATE",
    "CROSS",
    "DELETE",
    "DESC",
    "DISTINCT",
    "DROP",
    "ELSE",
    "END",
    "EXISTS",
    "EXPLAIN",
    "FOR",
    "FROM",
    "GROUP",
    "HAVING",
    "IGNORE",
    "IN",
    "INNER",
    "INSERT",
    "INTERVAL",
    "INTO",
    "IS",
    "JOIN",
    "KEY",
    "LEFT",
    "LIKE",
    "LIMIT",
    "LOCK",
    "NOT",
    "NULL",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OUTER",
    "OVER",
    "PREPARE",
    "REPLACE",
    "RIGHT",
    "ROLLBACK",
    "SELECT",
    "SET",
    "SHOW",
    "START",
    "TABLE",
    "THEN",
    "TO",
    "TRANSACTION",
    "TRUNCATE",
    "UNION",
    "UPDATE",
    "USE",
    "USING",
    "VALUES",
    "VIEW",
    "WHEN",
    "WHERE",
    "WITH",
    "XOR",
];
const KEY_WORD_BYTES_MAX: usize = 12;

fn key_word(word: &[u8]) -> Option<&'static str> {
    let mut upper = [0; KEY_WORD_BYTES_MAX];
    let upper = upper.get_mut(..word.len())?;
    upper.copy_from_slice(word);
    upper.make_ascii_uppercase();
    let found = KEY_WORDS.binary_search_by(|k| k.as_bytes().cmp(upper));
    found.ok().map(|at| KEY_WORDS[at])
}

/// The text of the statement whose tokens these are, which may be longer than people want to read.
pub fn digest_text(text: &[u8], tokens: &[Token]) -> String {
    let mut out = Writer::default();
    for (i, token) in tokens.iter().enumerate() {
        let last = i + 1 == tokens.len();
        if last && token.kind == TokenKind::Op(Op::Semicolon) {
            break;
        }
        if out.text.len() > DIGEST_BYTES_MAX {
            break;
        }
        out.put(*token, text.get(token.range()).unwrap_or_default());
    }
    out.text
}

#[derive(Default)]
struct Writer {
    text: String,
    /// Parentheses that are open.
    depth: usize,
    /// No space comes before the next token.
    tight: bool,
    /// The last token was a word that a list of arguments can follow.
    name: bool,
}

impl Writer {
    fn put(&mut self, token: Token, bytes: &[u8]) {
        let is_name = std::mem::take(&mut self.name);
        // A traffic rule holds for every spelling of a table.
        let kept = |bytes| as_kept(&name(bytes), token.folds).into_owned();
        match token.kind {
            _ if token.is_literal() => self.value(),
            TokenKind::Param => self.value(),
            TokenKind::Hint => self.word("/*+ ... */"),
            TokenKind::Op(op) => self.op(op, bytes, is_name),
            TokenKind::Word => match key_word(bytes) {
                Some(word) => self.word(word),
                None => {
                    self.word(&kept(bytes));
                    self.name = true;
                }
            },
            TokenKind::QuotedName => self.word(&kept(bytes)),
            _ => self.word(&name(bytes)),
        }
    }

    fn word(&mut self, word: &str) {
        if !std::mem::take(&mut self.tight) && !self.text.is_empty() {
            self.text.push(' ');
        }
        self.text.push_str(word);
    }

    /// A value; of several in a list only the first is written.
    fn value(&mut self) {
        if self.depth > 0 && self.text.ends_with("?,") {
            self.text.push_str(" ...");
        } else if self.depth > 0 && self.text.ends_with("?, ...,") {
            self.text.pop();
        } else {
            self.word("?");
        }
    }

    fn op(&mut self, op: Op, bytes: &[u8], behind_name: bool) {
        match op {
            Op::LParen => {
                self.tight |= behind_name;
                self.word("(");
                self.depth += 1;
                self.tight = true;
            }
            Op::RParen => {
                self.tight = true;
                self.word(")");
                self.depth = self.depth.saturating_sub(1);
                self.fold_rows();
            }
            Op::Comma | Op::Semicolon => {
                self.tight = true;
                self.word(&name(bytes));
            }
            Op::Dot => {
                self.tight = true;
                self.word(".");
                self.tight = true;
            }
            _ => self.word(&name(bytes)),
        }
    }

    /// Of several equal rows of values only the first is written.
    fn fold_rows(&mut self) {
        for row in ["(?)", "(?, ...)"] {
            let Some(before) = self.text.strip_suffix(row) else {
                continue;
            };
            let first = format!("{row}, ");
            if before.ends_with(&first) {
                self.text.truncate(before.len());
                self.text.push_str("...");
            } else if before.ends_with(&format!("{first}..., ")) {
                self.text.truncate(before.len() - 2);
            }
        }
    }
}

/// A name as a line of text: control characters would end it, or colour a terminal.
fn name(bytes: &[u8]) -> String {
    let bytes = &bytes[..bytes.len().min(DIGEST_BYTES_MAX)];
    let text = String::from_utf8_lossy(bytes);
    match text.contains(char::is_control) {
        true => text.replace(char::is_control, "\u{fffd}"),
        false => text.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn digest(text: impl AsRef<[u8]>) -> String {
        let text = text.as_ref();
        let flavor = Flavor::from_version("10.11.0-MariaDB");
        let lexed = Lexed::new(text, LexMode::default(), flavor).unwrap();
        digest_text(text, &lexed.tokens)
    }

    #[test]
    fn key_words_are_sorted() {
        assert!(KEY_WORDS.is_sorted());
        assert!(KEY_WORDS.iter().all(|k| k.len() <= KEY_WORD_BYTES_MAX));
    }

    #[test]
    fn values_spaces_and_comments_make_no_difference() {
        for (sql, expected) in [
            (
                "select  a.b, count( * ) from `t` a where x='<b>' /* c */ and y = -5 limit 10",
                "SELECT a.b, count(*) FROM `t` a WHERE x = ? AND y = - ? LIMIT ?",
            ),
            (
                "SELECT 1 FROM t WHERE id IN (1, 2,'3',x'ff')",
                "SELECT ? FROM t WHERE id IN (?, ...)",
            ),
            (
                "SELECT 1 FROM t WHERE id in(7);",
                "SELECT ? FROM t WHERE id IN (?)",
            ),
            (
                "INSERT INTO t (a, b) VALUES (1, 'x'), (2, 'y'), (3, 'z'), (4, 'u')",
                "INSERT INTO t(a, b) VALUES (?, ...), ...",
            ),
            (
                "INSERT INTO t VALUES (1), (2)",
                "INSERT INTO t VALUES (?), ...",
            ),
            (
                "CREATE USER a IDENTIFIED BY 'secret'",
                "CREATE USER a IDENTIFIED BY ?",
            ),
        ] {
            assert_eq!(digest(sql), expected);
        }
    }

    #[test]
    fn a_megabyte_of_values_is_a_line_and_names_cannot_break_it() {
        let many: Vec<_> = (0..100_000).map(|n| n.to_string()).collect();
        let many = format!("SELECT a FROM t WHERE b IN ({})", many.join(","));
        assert_eq!(digest(many), "SELECT a FROM t WHERE b IN (?, ...)");
        assert_eq!(
            digest(b"SELECT `a\n\x1b[31m\xff`"),
            "SELECT `a\u{fffd}\u{fffd}[31m\u{fffd}`"
        );
        let long = format!("SELECT {}a", "a + ".repeat(50_000));
        let cut = digest(long);
        assert!(cut.len() <= DIGEST_BYTES_MAX + 10, "{}", cut.len());
    }
}
