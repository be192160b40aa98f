//! Names: unquoting, qualified names, and quoting for text that we write.

use crate::lexer::{Token, TokenKind};
use crate::name_case::{folded, is_unsure_capital};

/// A name with an optional database in front.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectName {
    /// The database, if the statement named it.
    pub database: Option<String>,
    /// The table, view, routine, ...
    pub name: String,
}

impl ObjectName {
    /// In backticks, with the database if it has one.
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

/// The name that a Word or QuotedName token stands for: in lower case for servers that keep databases and
/// tables so. Columns and functions, whose case never counts, are folded with them, so that no reader needs
/// to know what a name is of.
pub fn name_of(text: &[u8], token: Token) -> Option<String> {
    let name = spelling_of(text, token)?;
    Some(if token.folds { folded(&name) } else { name })
}

/// The same as it is written: for what clients are shown, and for users, shards and triggers, whose case
/// counts on every server.
pub fn spelling_of(text: &[u8], token: Token) -> Option<String> {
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

/// The first name with a capital of which it is not sure what servers make of it; any might be a table's.
pub fn unsure_name(text: &[u8], tokens: &[Token]) -> Option<String> {
    let is_beyond_ascii = |t: &&Token| t.folds && !text[t.range()].is_ascii();
    let mut names = (tokens.iter().filter(is_beyond_ascii)).filter_map(|t| spelling_of(text, *t));
    names.find(|name| name.chars().any(is_unsure_capital))
}

/// `database`.`name` in backticks.
pub fn quote_qualified(database: &str, name: &str) -> String {
    format!("{}.{}", quote_name(database), quote_name(name))
}

/// The name in backticks.
pub fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The names in backticks, with commas between them.
pub fn quote_names(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|n| quote_name(n.as_ref()))).join(", ")
}

/// The text as a string literal that reads the same under every sql_mode that has backslash escapes
/// on, and under NO_BACKSLASH_ESCAPES if `no_backslash_escapes`.
pub fn quote_string(value: &str, no_backslash_escapes: bool) -> String {
    let mut out = String::with_capacity(value.len() + 2);
    out.push('\'');
    for c in value.chars() {
        match c {
            '\'' => out.push_str("''"),
            '\\' if !no_backslash_escapes => out.push_str("\\\\"),
            c => out.push(c),
        }
    }
    out.push('\'');
    out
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
    fn names_are_folded_for_servers_that_do() {
        let text = "`Or``ders`";
        let name = |lower_case| name_of(text.as_bytes(), tokens(text, lower_case)[0]).unwrap();
        assert_eq!([name(false), name(true)], ["Or`ders", "or`ders"]);
        let unsure = |text: &str, on| unsure_name(text.as_bytes(), &tokens(text, on));
        assert_eq!(unsure("DO `İd`", true).as_deref(), Some("İd"));
        assert_eq!(unsure("DO `İd`", false), None);
        assert_eq!(unsure("DO 'İ', @İ, Ä", true), None);
    }

    #[test]
    fn quoting() {
        assert_eq!(quote_name("a`b"), "`a``b`");
        assert_eq!(quote_names(["a", "b`"]), "`a`, `b```");
        assert_eq!(quote_string("it's \\", false), "'it''s \\\\'");
        assert_eq!(quote_string("\\", true), "'\\'");
    }
}
