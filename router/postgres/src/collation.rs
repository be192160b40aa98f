//! MySQL collations in PostgreSQL. Strings are stored with the collation "C", and are compared, sorted and
//! indexed by a key function that is built from the dialect shard's weights.

mod uca;

use crate::names::literal;

/// The collations that give each character one weight, and pad with spaces.
const WITH_KEYS: [&str; 7] = [
    "ascii_bin",
    "ascii_general_ci",
    "latin1_swedish_ci",
    "utf8mb3_bin",
    "utf8mb3_general_ci",
    "utf8mb4_bin",
    "utf8mb4_general_ci",
];

/// MySQL's default collation, in which a character has any number of weights.
const UCA: &str = "utf8mb4_0900_ai_ci";

/// The characters of the bytes 0x80 to 0x9f in MySQL's latin1, which is Windows-1252.
const LATIN1_EXTRA: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// A character set whose strings survive conversion to UTF-8 and back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[allow(missing_docs)] // MySQL's own names
pub enum Charset {
    Ascii,
    Latin1,
    Utf8mb3,
    Utf8mb4,
}

impl Charset {
    /// Looks up a character set by its name or by that of a collation.
    pub fn of(name: &str) -> Option<Self> {
        Some(match name.split('_').next()? {
            "ascii" => Self::Ascii,
            "latin1" => Self::Latin1,
            "utf8" | "utf8mb3" => Self::Utf8mb3,
            "utf8mb4" => Self::Utf8mb4,
            _ => return None,
        })
    }

    /// Returns true if `text` has the same bytes in this character set as in UTF-8.
    pub fn has_same_bytes(self, text: &str) -> bool {
        match self {
            Self::Ascii | Self::Latin1 => text.is_ascii(),
            Self::Utf8mb3 => text.bytes().all(|b| b < 0xf0),
            Self::Utf8mb4 => true,
        }
    }

    /// Converts `text` as a server does: a character that the set lacks becomes `?`.
    pub fn encode(self, text: &str) -> Vec<u8> {
        let byte = |c: char| match u8::try_from(c) {
            Ok(b @ ..0x80) => b,
            _ if self == Self::Ascii => b'?',
            Ok(b @ 0xa0..) => b,
            _ => {
                (LATIN1_EXTRA.chars().position(|extra| extra == c)).map_or(b'?', |n| 0x80 + n as u8)
            }
        };
        match self {
            Self::Ascii | Self::Latin1 => text.chars().map(byte).collect(),
            Self::Utf8mb3 => text.replace(|c| c > '\u{ffff}', "?").into_bytes(),
            Self::Utf8mb4 => text.into(),
        }
    }
}

/// A collation of a [`Charset`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PgCollation {
    /// The name, with `utf8mb3` for `utf8`.
    pub name: String,
    /// The character set.
    pub charset: Charset,
}

impl PgCollation {
    /// Returns `None` for a collation of an unsupported character set.
    pub fn of(name: &str) -> Option<Self> {
        let name = name.to_ascii_lowercase().replacen("utf8_", "utf8mb3_", 1);
        let charset = Charset::of(&name)?;
        Some(Self { name, charset })
    }

    /// Returns true if PostgreSQL can compare strings in this collation.
    pub fn has_key(&self) -> bool {
        WITH_KEYS.contains(&self.name.as_str()) || self.name == UCA
    }

    /// Returns an expression that compares as the string `sql` does in this collation.
    pub fn key(&self, sql: &str) -> String {
        format!("shardwright_sys.key_{}({sql})", self.name)
    }

    /// Returns an expression that replaces each character of `sql` with its weight, for LIKE.
    pub fn fold(&self, sql: &str) -> String {
        format!("shardwright_sys.fold_{}({sql})", self.name)
    }

    /// Like [`Self::fold`], for the pattern. The expression fails if it cannot be matched exactly.
    pub fn fold_pattern(&self, sql: &str) -> String {
        let kind = if self.name == UCA { "pattern" } else { "fold" };
        format!("shardwright_sys.{kind}_{}({sql})", self.name)
    }

    /// Returns the characters whose weights [`Self::functions`] needs.
    pub fn repertoire(&self) -> String {
        let ascii = '\u{1}'..'\u{80}';
        match self.charset {
            _ if self.name == UCA => uca::repertoire(),
            _ if self.name.ends_with("_bin") => String::new(),
            Charset::Ascii => ascii.collect(),
            Charset::Latin1 => ascii
                .chain(LATIN1_EXTRA.chars())
                .chain('\u{a0}'..='\u{ff}')
                .collect(),
            Charset::Utf8mb3 | Charset::Utf8mb4 => ('\u{1}'..='\u{ffff}').collect(),
        }
    }

    /// Returns the statements that define the functions behind [`Self::key`] and [`Self::fold`]. `weights` is
    /// the WEIGHT_STRING of the repertoire; `None` if it is not as expected for this collation.
    pub fn functions(&self, weights: &[u8]) -> Option<String> {
        let bodies = if self.name == UCA {
            uca::bodies(weights)?
        } else {
            self.bodies(weights)?
        };
        let function = |(kind, body): &(&str, String)| {
            format!(
                "CREATE OR REPLACE FUNCTION shardwright_sys.{kind}_{}(s text) RETURNS text LANGUAGE plpgsql \
                 IMMUTABLE STRICT PARALLEL SAFE COST 20 AS {};",
                self.name,
                literal(body)
            )
        };
        Some(bodies.iter().map(function).collect())
    }

    /// Returns the kind and body of each function, for a collation with one weight per character.
    fn bodies(&self, weights: &[u8]) -> Option<Vec<(&'static str, String)>> {
        let repertoire = self.repertoire();
        let count = repertoire.chars().count();
        let width = weights.len().checked_div(count).unwrap_or(1);
        if width == 0 || weights.len() != count * width {
            return None;
        }
        let mut from = String::new();
        let mut to = String::new();
        for (c, weight) in repertoire.chars().zip(weights.chunks(width)) {
            let weight = char::from_u32(weight.iter().fold(0, |n, b| n << 8 | u32::from(*b)))?;
            if c.is_ascii() && weight != c.to_ascii_uppercase() {
                return None;
            }
            if weight != c {
                from.push(c);
                to.push(weight);
            }
        }
        let folded = if count == 0 {
            "s".to_string()
        } else {
            format!(
                "CASE WHEN octet_length(s) = char_length(s) THEN upper(s COLLATE \"C\") ELSE translate(\
                 regexp_replace(s, '[^\\u0001-\\uFFFF]', chr(65533), 'g'), {}, {}) END",
                literal(&from),
                literal(&to)
            )
        };
        // Strings compare as if padded with spaces. So the end sorts above a space that precedes a control
        // character, and below any other space.
        let key = format!(
            "s := rtrim({folded}, ' '); IF s COLLATE \"C\" ~ '[\\x01-\\x1f]' THEN \
             s := regexp_replace(s COLLATE \"C\", ' (?= *[\\x01-\\x1f])', ' ' || chr(1), 'g'); END IF; \
             RETURN s || ' ' || chr(2);"
        );
        Some(vec![
            ("fold", format!("BEGIN RETURN {folded}; END")),
            ("key", format!("BEGIN {key} END")),
        ])
    }
}
