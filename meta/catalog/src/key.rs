//! Sharding key values: from literals and parameters to something that hashes and compares exactly.

use crate::temporal::DateTime;
use crate::text::TextRule;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// Whole numbers beyond this differ as strings but not as doubles.
const EXACT_DOUBLE: i128 = 1 << 53;
/// Decimals of so many digits are different doubles if they differ.
const EXACT_DOUBLE_DIGITS: usize = 15;

/// The type of a key column, as far as values and comparisons go.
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
        /// Digits in all.
        precision: u8,
        /// Digits behind the point.
        scale: u8,
    },
    /// DATE.
    Date,
    /// DATETIME(fsp).
    DateTime {
        /// Fractional digits.
        fsp: u8,
    },
    /// CHAR or VARCHAR.
    Text {
        /// How it compares.
        rule: TextRule,
        /// Its collation, for people and for checks.
        collation: String,
        /// Longest value in characters.
        chars: u32,
    },
    /// VARBINARY.
    Bytes {
        /// Longest value in bytes.
        len: u32,
    },
    /// BINARY: a shorter value is stored with zeros behind it.
    Binary {
        /// Length of every value in bytes.
        len: u32,
    },
    /// UUID. Servers sort them in ways of their own: they are only equal or not.
    Uuid,
}

/// A value of a key column in canonical form; order is the column's order, NULL first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyValue {
    /// NULL.
    Null,
    /// Integers, and decimals scaled to whole numbers.
    Number(i128),
    /// Dates and date-times.
    Time(DateTime),
    /// Folded text or bytes.
    Bytes(Vec<u8>),
}

/// What a value is for: the server converts differently when it compares and when it stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// `column = value`
    Compare,
    /// INSERT of the value.
    Store,
}

/// The value's place cannot be told without the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unroutable(pub &'static str);

const WRONG_CLASS: Unroutable =
    Unroutable("it is of another type than the column, and the server's conversion decides");
const OUT_OF_RANGE: Unroutable = Unroutable("it is out of the column's range");
const TOO_LONG: Unroutable = Unroutable("it is longer than the column");
const MAY_BE_CONVERTED: Unroutable =
    Unroutable("use UTF-8 or a hexadecimal literal for binary keys");
const NO_UTF8: Unroutable = Unroutable("it is no UTF-8");

/// True if a column of so many characters does not take the text; trailing spaces are cut.
fn is_longer(text: &str, chars: u32) -> bool {
    text.trim_end_matches(' ').chars().count() > chars as usize
}

impl KeyType {
    /// True if it takes every value of `other` as it is, and places it alike.
    pub fn covers(&self, other: &KeyType) -> bool {
        let has_room = match (self, other) {
            (KeyType::Integer { min, max }, KeyType::Integer { min: from, max: to }) => {
                min <= from && to <= max
            }
            // Spaces that do not fit are cut: where they count, the length decides where a row goes.
            (KeyType::Text { chars, rule, .. }, KeyType::Text { chars: old, .. }) => {
                old == chars || old < chars && rule.pad_space
            }
            (KeyType::Bytes { len }, KeyType::Bytes { len: old }) => old <= len,
            _ => self == other,
        };
        has_room && self.widest() == other.widest()
    }

    /// From a whole number.
    pub fn from_int(&self, n: i128, usage: Use) -> Result<KeyValue, Unroutable> {
        match self {
            KeyType::Integer { min, max } => {
                if usage == Use::Store && !(*min..=*max).contains(&n) {
                    return Err(OUT_OF_RANGE);
                }
                Ok(KeyValue::Number(n))
            }
            KeyType::Decimal { precision, scale } => {
                let v = n
                    .checked_mul(10i128.pow(u32::from(*scale)))
                    .ok_or(OUT_OF_RANGE)?;
                if usage == Use::Store && v.abs() >= 10i128.pow(u32::from(*precision)) {
                    return Err(OUT_OF_RANGE);
                }
                Ok(KeyValue::Number(v))
            }
            KeyType::Text { .. } if usage == Use::Store => {
                self.from_text(n.to_string().as_bytes(), true, usage)
            }
            _ => Err(WRONG_CLASS),
        }
    }

    /// From a decimal number's text, sign included.
    pub fn from_decimal(&self, text: &str, usage: Use) -> Result<KeyValue, Unroutable> {
        let (precision, scale) = match self {
            KeyType::Decimal { precision, scale } => (precision, scale),
            KeyType::Integer { .. } => {
                let whole = without_zero_fraction(text);
                let n = whole.parse().map_err(|_| WRONG_CLASS)?;
                return self.from_int(n, usage);
            }
            // A server compares text and numbers as doubles: '5', '5.0' and '05' are all equal to 5.
            KeyType::Text { .. } if usage == Use::Store && is_printed_decimal(text) => {
                return self.from_text(text.as_bytes(), true, usage);
            }
            _ => return Err(WRONG_CLASS),
        };
        let (whole, frac) = text.split_once('.').unwrap_or((text, ""));
        let frac = frac.trim_end_matches('0');
        if frac.len() > usize::from(*scale) {
            return Err(Unroutable(
                "it has more digits behind the point than the column",
            ));
        }
        let digits = format!("{whole}{frac:0<width$}", width = usize::from(*scale));
        let v: i128 = digits.parse().map_err(|_| WRONG_CLASS)?;
        if v.abs() >= 10i128.pow(u32::from(*precision)) {
            return Err(OUT_OF_RANGE);
        }
        Ok(KeyValue::Number(v))
    }

    /// From a string; `utf8` tells whether bytes beyond ASCII are UTF-8.
    pub fn from_text(&self, s: &[u8], utf8: bool, usage: Use) -> Result<KeyValue, Unroutable> {
        let is_sent_as_it_is = s.is_ascii() || utf8 && std::str::from_utf8(s).is_ok();
        match self {
            KeyType::Integer { .. } => {
                let n = canonical_int(s).ok_or(WRONG_CLASS)?;
                if usage == Use::Compare && n.abs() >= EXACT_DOUBLE {
                    return Err(WRONG_CLASS);
                }
                self.from_int(n, usage)
            }
            KeyType::Decimal { .. } => match std::str::from_utf8(s) {
                Ok(t) if is_plain_decimal(t) && self.is_one_double(t, usage) => {
                    self.from_decimal(t, usage)
                }
                _ => Err(WRONG_CLASS),
            },
            KeyType::Date | KeyType::DateTime { .. } => {
                let d = std::str::from_utf8(s).ok().and_then(DateTime::parse);
                self.from_datetime(d.ok_or(Unroutable("it is no date in full spelling"))?)
            }
            KeyType::Text { rule, chars, .. } => {
                if !utf8 && !s.is_ascii() {
                    return Err(Unroutable("the connection's character set is not UTF-8"));
                }
                let text = std::str::from_utf8(s).map_err(|_| NO_UTF8)?;
                if usage == Use::Store && is_longer(text, *chars) {
                    return Err(TOO_LONG);
                }
                // Spaces that do not fit are cut when it is stored.
                let end = text.char_indices().nth(*chars as usize).map(|(at, _)| at);
                let kept = end.filter(|_| usage == Use::Store).unwrap_or(s.len());
                let bytes = rule.canonical(&s[..kept]).map_err(Unroutable)?;
                Ok(KeyValue::Bytes(bytes))
            }
            KeyType::Bytes { len } => {
                if !is_sent_as_it_is {
                    return Err(MAY_BE_CONVERTED);
                }
                if usage == Use::Store && s.len() > *len as usize {
                    return Err(TOO_LONG);
                }
                Ok(KeyValue::Bytes(s.to_vec()))
            }
            KeyType::Binary { .. } if is_sent_as_it_is => self.from_hex(s.to_vec(), usage),
            KeyType::Binary { .. } => Err(MAY_BE_CONVERTED),
            KeyType::Uuid => uuid_text(s).ok_or(Unroutable("it is no UUID in full spelling")),
        }
    }

    /// From a text beyond ASCII under a collation that folds, with its canonical form by its weights.
    pub fn from_weighed(
        &self,
        text: &[u8],
        canonical: &[u8],
        usage: Use,
    ) -> Result<KeyValue, Unroutable> {
        let KeyType::Text { chars, rule, .. } = self else {
            return Err(WRONG_CLASS);
        };
        let text = std::str::from_utf8(text).map_err(|_| NO_UTF8)?;
        // The weights are those of the whole text, and spaces that do not fit count for some collations.
        let is_cut = !rule.pad_space && text.chars().count() > *chars as usize;
        match usage == Use::Store && (is_cut || is_longer(text, *chars)) {
            true => Err(TOO_LONG),
            false => {
                // Made by the rule of the collation, which may keep spaces that the column does not.
                let end = canonical
                    .iter()
                    .rposition(|b| *b != b' ' || !rule.pad_space);
                let kept = canonical.get(..end.map_or(0, |i| i + 1));
                Ok(KeyValue::Bytes(kept.unwrap_or_default().to_vec()))
            }
        }
    }

    /// From bytes written as a hexadecimal literal.
    pub fn from_hex(&self, bytes: Vec<u8>, usage: Use) -> Result<KeyValue, Unroutable> {
        match self {
            KeyType::Bytes { len } if usage == Use::Compare || bytes.len() <= *len as usize => {
                Ok(KeyValue::Bytes(bytes))
            }
            KeyType::Bytes { .. } => Err(TOO_LONG),
            // A comparison sees the zeros.
            KeyType::Binary { .. } if usage == Use::Compare => Ok(KeyValue::Bytes(bytes)),
            KeyType::Binary { len } if bytes.len() <= *len as usize => {
                let mut stored = bytes;
                stored.resize(*len as usize, 0);
                Ok(KeyValue::Bytes(stored))
            }
            KeyType::Binary { .. } => Err(TOO_LONG),
            KeyType::Uuid if bytes.len() == UUID_BYTES => {
                let digits: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
                uuid_text(digits.as_bytes()).ok_or(WRONG_CLASS)
            }
            _ => Err(WRONG_CLASS),
        }
    }

    /// From a floating-point number: only whole ones, for number columns.
    pub fn from_double(&self, d: f64, usage: Use) -> Result<KeyValue, Unroutable> {
        let whole = d.fract() == 0.0 && d.abs() < EXACT_DOUBLE as f64;
        match self {
            KeyType::Integer { .. } | KeyType::Decimal { .. }
                if whole && self.is_one_double("", usage) =>
            {
                self.from_int(d as i128, usage)
            }
            _ => Err(WRONG_CLASS),
        }
    }

    /// False if a server that compares the column's values and this text as doubles finds different ones
    /// equal. What it stores is not compared.
    fn is_one_double(&self, text: &str, usage: Use) -> bool {
        let digits = match self {
            KeyType::Decimal { precision, .. } => text.len().max(usize::from(*precision)),
            _ => text.len(),
        };
        usage == Use::Store || digits <= EXACT_DOUBLE_DIGITS
    }

    /// From a date or date-time.
    pub fn from_datetime(&self, d: DateTime) -> Result<KeyValue, Unroutable> {
        match self {
            KeyType::Date if d.micros == 0 => Ok(KeyValue::Time(d)),
            KeyType::DateTime { fsp } if d.fits(*fsp) => Ok(KeyValue::Time(d)),
            KeyType::Date => Err(Unroutable("it has a time of day and the column has none")),
            KeyType::DateTime { .. } => {
                Err(Unroutable("it has more fractional digits than the column"))
            }
            _ => Err(WRONG_CLASS),
        }
    }

    /// The canonical text that is hashed; a server computes the same from its column.
    pub(crate) fn hash_text(&self, value: &KeyValue, out: &mut HashText) {
        match (self, value) {
            (_, KeyValue::Null) => {}
            (KeyType::Decimal { scale, .. }, KeyValue::Number(n)) => {
                out.put(decimal_text(*n, *scale).as_bytes());
            }
            (_, KeyValue::Number(n)) => out.put(itoa::Buffer::new().format(*n).as_bytes()),
            (KeyType::DateTime { fsp }, KeyValue::Time(t)) => {
                out.put(t.text(*fsp).as_bytes());
            }
            (_, KeyValue::Time(t)) => out.put(t.date_text().as_bytes()),
            (_, KeyValue::Bytes(b)) => out.put(b),
        }
    }

    /// True if equal values of both types hash and compare alike: their widest types are the same.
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

    /// The widest type whose values hash and compare as those of this one: columns with one widest type
    /// have equal values in one place.
    pub(crate) fn widest(&self) -> KeyType {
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

/// A UUID as servers print it, from its usual spelling or from digits alone.
fn uuid_text(s: &[u8]) -> Option<KeyValue> {
    const HYPHENS: [usize; 4] = [8, 13, 18, 23];
    let digits: Vec<u8> = match s.len() {
        36 if HYPHENS.iter().all(|at| s[*at] == b'-') => {
            s.iter().copied().filter(|b| *b != b'-').collect()
        }
        32 => s.to_vec(),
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

/// Digits with an optional minus, no leading zeros: the text a server prints for an integer.
fn canonical_int(s: &[u8]) -> Option<i128> {
    let text = std::str::from_utf8(s).ok()?;
    let n: i128 = text.parse().ok()?;
    (n.to_string() == text).then_some(n)
}

fn is_plain_decimal(t: &str) -> bool {
    let t = t.strip_prefix('-').unwrap_or(t);
    !t.is_empty() && t.bytes().all(|b| b.is_ascii_digit() || b == b'.') && !t.starts_with('.')
}

/// `5.00` is 5.
fn without_zero_fraction(text: &str) -> &str {
    match text.split_once('.') {
        Some((whole, frac)) if frac.bytes().all(|b| b == b'0') => whole,
        _ => text,
    }
}

/// True for the text that a server makes of a decimal: no leading zeros, a digit before the point, no -0.
fn is_printed_decimal(t: &str) -> bool {
    let digits = t.strip_prefix('-').unwrap_or(t);
    let (whole, frac) = digits.split_once('.').unwrap_or((digits, "0"));
    let are_digits = |s: &str| !s.is_empty() && s.bytes().all(|b| b.is_ascii_digit());
    let is_zero = digits.bytes().all(|b| matches!(b, b'0' | b'.'));
    are_digits(whole)
        && are_digits(frac)
        // A server cuts what no DECIMAL has room for.
        && whole.len() + frac.len() <= 65
        && (whole == "0" || !whole.starts_with('0'))
        && !(is_zero && t.starts_with('-'))
}

/// The text of a key that is hashed; short ones need no allocation.
#[derive(Debug, Clone, Default)]
pub struct HashText(SmallVec<[u8; 64]>);

impl HashText {
    /// Appends bytes.
    pub fn put(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

fn decimal_text(n: i128, scale: u8) -> String {
    if scale == 0 {
        return n.to_string();
    }
    let digits = format!(
        "{:0>width$}",
        n.unsigned_abs(),
        width = usize::from(scale) + 1
    );
    let (whole, frac) = digits.split_at(digits.len() - usize::from(scale));
    format!("{}{whole}.{frac}", if n < 0 { "-" } else { "" })
}

#[cfg(test)]
mod tests;
