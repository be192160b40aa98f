//! Identifiers: unquoting, qualified names, and quoting for generated SQL.

use crate::budget;
use crate::lexer::{Token, TokenKind};
use crate::name_case::{folded, has_ambiguous_folding};

/// An object name, optionally qualified with a database.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectName {
    /// The database, if the statement named it.
    pub database: Option<String>,
    /// The name of the table, view, routine or other object.
    pub name: String,
}

impl ObjectName {
    /// Returns the name in backticks, qualified with the database if there is one.
    pub fn quoted(&self) -> String {
        match &self.database {
            Some(database) => quote_qualified(database, &self.name),
            None => quote_name(&self.name),
        }
    }
}

impl std::fmt::Display for ObjectName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.database {
            Some(db) => write!(f, "{db}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Returns the identifier in a `Word` or `QuotedName` token, in lower case if the servers store database and
/// table names that way. Column and function names, which are always case-insensitive, are folded too, so
/// that callers need not know what kind of object is named.
pub fn name_of(text: &[u8], token: Token) -> Option<String> {
    let name = spelling_of(text, token)?;
    Some(if token.fold_case { folded(&name) } else { name })
}

/// Returns the identifier in a token with its case preserved. Used for names shown to clients, and for users,
/// shards and triggers, which are case-sensitive on every server.
pub fn spelling_of(text: &[u8], token: Token) -> Option<String> {
    if !matches!(token.kind, TokenKind::Word | TokenKind::QuotedName) {
        budget::spend(1);
        return None;
    }
    // Copying the name counts against the planning budget, by its length.
    budget::spend(8 + token.range().len() / 16);
    let raw = std::str::from_utf8(text.get(token.range())?).ok()?;
    match token.kind {
        TokenKind::Word => Some(raw.to_string()),
        TokenKind::QuotedName => {
            let quote = raw.chars().next()?;
            let inner = raw.get(1..raw.len() - 1)?;
            Some(inner.replace(&format!("{quote}{quote}"), &quote.to_string()))
        }
        _ => None,
    }
}

/// Returns the first identifier with an upper-case letter that servers may fold differently. All identifiers
/// are checked, since any could be a table name.
pub fn ambiguous_case_name(text: &[u8], tokens: &[Token]) -> Option<String> {
    let is_non_ascii = |t: &&Token| t.fold_case && !text[t.range()].is_ascii();
    let mut names = (tokens.iter().filter(is_non_ascii)).filter_map(|t| spelling_of(text, *t));
    names.find(|name| name.chars().any(has_ambiguous_folding))
}

/// Formats `database`.`name` in backticks.
pub fn quote_qualified(database: &str, name: &str) -> String {
    format!("{}.{}", quote_name(database), quote_name(name))
}

/// Quotes a name with backticks.
pub fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// True if `name` is one of `words`, ignoring ASCII case.
pub fn is_one_of(name: &(impl AsRef<[u8]> + ?Sized), words: &[&str]) -> bool {
    let is_same = |word: &&str| name.as_ref().eq_ignore_ascii_case(word.as_bytes());
    words.iter().any(is_same)
}

/// Quotes names with backticks and joins them with commas.
pub fn quote_names(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|n| quote_name(n.as_ref()))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn tokens(text: &str, lower_case: bool) -> Vec<Token> {
        let flavor = Flavor::default().with_lower_case_names(lower_case);
        let lexed = Lexed::new(text.as_bytes(), LexMode::default(), flavor);
        lexed.unwrap().tokens
    }

    #[test]
    fn names_are_folded_with_lower_case_table_names() {
        let text = "`Or``ders`";
        let name = |lower_case| name_of(text.as_bytes(), tokens(text, lower_case)[0]).unwrap();
        assert_eq!([name(false), name(true)], ["Or`ders", "or`ders"]);
        let ambiguous = |text: &str, on| ambiguous_case_name(text.as_bytes(), &tokens(text, on));
        assert_eq!(ambiguous("DO `İd`", true).as_deref(), Some("İd"));
        assert_eq!(ambiguous("DO `İd`", false), None);
        assert_eq!(ambiguous("DO 'İ', @İ, Ä", true), None);
    }

    #[test]
    fn quoting() {
        assert_eq!(quote_name("a`b"), "`a``b`");
        assert_eq!(quote_names(["a", "b`"]), "`a`, `b```");
    }
}
