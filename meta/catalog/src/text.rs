//! String sharding keys. Strings that are equal under a collation must be routed to the same partition.
//!
//! Source: MariaDB "Collations", verified against a server by `tests/compare`. A `_bin` collation compares
//! code points and ignores trailing spaces unless its name contains `nopad`. The case-insensitive collations
//! listed here agree on printable ASCII: letters are equal regardless of case, and all other characters are
//! distinct. Accented and control characters fold differently in each collation, so their weights
//! are fetched from a server ([`weights`]).

pub mod weights;

use serde::{Deserialize, Serialize};

/// The comparison rules of a string column's collation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextRule {
    /// ASCII letters compare case-insensitively. Only printable ASCII is routed without its weights.
    pub fold_ascii: bool,
    /// Trailing spaces are ignored (PAD SPACE).
    pub pad_space: bool,
    /// Case-folded ASCII sorts in the collation's order, so that range partitions are possible.
    pub ordered: bool,
}

impl TextRule {
    /// Returns the rules of a collation, or `None` if they are not known exactly.
    pub fn of_collation(collation: &str) -> Option<TextRule> {
        let name = collation.to_ascii_lowercase();
        let pad_space = !name.contains("nopad") && !name.contains("0900");
        if name == "binary" {
            return Some(TextRule {
                fold_ascii: false,
                pad_space: false,
                ordered: true,
            });
        }
        if name.ends_with("_bin") {
            return Some(TextRule {
                fold_ascii: false,
                pad_space,
                ordered: true,
            });
        }
        let by_code = [
            "utf8mb4_general_ci",
            "utf8mb3_general_ci",
            "utf8_general_ci",
            "utf8mb4_general_nopad_ci",
            "utf8mb3_general_nopad_ci",
            "latin1_swedish_ci",
            "latin1_swedish_nopad_ci",
            "latin1_general_ci",
            "ascii_general_ci",
            "ascii_general_nopad_ci",
        ];
        if by_code.contains(&name.as_str()) {
            let ordered = name != "latin1_general_ci";
            return Some(TextRule {
                fold_ascii: true,
                pad_space,
                ordered,
            });
        }
        let by_weight = [
            "utf8mb4_unicode_ci",
            "utf8mb3_unicode_ci",
            "utf8_unicode_ci",
            "utf8mb4_unicode_520_ci",
            "utf8mb3_unicode_520_ci",
            "utf8mb4_0900_ai_ci",
            "uca1400_ai_ci",
            "utf8mb4_uca1400_ai_ci",
            "utf8mb3_uca1400_ai_ci",
        ];
        by_weight.contains(&name.as_str()).then_some(TextRule {
            fold_ascii: true,
            pad_space,
            ordered: false,
        })
    }

    /// Returns true if only a server's weights tell which strings equal `value`.
    pub fn needs_weights(self, value: &[u8]) -> bool {
        self.fold_ascii && !value.iter().all(|b| weights::PRINTABLE.contains(b))
    }

    /// Returns `value` without the differences that the collation ignores, or the reason why it cannot be
    /// routed.
    pub fn canonical(self, value: &[u8]) -> Result<Vec<u8>, &'static str> {
        if self.needs_weights(value) {
            return Err("it has characters other than printable ASCII, \
                        whose case folding depends on the collation");
        }
        let mut out = value.to_vec();
        if self.fold_ascii {
            out.make_ascii_uppercase();
        }
        if self.pad_space {
            let len = out.iter().rposition(|b| *b != b' ').map_or(0, |i| i + 1);
            out.truncate(len);
        }
        Ok(out)
    }
}

/// Returns true if a canonical string extends `start`, and yet sorts before it under PAD SPACE.
pub(crate) fn sorts_below_padding(text: &[u8], start: &[u8]) -> bool {
    let rest = text.strip_prefix(start).unwrap_or_default();
    rest.iter().find(|b| **b != b' ').is_some_and(|b| *b < b' ')
}

/// The set of characters that a column's character set can represent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repertoire {
    /// All of Unicode. A `_bin` collation sorts it in UTF-8 byte order.
    Unicode,
    /// Unicode without four-byte characters, sorted in the same order.
    BasicPlane,
    /// Only a server knows the non-ASCII characters and their order.
    Other,
}

impl Repertoire {
    /// Returns the repertoire of a collation's character set.
    pub fn of(collation: &str) -> Self {
        match collation.split('_').next() {
            Some("utf8mb4" | "utf32") => Repertoire::Unicode,
            Some("utf8" | "utf8mb3" | "ucs2") => Repertoire::BasicPlane,
            _ => Repertoire::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_form_follows_the_collation() {
        let ci = TextRule::of_collation("utf8mb4_general_ci").unwrap();
        assert_eq!(ci.canonical(b"Abc  "), ci.canonical(b"aBC"));
        assert!(ci.canonical("é".as_bytes()).is_err());
        let bin = TextRule::of_collation("utf8mb4_bin").unwrap();
        assert_ne!(bin.canonical(b"a"), bin.canonical(b"A"));
        assert_eq!(
            bin.canonical("é ".as_bytes()),
            bin.canonical("é".as_bytes())
        );
        let nopad = TextRule::of_collation("utf8mb4_nopad_bin").unwrap();
        assert_ne!(nopad.canonical(b"a "), nopad.canonical(b"a"));
        assert_eq!(TextRule::of_collation("utf8mb4_german2_ci"), None);
    }
}
