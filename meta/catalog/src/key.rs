//! Converts literals and parameters to canonical sharding key values that hash and compare exactly.

use crate::temporal::DateTime;
use crate::text::TextRule;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// Integers from this magnitude on may differ as strings but be equal as doubles.
const EXACT_DOUBLE: i128 = 1 << 53;
/// Distinct decimals with at most this many digits convert to distinct doubles.
const EXACT_DOUBLE_DIGITS: usize = 15;

/// The type of a sharding key column, reduced to what affects its values and comparisons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyType {
    /// Any integer type.
    Integer {
        /// Smallest value.
        min: i128,
        /// Largest value.
        max: i128,
    },
    /// DECIMAL(p, s).
    Decimal {
        /// Total number of digits.
        precision: u8,
        /// Digits after the decimal point.
        scale: u8,
    },
    /// DATE.
    Date,
    /// DATETIME(fsp).
    DateTime {
        /// Fractional digits.
        fsp: u8,
    },
    /// TIMESTAMP(fsp). Key values and the bounds of rules are in UTC, whatever the session's time zone.
    Timestamp {
        /// Fractional digits.
        fsp: u8,
    },
    /// CHAR or VARCHAR.
    Text {
        /// Comparison rules of the collation.
        rule: TextRule,
        /// Collation name, for messages and compatibility checks.
        collation: String,
        /// Maximum length in characters.
        chars: u32,
    },
    /// VARBINARY.
    Bytes {
        /// Maximum length in bytes.
        len: u32,
    },
    /// BINARY: shorter values are padded with zero bytes.
    Binary {
        /// Length of every value in bytes.
        len: u32,
    },
    /// UUID. Only equality is supported, because servers differ in how they sort UUIDs.
    Uuid,
}

/// A key column value in canonical form. Sorts in the column's order, with NULL first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyValue {
    /// NULL.
    Null,
    /// An integer, or a decimal scaled to an integer.
    Number(i128),
    /// A DATE, a DATETIME, or a TIMESTAMP in UTC.
    Time(DateTime),
    /// A case-folded string, or bytes.
    Bytes(Vec<u8>),
}

/// How a value is used. The server converts values differently for comparison and for storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUsage {
    /// The value is compared, as in `column = value`.
    Compare,
    /// The value is stored, as in INSERT.
    Store,
}

/// What the non-ASCII bytes of a string are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyEncoding {
    /// UTF-8.
    Utf8,
    /// Another character set, which a server may convert.
    Other,
}

impl KeyEncoding {
    /// Returns `Utf8` if `is_utf8`, and otherwise `Other`.
    pub fn utf8_if(is_utf8: bool) -> Self {
        if is_utf8 { Self::Utf8 } else { Self::Other }
    }
}

/// The reason why the shard for a value cannot be determined without asking a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unroutable(pub &'static str);

const TYPE_MISMATCH: Unroutable = Unroutable(
    "its type differs from the column's, and the result depends on the server's conversion",
);
const OUT_OF_RANGE: Unroutable = Unroutable("it is out of the column's range");
const TOO_LONG: Unroutable = Unroutable("it is longer than the column");
const MAY_BE_CONVERTED: Unroutable =
    Unroutable("use UTF-8 or a hexadecimal literal for binary keys");
const INVALID_UTF8: Unroutable = Unroutable("it is not valid UTF-8");

/// Returns true if `text` does not fit into `chars` characters. Trailing spaces do not count, because they
/// are truncated.
fn exceeds_length(text: &str, chars: u32) -> bool {
    text.trim_end_matches(' ').chars().count() > chars as usize
}

impl KeyType {
    /// Returns true if this type accepts every value of `other` unchanged and routes it to the same
    /// partition.
    pub fn covers(&self, other: &KeyType) -> bool {
        let fits = match (self, other) {
            (KeyType::Integer { min, max }, KeyType::Integer { min: from, max: to }) => {
                min <= from && to <= max
            }
            // Excess trailing spaces are truncated. Under a NO PAD collation, the column length therefore
            // affects routing.
            (KeyType::Text { chars, rule, .. }, KeyType::Text { chars: old, .. }) => {
                old == chars || old < chars && rule.pad_space
            }
            (KeyType::Bytes { len }, KeyType::Bytes { len: old }) => old <= len,
            _ => self == other,
        };
        fits && self.widest() == other.widest()
    }

    /// Converts an integer to a key value.
    pub fn from_int(&self, number: i128, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        match self {
            KeyType::Integer { min, max } => {
                if usage == KeyUsage::Store && !(*min..=*max).contains(&number) {
                    return Err(OUT_OF_RANGE);
                }
                Ok(KeyValue::Number(number))
            }
            KeyType::Decimal { precision, scale } => {
                let scaled = number
                    .checked_mul(10i128.pow(u32::from(*scale)))
                    .ok_or(OUT_OF_RANGE)?;
                if usage == KeyUsage::Store && scaled.abs() >= 10i128.pow(u32::from(*precision)) {
                    return Err(OUT_OF_RANGE);
                }
                Ok(KeyValue::Number(scaled))
            }
            KeyType::Text { .. } if usage == KeyUsage::Store => {
                self.from_text(number.to_string().as_bytes(), usage)
            }
            _ => Err(TYPE_MISMATCH),
        }
    }

    /// Converts the text of a decimal number, including its sign, to a key value.
    pub fn from_decimal(&self, text: &str, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        let (precision, scale) = match self {
            KeyType::Decimal { precision, scale } => (precision, scale),
            KeyType::Integer { .. } => {
                let whole = without_zero_fraction(text);
                let n = whole.parse().map_err(|_| TYPE_MISMATCH)?;
                return self.from_int(n, usage);
            }
            // A server compares strings with numbers as doubles: '5', '5.0' and '05' are all equal to 5.
            KeyType::Text { .. } if usage == KeyUsage::Store && is_printed_decimal(text) => {
                return self.from_text(text.as_bytes(), usage);
            }
            _ => return Err(TYPE_MISMATCH),
        };
        let (whole, frac) = text.split_once('.').unwrap_or((text, ""));
        let frac = frac.trim_end_matches('0');
        if frac.len() > usize::from(*scale) {
            return Err(Unroutable("it has more decimal places than the column"));
        }
        let digits = format!("{whole}{frac:0<width$}", width = usize::from(*scale));
        let v: i128 = digits.parse().map_err(|_| TYPE_MISMATCH)?;
        if v.abs() >= 10i128.pow(u32::from(*precision)) {
            return Err(OUT_OF_RANGE);
        }
        Ok(KeyValue::Number(v))
    }

    /// Converts a UTF-8 string to a key value. A TIMESTAMP is read as UTC.
    pub fn from_text(&self, text: &[u8], usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        self.from_encoded(text, KeyEncoding::Utf8, usage)
    }

    /// Converts a string in the given encoding to a key value. A TIMESTAMP is read as UTC.
    pub fn from_encoded(
        &self,
        bytes: &[u8],
        encoding: KeyEncoding,
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        let is_utf8 = encoding == KeyEncoding::Utf8;
        let is_unconverted = bytes.is_ascii() || is_utf8 && std::str::from_utf8(bytes).is_ok();
        match self {
            KeyType::Integer { .. } => {
                let n = canonical_int(bytes).ok_or(TYPE_MISMATCH)?;
                if usage == KeyUsage::Compare && n.abs() >= EXACT_DOUBLE {
                    return Err(TYPE_MISMATCH);
                }
                self.from_int(n, usage)
            }
            KeyType::Decimal { .. } => match std::str::from_utf8(bytes) {
                Ok(t) if is_plain_decimal(t) && self.is_exact_as_double(t, usage) => {
                    self.from_decimal(t, usage)
                }
                _ => Err(TYPE_MISMATCH),
            },
            KeyType::Date | KeyType::DateTime { .. } | KeyType::Timestamp { .. } => {
                let d = std::str::from_utf8(bytes).ok().and_then(DateTime::parse);
                self.from_datetime(d.ok_or(Unroutable("it is not a date in the form YYYY-MM-DD"))?)
            }
            KeyType::Text { rule, chars, .. } => {
                if !is_utf8 && !bytes.is_ascii() {
                    return Err(Unroutable("the connection's character set is not UTF-8"));
                }
                let text = std::str::from_utf8(bytes).map_err(|_| INVALID_UTF8)?;
                if usage == KeyUsage::Store && exceeds_length(text, *chars) {
                    return Err(TOO_LONG);
                }
                // Excess trailing spaces are truncated when the value is stored.
                let end = text.char_indices().nth(*chars as usize).map(|(at, _)| at);
                let stored_len = end
                    .filter(|_| usage == KeyUsage::Store)
                    .unwrap_or(bytes.len());
                let canonical = rule.canonical(&bytes[..stored_len]).map_err(Unroutable)?;
                Ok(KeyValue::Bytes(canonical))
            }
            KeyType::Bytes { len } => {
                if !is_unconverted {
                    return Err(MAY_BE_CONVERTED);
                }
                if usage == KeyUsage::Store && bytes.len() > *len as usize {
                    return Err(TOO_LONG);
                }
                Ok(KeyValue::Bytes(bytes.to_vec()))
            }
            KeyType::Binary { .. } if is_unconverted => self.from_hex(bytes.to_vec(), usage),
            KeyType::Binary { .. } => Err(MAY_BE_CONVERTED),
            KeyType::Uuid => {
                uuid_text(bytes).ok_or(Unroutable("it is not a UUID in standard form"))
            }
        }
    }

    /// Converts a non-ASCII string under a case-insensitive collation to a key value. `canonical` is the form
    /// derived from its collation weights.
    pub fn from_weights(
        &self,
        text: &[u8],
        canonical: &[u8],
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        let KeyType::Text { chars, rule, .. } = self else {
            return Err(TYPE_MISMATCH);
        };
        let text = std::str::from_utf8(text).map_err(|_| INVALID_UTF8)?;
        // The weights cover the untruncated string, and excess trailing spaces matter under NO PAD
        // collations.
        let is_truncated = !rule.pad_space && text.chars().count() > *chars as usize;
        if usage == KeyUsage::Store && (is_truncated || exceeds_length(text, *chars)) {
            Err(TOO_LONG)
        } else {
            // `canonical` follows the collation, which may keep trailing spaces that the column drops.
            let end = canonical
                .iter()
                .rposition(|b| *b != b' ' || !rule.pad_space);
            let trimmed = canonical.get(..end.map_or(0, |i| i + 1));
            Ok(KeyValue::Bytes(trimmed.unwrap_or_default().to_vec()))
        }
    }

    /// Converts the bytes of a hexadecimal literal to a key value.
    pub fn from_hex(&self, bytes: Vec<u8>, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        match self {
            KeyType::Bytes { len }
                if usage == KeyUsage::Compare || bytes.len() <= *len as usize =>
            {
                Ok(KeyValue::Bytes(bytes))
            }
            KeyType::Bytes { .. } => Err(TOO_LONG),
            // A comparison does not pad the value with zero bytes.
            KeyType::Binary { .. } if usage == KeyUsage::Compare => Ok(KeyValue::Bytes(bytes)),
            KeyType::Binary { len } if bytes.len() <= *len as usize => {
                let mut stored = bytes;
                stored.resize(*len as usize, 0);
                Ok(KeyValue::Bytes(stored))
            }
            KeyType::Binary { .. } => Err(TOO_LONG),
            KeyType::Uuid if bytes.len() == UUID_BYTES => {
                let digits = hex::encode(bytes);
                uuid_text(digits.as_bytes()).ok_or(TYPE_MISMATCH)
            }
            _ => Err(TYPE_MISMATCH),
        }
    }

    /// Converts a floating-point number to a key value. Supports only integral values and numeric columns.
    pub fn from_double(&self, number: f64, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        let whole = number.fract() == 0.0 && number.abs() < EXACT_DOUBLE as f64;
        match self {
            KeyType::Integer { .. } | KeyType::Decimal { .. }
                if whole && self.is_exact_as_double("", usage) =>
            {
                self.from_int(number as i128, usage)
            }
            _ => Err(TYPE_MISMATCH),
        }
    }

    /// Returns false if a server that compares the column with `text` as doubles could find different values
    /// equal. Always true for values that are stored.
    fn is_exact_as_double(&self, text: &str, usage: KeyUsage) -> bool {
        let digits = match self {
            KeyType::Decimal { precision, .. } => text.len().max(usize::from(*precision)),
            _ => text.len(),
        };
        usage == KeyUsage::Store || digits <= EXACT_DOUBLE_DIGITS
    }

    /// Converts a date or datetime to a key value. For a TIMESTAMP, `date_time` is in UTC.
    pub fn from_datetime(&self, date_time: DateTime) -> Result<KeyValue, Unroutable> {
        match (self, self.fractional_digits()) {
            (KeyType::Date, _) if date_time.micros == 0 => Ok(KeyValue::Time(date_time)),
            (KeyType::Date, _) => Err(Unroutable("it has a time part and the column has none")),
            (_, Some(fsp)) if date_time.fits(fsp) => Ok(KeyValue::Time(date_time)),
            (_, Some(_)) => Err(Unroutable("it has more fractional digits than the column")),
            (_, None) => Err(TYPE_MISMATCH),
        }
    }

    /// Returns the fractional digits of a DATETIME or TIMESTAMP; `None` for other types.
    pub fn fractional_digits(&self) -> Option<u8> {
        match self {
            KeyType::DateTime { fsp } | KeyType::Timestamp { fsp } => Some(*fsp),
            _ => None,
        }
    }

    /// Appends the canonical text that is hashed. A server can compute the same text from the column.
    pub(crate) fn hash_text(&self, value: &KeyValue, out: &mut HashText) {
        match (self, value) {
            (_, KeyValue::Null) => {}
            (KeyType::Decimal { scale, .. }, KeyValue::Number(n)) => {
                out.put(decimal_text(*n, *scale).as_bytes());
            }
            (_, KeyValue::Number(n)) => out.put(itoa::Buffer::new().format(*n).as_bytes()),
            (KeyType::DateTime { fsp } | KeyType::Timestamp { fsp }, KeyValue::Time(t)) => {
                out.put(t.text(*fsp).as_bytes());
            }
            (_, KeyValue::Time(t)) => out.put(t.date_text().as_bytes()),
            (_, KeyValue::Bytes(b)) => out.put(b),
        }
    }

    /// Returns true if equal values of both types hash and compare alike, that is, if their widest types are
    /// equal.
    pub fn is_compatible(&self, other: &KeyType) -> bool {
        match (self, other) {
            (KeyType::Integer { .. }, KeyType::Integer { .. }) => true,
            (
                KeyType::Text {
                    collation: a,
                    rule: x,
                    ..
                },
                KeyType::Text {
                    collation: b,
                    rule: y,
                    ..
                },
            ) => (a, x) == (b, y),
            (
                KeyType::Bytes { .. } | KeyType::Binary { .. },
                KeyType::Bytes { .. } | KeyType::Binary { .. },
            ) => true,
            (a, b) => a == b,
        }
    }

    /// Returns the widest type whose values hash and compare like this type's. Columns with the same widest
    /// type route equal values to the same partition.
    pub fn widest(&self) -> KeyType {
        match self {
            KeyType::Integer { .. } => KeyType::Integer {
                min: i64::MIN.into(),
                max: u64::MAX.into(),
            },
            KeyType::Text {
                rule, collation, ..
            } => KeyType::Text {
                rule: *rule,
                collation: collation.clone(),
                chars: u32::MAX,
            },
            KeyType::Bytes { .. } | KeyType::Binary { .. } => KeyType::Bytes { len: u32::MAX },
            other => other.clone(),
        }
    }
}

const UUID_BYTES: usize = 16;

/// Parses a UUID, with or without hyphens, into the form that servers print.
fn uuid_text(text: &[u8]) -> Option<KeyValue> {
    const HYPHENS: [usize; 4] = [8, 13, 18, 23];
    let digits: Vec<u8> = match text.len() {
        36 if HYPHENS.iter().all(|at| text[*at] == b'-') => {
            text.iter().copied().filter(|b| *b != b'-').collect()
        }
        32 => text.to_vec(),
        _ => return None,
    };
    if digits.len() != 2 * UUID_BYTES || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let mut out = Vec::with_capacity(36);
    for (n, digit) in digits.iter().enumerate() {
        if [8, 12, 16, 20].contains(&n) {
            out.push(b'-');
        }
        out.push(digit.to_ascii_lowercase());
    }
    Some(KeyValue::Bytes(out))
}

/// Parses an integer in the form that a server prints: an optional minus sign and no leading zeros.
fn canonical_int(s: &[u8]) -> Option<i128> {
    let text = std::str::from_utf8(s).ok()?;
    let n: i128 = text.parse().ok()?;
    (n.to_string() == text).then_some(n)
}

fn is_plain_decimal(t: &str) -> bool {
    let t = t.strip_prefix('-').unwrap_or(t);
    !t.is_empty() && t.bytes().all(|b| b.is_ascii_digit() || b == b'.') && !t.starts_with('.')
}

/// Strips a fraction of zeros: `5.00` becomes `5`.
fn without_zero_fraction(text: &str) -> &str {
    match text.split_once('.') {
        Some((whole, frac)) if frac.bytes().all(|b| b == b'0') => whole,
        _ => text,
    }
}

/// Returns true if `text` is a decimal as a server prints it: no leading zeros, a digit before the point, and
/// no -0.
fn is_printed_decimal(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, frac) = digits.split_once('.').unwrap_or((digits, "0"));
    let are_digits = |s: &str| !s.is_empty() && s.bytes().all(|b| b.is_ascii_digit());
    let is_zero = digits.bytes().all(|b| matches!(b, b'0' | b'.'));
    are_digits(whole)
        && are_digits(frac)
        // A server truncates digits beyond the maximum precision of DECIMAL.
        && whole.len() + frac.len() <= 65
        && (whole == "0" || !whole.starts_with('0'))
        && !(is_zero && text.starts_with('-'))
}

/// A buffer for the canonical text of a key. Short keys need no allocation.
#[derive(Debug, Clone, Default)]
pub struct HashText(SmallVec<[u8; 64]>);

impl HashText {
    /// Appends bytes.
    pub fn put(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Returns the buffered bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Formats a DECIMAL key value, which is scaled to an integer.
pub fn decimal_text(scaled: i128, scale: u8) -> String {
    if scale == 0 {
        return scaled.to_string();
    }
    let digits = format!(
        "{:0>width$}",
        scaled.unsigned_abs(),
        width = usize::from(scale) + 1
    );
    let (whole, frac) = digits.split_at(digits.len() - usize::from(scale));
    format!("{}{whole}.{frac}", if scaled < 0 { "-" } else { "" })
}

#[cfg(test)]
mod tests;
