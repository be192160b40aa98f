//! Collation ids used in the handshake, and the character sets that statements may use.
//!
//! The tokenizer works on bytes, so it is correct only for character sets in which every byte below 0x80 is
//! an ASCII character. In gbk, big5, sjis, cp932 and gb18030 a backslash or quote byte can be the second byte
//! of a character, so statements in these are refused.

/// One collation per line: id, name, character set, and a flag if it is the default. Taken from
/// information_schema.COLLATIONS of MariaDB 10.11. MySQL uses the same ids below 256.
const COLLATIONS: &str = include_str!("charset/collations.txt");

/// A collation that a client can request in the handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collation {
    /// Collation name.
    pub name: &'static str,
    /// Character set name.
    pub charset: &'static str,
    /// True if this is the default collation of the character set.
    pub is_default: bool,
}

/// Looks up a collation by id; `None` if the id is unknown.
pub fn collation(number: u16) -> Option<Collation> {
    // MySQL's language-specific utf8mb4 collations; MariaDB names them differently.
    if (255..=323).contains(&number) {
        return Some(Collation {
            name: "utf8mb4_0900_ai_ci",
            charset: "utf8mb4",
            is_default: true,
        });
    }
    COLLATIONS.lines().find_map(|line| {
        let mut words = line.split(' ');
        let found = words.next()?.parse() == Ok(number);
        let name = words.next()?;
        let charset = words.next()?;
        found.then_some(Collation {
            name,
            charset,
            is_default: words.next().is_some(),
        })
    })
}

/// The character set of a collation id.
pub fn charset_of(number: u16) -> Option<&'static str> {
    collation(number).map(|c| c.charset)
}

/// True if the tokenizer can read statements in this character set (lower-case name).
pub fn is_ascii_safe(charset: &str) -> bool {
    !matches!(
        charset,
        "big5" | "gbk" | "sjis" | "cp932" | "gb18030" | "swe7"
    ) && is_client_charset(charset)
}

/// True if servers accept this character set (lower-case name) for statements.
pub fn is_client_charset(charset: &str) -> bool {
    !matches!(charset, "ucs2" | "utf16" | "utf16le" | "utf32")
}

/// True if ASCII strings are unchanged by conversion to this character set (lower-case name).
pub fn preserves_ascii(charset: &str) -> bool {
    is_client_charset(charset) && !matches!(charset, "swe7" | "sjis" | "filename")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collations_are_found_by_id() {
        for (number, name, charset, is_default) in [
            (8, "latin1_swedish_ci", "latin1", true),
            (33, "utf8mb3_general_ci", "utf8mb3", true),
            (45, "utf8mb4_general_ci", "utf8mb4", true),
            (58, "cp1257_bin", "cp1257", false),
            (63, "binary", "binary", true),
            (28, "gbk_chinese_ci", "gbk", true),
        ] {
            let expected = Collation {
                name,
                charset,
                is_default,
            };
            assert_eq!(collation(number), Some(expected));
        }
        assert_eq!(collation(0), None);
        assert_eq!(collation(255).map(|c| c.charset), Some("utf8mb4"));
        assert_eq!(COLLATIONS.lines().count(), 219);
    }

    #[test]
    fn some_character_sets_cannot_be_read() {
        assert!(is_ascii_safe("utf8mb4") && is_ascii_safe("euckr"));
        assert!(!is_ascii_safe("gbk") && is_client_charset("gbk"));
        assert!(!is_ascii_safe("ucs2") && !is_client_charset("ucs2"));
    }
}
