//! Digest text: a normalized statement without values, as shown in statistics and the slow log.
//!
//! Statements that differ only in literals, whitespace, comments, keyword case or the length of a value list
//! have the same digest text. It never contains any part of a literal, or a password that lacks its quotes.

use crate::LexMode;
use crate::cursor::Cursor;
use crate::lexer::{Op, Token, TokenKind};
use crate::name_case::stored_name;

/// Length at which digest text is truncated. Statements that are equal up to there share a digest.
pub(crate) const DIGEST_BYTES_MAX: usize = 64 << 10;

/// Keywords that are normalized to upper case, sorted. Identifiers keep their case where it can matter.
const KEYWORDS: [&str; 70] = [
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
const KEYWORD_BYTES_MAX: usize = 12;

fn keyword(word: &[u8]) -> Option<&'static str> {
    let mut upper = [0; KEYWORD_BYTES_MAX];
    let upper = upper.get_mut(..word.len())?;
    upper.copy_from_slice(word);
    upper.make_ascii_uppercase();
    let found = KEYWORDS.binary_search_by(|k| k.as_bytes().cmp(upper));
    found.ok().map(|at| KEYWORDS[at])
}

/// Returns the index of the token at which an account statement should have a quoted password, but does not.
fn unquoted_password(text: &[u8], tokens: &[Token]) -> Option<usize> {
    const BEGINNINGS: [&[&str]; 5] = [
        &["CREATE", "USER"],
        &["CREATE", "OR", "REPLACE", "USER"],
        &["ALTER", "USER"],
        &["SET", "PASSWORD"],
        &["GRANT"],
    ];
    let mut cursor = Cursor::new(text, tokens, LexMode::default());
    BEGINNINGS.iter().find(|words| cursor.eat_all(words))?;
    loop {
        let is_in_call = cursor.is_word("PASSWORD") && cursor.is_op_at(1, Op::LParen);
        let precedes_password =
            is_in_call || cursor.is_any(&["BY", "REPLACE", "USING"]) || cursor.is_op(Op::Eq);
        cursor.index += if is_in_call { 2 } else { 1 };
        let is_quoted = matches!(
            cursor.peek()?.kind,
            TokenKind::Str | TokenKind::Hex | TokenKind::Param
        );
        if precedes_password && !is_quoted && !cursor.is_any(&["PASSWORD", "RANDOM"]) {
            return Some(cursor.index);
        }
    }
}

/// Returns the digest text of a tokenized statement. The text may be too long to display in full.
pub fn digest_text(text: &[u8], tokens: &[Token]) -> String {
    let mut out = Writer::default();
    let password = unquoted_password(text, tokens);
    for (i, token) in tokens.iter().enumerate() {
        // Without quotes, the end of a password cannot be told.
        if password == Some(i) {
            out.word("? ...");
            break;
        }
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
    /// Number of open parentheses.
    depth: usize,
    /// Write no space before the next token.
    no_space: bool,
    /// The previous token was a word that an argument list can follow.
    name: bool,
}

impl Writer {
    fn put(&mut self, token: Token, bytes: &[u8]) {
        let is_name = std::mem::take(&mut self.name);
        // Fold case, so that a traffic rule matches every spelling of a table name.
        let fold = |bytes| stored_name(&name(bytes), token.fold_case).into_owned();
        match token.kind {
            _ if token.is_literal() => self.value(),
            TokenKind::Param => self.value(),
            TokenKind::Hint => self.word("/*+ ... */"),
            TokenKind::Op(op) => self.op(op, bytes, is_name),
            TokenKind::Word => match keyword(bytes) {
                Some(word) => self.word(word),
                None => {
                    self.word(&fold(bytes));
                    self.name = true;
                }
            },
            TokenKind::QuotedName => self.word(&fold(bytes)),
            _ => self.word(&name(bytes)),
        }
    }

    fn word(&mut self, word: &str) {
        if !std::mem::take(&mut self.no_space) && !self.text.is_empty() {
            self.text.push(' ');
        }
        self.text.push_str(word);
    }

    /// Writes a value placeholder. Further values in the same list collapse to `...`.
    fn value(&mut self) {
        if self.depth > 0 && self.text.ends_with("?,") {
            self.text.push_str(" ...");
        } else if self.depth > 0 && self.text.ends_with("?, ...,") {
            self.text.pop();
        } else {
            self.word("?");
        }
    }

    fn op(&mut self, op: Op, bytes: &[u8], after_name: bool) {
        match op {
            Op::LParen => {
                self.no_space |= after_name;
                self.word("(");
                self.depth += 1;
                self.no_space = true;
            }
            Op::RParen => {
                self.no_space = true;
                self.word(")");
                self.depth = self.depth.saturating_sub(1);
                self.collapse_rows();
            }
            Op::Comma | Op::Semicolon => {
                self.no_space = true;
                self.word(&name(bytes));
            }
            Op::Dot => {
                self.no_space = true;
                self.word(".");
                self.no_space = true;
            }
            _ => self.word(&name(bytes)),
        }
    }

    /// Collapses repeated rows of values to the first row followed by `...`.
    fn collapse_rows(&mut self) {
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

/// Converts a name to one line of text, replacing control characters that could end the line or color a
/// terminal.
fn name(bytes: &[u8]) -> String {
    let bytes = &bytes[..bytes.len().min(DIGEST_BYTES_MAX)];
    let text = String::from_utf8_lossy(bytes);
    if text.contains(char::is_control) {
        text.replace(char::is_control, "\u{fffd}")
    } else {
        text.into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, Lexed};

    fn digest(text: impl AsRef<[u8]>) -> String {
        let text = text.as_ref();
        let flavor = Flavor::from_version("10.11.0-MariaDB");
        let lexed = Lexed::new(text, LexMode::default(), flavor).unwrap();
        digest_text(text, &lexed.tokens)
    }

    #[test]
    fn keywords_are_sorted() {
        assert!(KEYWORDS.is_sorted());
        assert!(KEYWORDS.iter().all(|k| k.len() <= KEYWORD_BYTES_MAX));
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
    fn a_password_without_quotes_is_hidden() {
        for (start, password) in [
            ("CREATE USER a IDENTIFIED BY ", "secret"),
            ("CREATE OR REPLACE USER a IDENTIFED BY ", "`secret`"),
            ("ALTER USER a IDENTIFIED BY ? REPLACE ", "12-secret"),
            ("GRANT USAGE ON t TO a IDENTIFIED BY ", "top secret"),
            ("SET PASSWORD FOR a = ", "secret"),
            ("SET PASSWORD = PASSWORD(", "secret)"),
        ] {
            assert_eq!(
                digest(format!("{start}{password}")),
                format!("{start}? ...")
            );
        }
        for unchanged in [
            "CREATE USER a IDENTIFIED BY RANDOM PASSWORD, b IDENTIFIED BY ? PASSWORD EXPIRE",
            "CREATE VIEW user AS SELECT a FROM t WHERE password = b GROUP BY a",
        ] {
            assert_eq!(digest(unchanged), unchanged);
        }
    }

    #[test]
    fn long_lists_collapse_and_control_characters_are_replaced() {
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
