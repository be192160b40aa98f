//! Statement digests: statements normalized by removing their literals.

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;
use std::cell::Cell;
use std::fmt;
use std::hash::Hasher;
use std::str::FromStr;
use std::sync::Arc;

/// Separates database and SQL in the hash input; never occurs in UTF-8.
const SEPARATOR: u8 = 0xff;

/// Maximum displayed length of a statement, in bytes.
pub const DISPLAY_BYTES_MAX: usize = 1_000;
/// Suffix of a truncated statement.
const ELLIPSIS: &str = " ...";

/// Truncates a statement for display.
pub fn truncate_for_display(mut text: String) -> String {
    if text.len() > DISPLAY_BYTES_MAX {
        let mut ends = (0..=DISPLAY_BYTES_MAX).rev();
        let end = ends.find(|n| text.is_char_boundary(*n));
        text.truncate(end.unwrap_or(0));
        text.push_str(ELLIPSIS);
    }
    text
}

/// Identifies a digest; identical on every proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct DigestId(pub u64);

impl fmt::Display for DigestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<DigestId> for String {
    fn from(id: DigestId) -> String {
        id.to_string()
    }
}

/// A string that is not a [`DigestId`]; holds its first characters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid digest {0}: expected 16 hexadecimal digits")]
pub struct ParseDigestError(String);

impl FromStr for DigestId {
    type Err = ParseDigestError;

    fn from_str(text: &str) -> Result<Self, ParseDigestError> {
        let digits = text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
        let number = u64::from_str_radix(text, 16).ok().filter(|_| digits);
        number
            .map(DigestId)
            .ok_or_else(|| ParseDigestError(text.chars().take(40).collect()))
    }
}

impl TryFrom<String> for DigestId {
    type Error = ParseDigestError;

    fn try_from(text: String) -> Result<Self, ParseDigestError> {
        text.parse()
    }
}

/// A digest, as stored with a cached plan.
#[derive(Debug, PartialEq, Eq)]
pub struct Digest {
    /// Digest id.
    pub id: DigestId,
    /// The current database; empty for none.
    pub database: Box<str>,
    /// The normalized statement, truncated for display.
    pub text: Arc<str>,
    /// Cached index of this digest in the digest table.
    pub(crate) index: Cell<u32>,
}

impl Digest {
    /// Creates the digest of a normalized statement.
    pub fn new(database: &str, text: String) -> Self {
        let mut hasher = SipHasher24::new();
        hasher.write(database.as_bytes());
        hasher.write_u8(SEPARATOR);
        hasher.write(text.as_bytes());
        Self {
            id: DigestId(hasher.finish()),
            database: database.into(),
            text: truncate_for_display(text).into(),
            index: Cell::new(0),
        }
    }

    /// Memory usage in bytes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.database.len() + self.text.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_stable_and_parse() {
        let d = Digest::new("shop", "SELECT ?".to_string());
        // Proxies of all versions must agree.
        assert_eq!(d.id.to_string().len(), 16);
        assert_eq!(d.id, Digest::new("shop", "SELECT ?".to_string()).id);
        assert_ne!(d.id, Digest::new("", "shopSELECT ?".to_string()).id);
        assert_eq!(d.id.to_string().parse(), Ok(d.id));
        let long = |end: &str| Digest::new("", "a, ".repeat(1_000) + end);
        assert_ne!(
            long("b").id,
            long("c").id,
            "the truncated part also affects the id"
        );
        assert_eq!(long("b").text.len(), DISPLAY_BYTES_MAX + ELLIPSIS.len());
        for bad in ["", "1", "+23456789abcdef0", "<script>alert(1)</script>"] {
            assert!(bad.parse::<DigestId>().is_err(), "{bad}");
        }
    }
}
