//! Where a routing value comes from, and how it is read for one execution.

mod param;
mod strings;
pub mod text_keys;

use self::strings::has_four_bytes;
use self::text_keys::TextKeys;
use catalog::temporal::DateTime;
use catalog::text::Repertoire;
use catalog::{KeyType, KeyValue, Unroutable, Use};
use sql::LexMode;
use sql::lexer::{Token, TokenKind};
use sql::literal::unescape;

pub use strings::Strings;

/// Place of a value in a statement; the same for all texts with one digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// A literal token, with a minus sign in front if `negated`.
    Literal {
        /// Index of the token.
        token: u32,
        /// A minus sign stands in front.
        negated: bool,
    },
    /// The parameter with this number, from 0.
    Param(u16),
    /// NULL.
    Null,
    /// DATABASE(): the name of the current database. Only information_schema is asked by it.
    Database,
}

/// A parameter as routing sees it; the proxy makes these from the wire.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ParamRef<'a> {
    /// NULL.
    Null,
    /// A whole number.
    Int(i128),
    /// A floating-point number.
    Double(f64),
    /// The digits of a decimal number.
    Decimal(&'a [u8]),
    /// Text.
    Bytes(&'a [u8]),
    /// Bytes that are no text.
    Binary(&'a [u8]),
    /// A date or date-time; `None` if it is none of the calendar.
    DateTime(Option<DateTime>),
    /// Something that never routes (TIME, long data).
    Opaque,
}

/// The values of one execution.
#[derive(Debug, Clone, Copy)]
pub struct Args<'a> {
    /// The statement.
    pub text: &'a [u8],
    /// Its tokens.
    pub tokens: &'a [Token],
    /// How its strings are read.
    pub mode: LexMode,
    /// In which character set they come.
    pub strings: Strings,
    /// Parameters, for prepared statements.
    pub params: &'a [ParamRef<'a>],
    /// Texts whose places servers have said.
    pub text_keys: &'a TextKeys,
}

const NO_PARAM: Unroutable = Unroutable("the parameter was not sent");
const NOT_WEIGHED: Unroutable = Unroutable("no server has said how its collation weighs it");
const NOT_ASKED: Unroutable = Unroutable("no server has said whether its column has its letters");
const NOT_IN_CONNECTION: Unroutable =
    Unroutable("the connection's character set, utf8mb3, has no letters of four bytes");
const NOT_IN_COLUMN: Unroutable =
    Unroutable("its column's character set has no letters of four bytes");
const TAKEN_FOR_CODES: Unroutable = Unroutable(
    "its column may take several of its bytes for one letter; send it as a text in UTF-8",
);
const NO_NUMBER: Unroutable = Unroutable("it is no decimal number");

impl Args<'_> {
    /// The key value at `source` for a column of type `kind`.
    pub fn key_value(
        &self,
        source: Source,
        kind: &KeyType,
        usage: Use,
    ) -> Result<KeyValue, Unroutable> {
        match source {
            Source::Null => Ok(KeyValue::Null),
            Source::Database => Err(Unroutable("DATABASE() is no constant")),
            Source::Param(n) => self.param(n, kind, usage),
            Source::Literal { token, negated } => self.literal(token, negated, kind, usage),
        }
    }

    /// A string of the client.
    fn string(&self, text: &[u8], kind: &KeyType, usage: Use) -> Result<KeyValue, Unroutable> {
        if !matches!(kind, KeyType::Text { .. }) {
            return kind.from_text(text, self.strings.keeps_bytes(text), usage);
        }
        // Those of SET NAMES binary are among them.
        if self.strings == Strings::Other && has_wide_codes(kind) {
            return Err(TAKEN_FOR_CODES);
        }
        let utf8 = self.strings.keeps_text(text);
        match utf8 || self.strings == Strings::Other {
            true => self.text(text, utf8, kind, usage),
            false => Err(NOT_IN_CONNECTION),
        }
    }

    /// A text, beyond ASCII by the weights that servers give it.
    fn text(
        &self,
        text: &[u8],
        utf8: bool,
        kind: &KeyType,
        usage: Use,
    ) -> Result<KeyValue, Unroutable> {
        match kind {
            KeyType::Text {
                rule, collation, ..
            } if rule.fold_ascii && utf8 && !text.is_ascii() => {
                let known = self.text_keys.find(collation, text).ok_or(NOT_WEIGHED)?;
                kind.from_weighed(text, &known.map_err(Unroutable)?, usage)
            }
            KeyType::Text { collation, .. } if usage == Use::Store && !text.is_ascii() => {
                let value = kind.from_text(text, utf8, usage)?;
                self.check_letters(text, collation).map(|()| value)
            }
            _ => kind.from_text(text, utf8, usage),
        }
    }

    /// For letters that a column lacks it may store `?`, and that key belongs elsewhere.
    fn check_letters(&self, text: &[u8], collation: &str) -> Result<(), Unroutable> {
        match Repertoire::of(collation) {
            _ if self.strings == Strings::Stored => Ok(()),
            Repertoire::BasicPlane if has_four_bytes(text) => Err(NOT_IN_COLUMN),
            Repertoire::BasicPlane | Repertoire::Unicode => Ok(()),
            Repertoire::Other => {
                let known = self.text_keys.find(collation, text).ok_or(NOT_ASKED)?;
                known.map(drop).map_err(Unroutable)
            }
        }
    }

    fn param(&self, n: u16, kind: &KeyType, usage: Use) -> Result<KeyValue, Unroutable> {
        match *self.params.get(usize::from(n)).ok_or(NO_PARAM)? {
            ParamRef::Null => Ok(KeyValue::Null),
            ParamRef::Int(v) => kind.from_int(v, usage),
            ParamRef::Double(d) => kind.from_double(d, usage),
            ParamRef::Decimal(b) => {
                let digits = std::str::from_utf8(b).map_err(|_| NO_NUMBER)?;
                kind.from_decimal(digits, usage)
            }
            ParamRef::Bytes(b) => match kind {
                // The server may convert it from the client's character set to the connection's.
                KeyType::Bytes { .. } | KeyType::Binary { .. } if self.strings.keeps_bytes(b) => {
                    kind.from_hex(b.to_vec(), usage)
                }
                _ => self.string(b, kind, usage),
            },
            ParamRef::Binary(b) => match kind {
                KeyType::Bytes { .. } | KeyType::Binary { .. } => kind.from_hex(b.to_vec(), usage),
                KeyType::Uuid if b.len() == 16 => kind.from_hex(b.to_vec(), usage),
                _ if self.strings != Strings::Stored && has_wide_codes(kind) => {
                    Err(TAKEN_FOR_CODES)
                }
                // It is compared with, and stored as, the bytes of the column's own character set.
                KeyType::Text { collation, .. } => {
                    self.text(b, collation.starts_with("utf8"), kind, usage)
                }
                _ => kind.from_text(b, false, usage),
            },
            ParamRef::DateTime(Some(d)) => kind.from_datetime(d),
            ParamRef::DateTime(None) => Err(Unroutable("it is no date of the calendar")),
            ParamRef::Opaque => Err(Unroutable("its type cannot be a sharding key")),
        }
    }

    fn literal(
        &self,
        token: u32,
        negated: bool,
        kind: &KeyType,
        usage: Use,
    ) -> Result<KeyValue, Unroutable> {
        let lost = Unroutable("the literal was not found");
        let t = *self.tokens.get(token as usize).ok_or(lost)?;
        let raw = self.text.get(t.range()).ok_or(lost)?;
        match t.kind {
            TokenKind::Int => {
                let digits = std::str::from_utf8(raw).map_err(|_| lost)?;
                let n: i128 = digits
                    .parse()
                    .map_err(|_| Unroutable("the number is too large"))?;
                kind.from_int(if negated { -n } else { n }, usage)
            }
            TokenKind::Decimal => {
                let digits = std::str::from_utf8(raw).map_err(|_| lost)?;
                let sign = if negated { "-" } else { "" };
                kind.from_decimal(&format!("{sign}{digits}"), usage)
            }
            TokenKind::Str => {
                let bytes = unescape(raw, self.mode).ok_or(lost)?;
                self.string(&bytes, kind, usage)
            }
            TokenKind::Hex => kind.from_hex(hex(raw).ok_or(lost)?, usage),
            _ => Err(Unroutable(
                "this kind of literal cannot be compared exactly",
            )),
        }
    }

    /// A number of LIMIT or ORDER BY.
    pub(crate) fn count(&self, source: Source) -> Option<u64> {
        match source {
            Source::Literal {
                token,
                negated: false,
            } => {
                let token = self.tokens.get(token as usize)?;
                let raw = self.text.get(token.range())?;
                std::str::from_utf8(raw).ok()?.parse().ok()
            }
            Source::Param(n) => match self.params.get(usize::from(n))? {
                ParamRef::Int(n) => u64::try_from(*n).ok(),
                _ => None,
            },
            _ => None,
        }
    }

    /// The value as the statement has it, for messages; cut at 64 characters.
    pub fn show(&self, source: Source) -> String {
        match source {
            Source::Null => "NULL".to_string(),
            Source::Database => "DATABASE()".to_string(),
            Source::Param(n) => match self.params.get(usize::from(n)) {
                Some(ParamRef::Int(v)) => v.to_string(),
                Some(ParamRef::Null) => "NULL".to_string(),
                Some(ParamRef::Decimal(b)) => String::from_utf8_lossy(&b[..b.len().min(64)]).into(),
                Some(ParamRef::Bytes(b) | ParamRef::Binary(b)) => {
                    format!("'{}'", String::from_utf8_lossy(&b[..b.len().min(64)]))
                }
                _ => format!("parameter {}", n + 1),
            },
            Source::Literal { token, negated } => {
                let raw = self
                    .tokens
                    .get(token as usize)
                    .and_then(|t| self.text.get(t.range()));
                let raw = raw.unwrap_or_default();
                let text = String::from_utf8_lossy(&raw[..raw.len().min(64)]);
                format!("{}{text}", if negated { "-" } else { "" })
            }
        }
    }
}

/// True for a text column in which no letter is one byte.
fn has_wide_codes(kind: &KeyType) -> bool {
    let is_wide = |name: &str| !name.split('_').take(1).all(wire::charset::is_for_clients);
    matches!(kind, KeyType::Text { collation, .. } if is_wide(collation))
}

/// The bytes of 0xff or x'ff'.
fn hex(raw: &[u8]) -> Option<Vec<u8>> {
    let digits = match raw {
        [b'0', b'x', rest @ ..] => rest,
        [_, b'\'', rest @ .., b'\''] => rest,
        _ => return None,
    };
    let text = std::str::from_utf8(digits).ok()?;
    let text = if text.len() % 2 == 1 {
        format!("0{text}")
    } else {
        text.to_string()
    };
    (0..text.len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&text[i..i + 2], 16).ok())
        .collect()
}
