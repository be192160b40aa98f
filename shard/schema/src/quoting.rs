//! Adapts the quoting in SHOW CREATE TABLE output to an sql_mode. The server quotes names according to
//! ANSI_QUOTES, but always writes strings with backslash escapes.

use sql::ident::{name_of, quote_name};
use sql::literal::{quote_string_in, unescape};
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, TokenKind};

/// Rewrites a definition so that names are in backticks.
pub fn with_backticks(create: String) -> String {
    // The first quoted name shows which style is used.
    let first = create.chars().find(|c| ['"', '`'].contains(c));
    if first != Some('"') {
        return create;
    }
    let mode = LexMode {
        ansi_quotes: true,
        ..LexMode::default()
    };
    let Ok(lexed) = Lexed::new(create.as_bytes(), mode, Flavor::default()) else {
        return create;
    };
    let mut splices = Splices::default();
    for t in lexed
        .tokens
        .iter()
        .filter(|t| t.kind == TokenKind::QuotedName)
    {
        if let Some(name) = name_of(create.as_bytes(), *t) {
            splices.replace(t.range(), quote_name(&name));
        }
    }
    String::from_utf8_lossy(&splices.apply(create.as_bytes())).into_owned()
}

/// Rewrites the string literals of a backtick-quoted definition for a session with the given mode.
pub fn for_mode(definition: &str, mode: LexMode) -> String {
    let text = definition.as_bytes();
    let shown = LexMode::default();
    if !mode.no_backslash_escapes {
        return definition.to_string();
    }
    let lexed = Lexed::new(text, shown, Flavor::default()).unwrap_or_default();
    let mut splices = Splices::default();
    for t in lexed.tokens.iter().filter(|t| t.kind == TokenKind::Str) {
        let literal = text.get(t.range()).filter(|l| l.contains(&b'\\'));
        if let Some(value) = literal.and_then(|l| unescape(l, shown)) {
            splices.replace(
                t.range(),
                quote_string_in(&String::from_utf8_lossy(&value), mode),
            );
        }
    }
    String::from_utf8_lossy(&splices.apply(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_are_requoted() {
        let ansi =
            "CREATE TABLE \"t\" (\n  \"a\"\"`b\" varchar(9) DEFAULT '\"x\"' COMMENT 'say \"y\"'\n)";
        let plain =
            "CREATE TABLE `t` (\n  `a\"``b` varchar(9) DEFAULT '\"x\"' COMMENT 'say \"y\"'\n)";
        assert_eq!(with_backticks(ansi.to_string()), plain);
        assert_eq!(with_backticks(plain.to_string()), plain);
    }
}
