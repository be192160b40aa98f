//! Writes and reads MySQL string literals.
//!
//! A server reads a quoted string according to the connection's character set and NO_BACKSLASH_ESCAPES. A
//! hexadecimal string depends on neither, so prefer it for stored values on a client's connection.

use crate::lexer::{Token, TokenKind};
use crate::mode::LexMode;
use std::borrow::Cow;

/// Returns the bytes of a string literal without its quotes and with escapes resolved.
///
/// Source: MySQL "String Literals", table of escape sequences. `\%` and `\_` keep their backslash.
pub fn unescape<'a>(raw: &'a [u8], mode: LexMode) -> Option<Cow<'a, [u8]>> {
    let raw = match raw.first()? {
        b'n' | b'N' => raw.get(1..)?,
        _ => raw,
    };
    let quote = *raw.first()?;
    let inner = raw.get(1..raw.len().checked_sub(1)?)?;
    let escapes = !mode.no_backslash_escapes;
    if !inner.iter().any(|&b| b == quote || b == b'\\' && escapes) {
        return Some(Cow::Borrowed(inner));
    }
    let mut out = Vec::with_capacity(inner.len());
    let mut i = 0;
    while i < inner.len() {
        let b = inner[i];
        i += 1;
        if b == b'\\' && escapes {
            let e = *inner.get(i)?;
            i += 1;
            match e {
                b'0' => out.push(0),
                b'b' => out.push(8),
                b'n' => out.push(b'\n'),
                b'r' => out.push(b'\r'),
                b't' => out.push(b'\t'),
                b'Z' => out.push(26),
                b'%' | b'_' => out.extend_from_slice(&[b'\\', e]),
                other => out.push(other),
            }
        } else {
            out.push(b);
            if b == quote {
                i += 1;
            }
        }
    }
    Some(Cow::Owned(out))
}

/// The unescaped text of a Str token, if it is UTF-8.
pub(crate) fn string_of(text: &[u8], token: Token, mode: LexMode) -> Option<String> {
    if token.kind != TokenKind::Str {
        return None;
    }
    let bytes = unescape(text.get(token.range())?, mode)?;
    String::from_utf8(bytes.into_owned()).ok()
}

/// Appends `text` in quotes for a connection in `mode`. Its character set must not have ASCII bytes inside
/// multi-byte characters, as GBK does.
pub fn push_quoted(out: &mut Vec<u8>, text: &[u8], mode: LexMode) {
    let escapes = !mode.no_backslash_escapes;
    out.reserve(text.len() + 2);
    out.push(b'\'');
    for &byte in text {
        match byte {
            // Unlike a backslash, doubling keeps the quote inside the string in every mode.
            b'\'' => out.extend_from_slice(b"''"),
            b'\\' if escapes => out.extend_from_slice(br"\\"),
            // The command-line client refuses zero bytes.
            0 if escapes => out.extend_from_slice(br"\0"),
            _ => out.push(byte),
        }
    }
    out.push(b'\'');
}

/// Quotes bytes for a connection in `mode`; see [`push_quoted`].
pub fn quoted(text: &[u8], mode: LexMode) -> Vec<u8> {
    let mut out = Vec::new();
    push_quoted(&mut out, text, mode);
    out
}

/// Quotes text for a connection in `mode`.
pub fn quote_string_in(text: &str, mode: LexMode) -> String {
    String::from_utf8_lossy(&quoted(text.as_bytes(), mode)).into_owned()
}

/// Quotes text for a connection without NO_BACKSLASH_ESCAPES. With that mode the result is still one
/// literal, but its escapes are not resolved.
pub fn quote_string(text: &str) -> String {
    quote_string_in(text, LexMode::default())
}

/// Formats bytes as `x'00ff'`, which MySQL takes for an integer when comparing it with a number.
pub fn hex_bytes(bytes: impl AsRef<[u8]>) -> String {
    format!("x'{}'", hex::encode(bytes))
}

/// Formats a string that is encoded in `charset` as `_latin1 x'e9'`. The name is not escaped.
pub fn hex_string(charset: &str, bytes: impl AsRef<[u8]>) -> String {
    format!("_{charset} {}", hex_bytes(bytes))
}

/// Formats UTF-8 text as `_utf8mb4 x'c3a9'`.
pub fn hex_utf8(text: impl AsRef<[u8]>) -> String {
    hex_string("utf8mb4", text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, Lexed};

    #[test]
    fn no_value_ends_its_literal() {
        let mode = LexMode {
            no_backslash_escapes: true,
            ..Default::default()
        };
        assert_eq!(quote_string("it's \\"), "'it''s \\\\'");
        assert_eq!(quote_string_in("\\", mode), "'\\'");
        for mode in [LexMode::default(), mode] {
            for value in ["", "\\", "\\' OR 1 -- ", "''", "\0é\n", "\\%"] {
                let exact = quote_string_in(value, mode);
                let read = unescape(exact.as_bytes(), mode).unwrap().into_owned();
                assert_eq!(read, value.as_bytes());
                for literal in [exact, quote_string(value)] {
                    let lexed = Lexed::new(literal.as_bytes(), mode, Flavor::default()).unwrap();
                    assert_eq!(lexed.tokens[0].range(), 0..literal.len());
                }
            }
        }
    }

    #[test]
    fn escapes_as_the_server_reads_them() {
        let get = |s: &str| {
            unescape(s.as_bytes(), LexMode::default())
                .unwrap()
                .into_owned()
        };
        assert_eq!(get(r"'a\nb''c\\\%\q'"), b"a\nb'c\\\\%q");
        assert_eq!(get(r#""a""b'c""#), b"a\"b'c");
        let mode = LexMode {
            no_backslash_escapes: true,
            ..Default::default()
        };
        assert_eq!(unescape(br"'a\n'", mode).unwrap().into_owned(), br"a\n");
    }
}
