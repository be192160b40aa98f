//! Hides the literals of statements that were read from a server or from another session.

use sql::digest::digest_text;
use sql::{Flavor, LexMode, Lexed};
use stats::truncate_for_display;

/// Keywords that may be followed by a password.
const PASSWORD_KEYWORDS: [&str; 2] = ["identified", "password"];

/// Whether literals are displayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Literals {
    /// Literals are replaced by `?`.
    Hidden,
    /// Literals are shown, except in statements that may contain a password.
    Shown,
}

impl Literals {
    /// Returns a statement for display. It may be truncated already, and its sql_mode may be unknown.
    pub fn display(self, statement: &str) -> String {
        let lower = statement.to_ascii_lowercase();
        if self == Literals::Shown && !PASSWORD_KEYWORDS.iter().any(|word| lower.contains(word)) {
            return truncate_for_display(statement.to_string());
        }
        // Where a string ends after a backslash depends on the sql_mode and the character set.
        let text = statement.split('\\').next().unwrap_or_default().as_bytes();
        let mut lexed = Lexed::default();
        // An unterminated literal yields no token.
        let _ = lexed.read(text, LexMode::default(), Flavor::default());
        let rest = if text.len() < statement.len() {
            " ..."
        } else {
            ""
        };
        truncate_for_display(digest_text(text, &lexed.tokens) + rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_literal_is_shown_whatever_the_sql_mode() {
        for statement in [
            "UPDATE t SET a = 'secret', b = \"secret\" WHERE c = 4711 /* secret */",
            r"UPDATE t SET a = 'x\', b = 'secret'",
            r"UPDATE t SET a = 'x\' secret', b = 4711",
            "UPDATE t SET a = 'secret",
        ] {
            let shown = Literals::Hidden.display(statement);
            assert!(shown.starts_with("UPDATE t SET a ="), "{shown}");
            assert!(
                !shown.contains("secret") && !shown.contains("4711"),
                "{shown}"
            );
        }
        assert_eq!(Literals::Shown.display("DO 4711"), "DO 4711");
        assert!(
            !Literals::Shown
                .display("SET PASSWORD = 'secret'")
                .contains("secret")
        );
    }
}
