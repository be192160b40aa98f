//! The values of one execution, and their conversion to keys.

pub mod clock;
pub mod collation_weights;
mod decoded;
mod string_encoding;
mod temporal;
pub mod time_zone;

use self::collation_weights::TextKeyCache;
use self::string_encoding::has_four_bytes;
use self::time_zone::SessionZone;
use crate::parse::limit_offset::Offset;
use crate::parse::value_source::ValueSource;
use catalog::temporal::DateTime;
use catalog::text::Repertoire;
use catalog::{KeyEncoding, KeyType, KeyUsage, KeyValue, Unroutable};
use sql::LexMode;
use sql::decode_call::ConstantArgument;
use sql::lexer::{Token, TokenKind};
use sql::literal::{hex_bytes, unescape};
use std::borrow::Cow;
use wire::Reader;
use wire::column::{ResultColumn, column_type};
use wire::command::execute::{has_length, param_kind};
use wire::value::{ParamValue, read_param};

pub use string_encoding::StringEncoding;

/// The facts about the session and the servers that determine what a value means. By default none is known,
/// and values that depend on them cannot be routed.
#[derive(Debug, Clone, Copy, Default)]
pub struct ValueContext {
    /// The session's time zone.
    pub zone: SessionZone,
    /// True if the servers are MariaDB, false if they are MySQL.
    pub mariadb: Option<bool>,
    /// The session's current time, in Unix seconds.
    pub now_s: Option<i64>,
}

/// A parameter value for routing, which the proxy decodes from the wire format.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ParamRef<'a> {
    /// NULL.
    Null,
    /// An integer.
    Int(i128),
    /// A floating-point number.
    Double(f64),
    /// The digits of a decimal number.
    Decimal(&'a [u8]),
    /// A character string.
    Bytes(&'a [u8]),
    /// A binary string.
    Binary(&'a [u8]),
    /// A date or datetime; `None` if it is not a valid calendar date.
    DateTime(Option<DateTime>),
    /// A value that is never used for routing (TIME, long data).
    Opaque,
}

/// The literals and parameters of one execution of a statement.
#[derive(Debug, Clone, Copy)]
pub struct Args<'a> {
    /// The statement text.
    pub text: &'a [u8],
    /// The statement's tokens.
    pub tokens: &'a [Token],
    /// The lexer mode, which determines how string literals are unescaped.
    pub mode: LexMode,
    /// The character set in which strings arrive.
    pub strings: StringEncoding,
    /// The parameters of a prepared statement.
    pub params: &'a [ParamRef<'a>],
    /// The cache of collation weights and time zone offsets obtained from servers.
    pub text_keys: &'a TextKeyCache,
    /// The time zone, the clock and the kind of server.
    pub context: ValueContext,
}

const NO_PARAM: Unroutable = Unroutable("the parameter was not sent");
const WEIGHTS_UNKNOWN: Unroutable =
    Unroutable("its collation weights have not been obtained from a server");
const REPERTOIRE_UNKNOWN: Unroutable =
    Unroutable("no server has confirmed that the column can store its characters");
const NOT_IN_CONNECTION: Unroutable =
    Unroutable("the connection's character set, utf8mb3, has no four-byte characters");
const NOT_IN_COLUMN: Unroutable =
    Unroutable("the column's character set has no four-byte characters");
const AMBIGUOUS_BYTES: Unroutable = Unroutable(
    "the column may interpret several of its bytes as one character; send it as a UTF-8 string",
);
const NO_NUMBER: Unroutable = Unroutable("it is not a decimal number");

impl Args<'_> {
    /// The same context for a text from the catalog, such as a column's default.
    pub(super) fn for_stored_text<'t>(&'t self, text: &'t str, tokens: &'t [Token]) -> Args<'t> {
        Args {
            text: text.as_bytes(),
            tokens,
            mode: LexMode::default(),
            strings: StringEncoding::Stored,
            params: &[],
            ..*self
        }
    }

    /// Converts the value at `source` to a key value for a column of type `kind`. Fails if the value cannot
    /// be routed exactly.
    pub fn key_value(
        &self,
        source: ValueSource,
        kind: &KeyType,
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        if let Some(key) = self.temporal_key(source, kind, usage) {
            return key;
        }
        match source {
            ValueSource::Null => Ok(KeyValue::Null),
            ValueSource::Decoded(site) => kind.from_hex(self.decoded(site)?, usage),
            ValueSource::Clock(_) => Err(Unroutable("it depends on the server's clock")),
            ValueSource::Database => Err(Unroutable("DATABASE() is not a constant")),
            ValueSource::Param(n) => self.param(n, kind, usage),
            ValueSource::Literal { token, negated } => self.literal(token, negated, kind, usage),
        }
    }

    /// The bytes of a string literal or string parameter.
    pub(super) fn string_of(&self, source: ValueSource) -> Option<Cow<'_, [u8]>> {
        match source {
            ValueSource::Literal { token, .. } => {
                let token = self.tokens.get(token as usize);
                let token = token.filter(|t| t.kind == TokenKind::Str)?;
                unescape(self.text.get(token.range())?, self.mode)
            }
            ValueSource::Param(n) => match *self.params.get(usize::from(n))? {
                ParamRef::Bytes(b) | ParamRef::Binary(b) => Some(Cow::Borrowed(b)),
                _ => None,
            },
            _ => None,
        }
    }

    /// The value of a string that spells an integer as a server prints it.
    pub(crate) fn quoted_integer(&self, source: ValueSource) -> Option<i128> {
        let text = self.string_of(source)?;
        let n: i128 = std::str::from_utf8(&text).ok()?.parse().ok()?;
        (n.to_string().as_bytes() == &*text).then_some(n)
    }

    /// The value of an argument that is an integer, with or without quotes.
    fn integer_argument(&self, argument: ConstantArgument) -> Option<i32> {
        const INT: KeyType = KeyType::Integer {
            min: i32::MIN as i128,
            max: i32::MAX as i128,
        };
        if let ConstantArgument::Boolean(value) = argument {
            return Some(value.into());
        }
        match self.key_value(source_of(argument)?, &INT, KeyUsage::Store) {
            Ok(KeyValue::Number(n)) => n.try_into().ok(),
            _ => None,
        }
    }

    /// Converts a string in the client's character set.
    fn string(&self, text: &[u8], kind: &KeyType, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        if !matches!(kind, KeyType::Text { .. }) {
            let encoding = KeyEncoding::utf8_if(self.strings.preserves_bytes(text));
            return kind.from_encoded(text, encoding, usage);
        }
        // This includes strings sent under SET NAMES binary.
        if self.strings == StringEncoding::Other && has_wide_charset(kind) {
            return Err(AMBIGUOUS_BYTES);
        }
        let utf8 = self.strings.preserves_text(text);
        if utf8 || self.strings == StringEncoding::Other {
            self.text(text, KeyEncoding::utf8_if(utf8), kind, usage)
        } else {
            Err(NOT_IN_CONNECTION)
        }
    }

    /// Converts a character string. Beyond printable ASCII, it may need collation weights from a server.
    fn text(
        &self,
        text: &[u8],
        encoding: KeyEncoding,
        kind: &KeyType,
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        match kind {
            KeyType::Text {
                rule, collation, ..
            } if rule.needs_weights(text) && (encoding == KeyEncoding::Utf8 || text.is_ascii()) => {
                let known = self
                    .text_keys
                    .find(collation, text)
                    .ok_or(WEIGHTS_UNKNOWN)?;
                kind.from_weights(text, &known.map_err(Unroutable)?, usage)
            }
            KeyType::Text { collation, .. } if usage == KeyUsage::Store && !text.is_ascii() => {
                let value = kind.from_encoded(text, encoding, usage)?;
                self.check_repertoire(text, collation).map(|()| value)
            }
            _ => kind.from_encoded(text, encoding, usage),
        }
    }

    /// Checks that the column can store all characters. It may store `?` for others, and that key belongs on
    /// a different shard.
    fn check_repertoire(&self, text: &[u8], collation: &str) -> Result<(), Unroutable> {
        match Repertoire::of(collation) {
            _ if self.strings == StringEncoding::Stored => Ok(()),
            Repertoire::BasicPlane if has_four_bytes(text) => Err(NOT_IN_COLUMN),
            Repertoire::BasicPlane | Repertoire::Unicode => Ok(()),
            Repertoire::Other => {
                let known = self
                    .text_keys
                    .find(collation, text)
                    .ok_or(REPERTOIRE_UNKNOWN)?;
                known.map(drop).map_err(Unroutable)
            }
        }
    }

    fn param(&self, index: u16, kind: &KeyType, usage: KeyUsage) -> Result<KeyValue, Unroutable> {
        match *self.params.get(usize::from(index)).ok_or(NO_PARAM)? {
            ParamRef::Null => Ok(KeyValue::Null),
            ParamRef::Int(v) => kind.from_int(v, usage),
            ParamRef::Double(d) => kind.from_double(d, usage),
            ParamRef::Decimal(bytes) => {
                let digits = std::str::from_utf8(bytes).map_err(|_| NO_NUMBER)?;
                kind.from_decimal(digits, usage)
            }
            ParamRef::Bytes(bytes) => match kind {
                // The server may convert the value from the client's character set to the connection's.
                KeyType::Bytes { .. } | KeyType::Binary { .. }
                    if self.strings.preserves_bytes(bytes) =>
                {
                    kind.from_hex(bytes.to_vec(), usage)
                }
                _ => self.string(bytes, kind, usage),
            },
            ParamRef::Binary(bytes) => match kind {
                KeyType::Bytes { .. } | KeyType::Binary { .. } => {
                    kind.from_hex(bytes.to_vec(), usage)
                }
                KeyType::Uuid if bytes.len() == 16 => kind.from_hex(bytes.to_vec(), usage),
                _ if self.strings != StringEncoding::Stored && has_wide_charset(kind) => {
                    Err(AMBIGUOUS_BYTES)
                }
                // The value is compared and stored as bytes in the column's character set.
                KeyType::Text { collation, .. } => {
                    let encoding = KeyEncoding::utf8_if(collation.starts_with("utf8"));
                    self.text(bytes, encoding, kind, usage)
                }
                _ => kind.from_encoded(bytes, KeyEncoding::Other, usage),
            },
            ParamRef::DateTime(Some(d)) => kind.from_datetime(d),
            ParamRef::DateTime(None) => Err(Unroutable("it is not a valid date")),
            ParamRef::Opaque => Err(Unroutable("its type is not supported for a sharding key")),
        }
    }

    fn literal(
        &self,
        token: u32,
        negated: bool,
        kind: &KeyType,
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        let not_found = Unroutable("the literal was not found");
        let t = *self.tokens.get(token as usize).ok_or(not_found)?;
        let raw = self.text.get(t.range()).ok_or(not_found)?;
        match t.kind {
            TokenKind::Int => {
                let digits = std::str::from_utf8(raw).map_err(|_| not_found)?;
                let n: i128 = digits
                    .parse()
                    .map_err(|_| Unroutable("the number is too large"))?;
                kind.from_int(if negated { -n } else { n }, usage)
            }
            TokenKind::Decimal => {
                let digits = std::str::from_utf8(raw).map_err(|_| not_found)?;
                let sign = if negated { "-" } else { "" };
                kind.from_decimal(&format!("{sign}{digits}"), usage)
            }
            TokenKind::Str => {
                let bytes = unescape(raw, self.mode).ok_or(not_found)?;
                self.string(&bytes, kind, usage)
            }
            TokenKind::Hex => kind.from_hex(hex(raw).ok_or(not_found)?, usage),
            _ => Err(Unroutable(
                "this kind of literal cannot be compared exactly",
            )),
        }
    }

    /// The value as a non-negative integer, for LIMIT or an ORDER BY position.
    pub(crate) fn count(&self, source: ValueSource) -> Option<u64> {
        match source {
            ValueSource::Literal {
                token,
                negated: false,
            } => {
                let token = self.tokens.get(token as usize)?;
                let raw = self.text.get(token.range())?;
                std::str::from_utf8(raw).ok()?.parse().ok()
            }
            ValueSource::Param(n) => match self.params.get(usize::from(n))? {
                ParamRef::Int(n) => u64::try_from(*n).ok(),
                _ => None,
            },
            _ => None,
        }
    }

    /// Formats the value for messages, truncated to 64 bytes.
    pub fn show(&self, source: ValueSource) -> String {
        match source {
            ValueSource::Null => "NULL".to_string(),
            ValueSource::Database => "DATABASE()".to_string(),
            ValueSource::Clock(_) => "the current time".to_string(),
            ValueSource::Decoded(site) => match self.decoded(site) {
                Ok(bytes) => hex_bytes(&bytes[..bytes.len().min(32)]),
                Err(_) => "the result of the function".to_string(),
            },
            ValueSource::Param(n) => match self.params.get(usize::from(n)) {
                Some(ParamRef::Int(v)) => v.to_string(),
                Some(ParamRef::Null) => "NULL".to_string(),
                Some(ParamRef::Decimal(b)) => String::from_utf8_lossy(&b[..b.len().min(64)]).into(),
                Some(ParamRef::Bytes(b) | ParamRef::Binary(b)) => {
                    format!("'{}'", String::from_utf8_lossy(&b[..b.len().min(64)]))
                }
                _ => format!("parameter {}", n + 1),
            },
            ValueSource::Literal { token, negated } => {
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

fn source_of(argument: ConstantArgument) -> Option<ValueSource> {
    match argument {
        ConstantArgument::Literal(token) => Some(ValueSource::Literal {
            token,
            negated: false,
        }),
        ConstantArgument::Param(n) => Some(ValueSource::Param(n)),
        ConstantArgument::Boolean(_) => None,
    }
}

/// True for a string column whose character set has no single-byte characters.
fn has_wide_charset(kind: &KeyType) -> bool {
    let is_wide = |name: &str| {
        !name
            .split('_')
            .take(1)
            .all(wire::charset::is_client_charset)
    };
    matches!(kind, KeyType::Text { collation, .. } if is_wide(collation))
}

/// Decodes a hexadecimal literal: `0xff` or `x'ff'`.
fn hex(raw: &[u8]) -> Option<Vec<u8>> {
    let digits = match raw {
        [b'0', b'x', rest @ ..] => rest,
        [_, b'\'', rest @ .., b'\''] => rest,
        _ => return None,
    };
    unhex(digits)
}

/// Decodes hexadecimal digits. An odd number of digits has an implied leading zero.
pub(super) fn unhex(digits: &[u8]) -> Option<Vec<u8>> {
    if digits.len() % 2 == 1 {
        return hex::decode([b"0".as_slice(), digits].concat()).ok();
    }
    hex::decode(digits).ok()
}

impl Offset {
    /// The number of rows skipped in one execution.
    pub fn rows(self, args: &Args<'_>) -> Option<u64> {
        args.count(self.0)
    }
}

impl<'a> From<Option<ParamValue<'a>>> for ParamRef<'a> {
    fn from(value: Option<ParamValue<'a>>) -> Self {
        match value {
            None | Some(ParamValue::Time) => ParamRef::Opaque,
            Some(ParamValue::Null) => ParamRef::Null,
            Some(ParamValue::Int(n)) => ParamRef::Int(n.into()),
            Some(ParamValue::UInt(n)) => ParamRef::Int(n.into()),
            Some(ParamValue::Double(d)) => ParamRef::Double(d),
            Some(ParamValue::Decimal(b)) => ParamRef::Decimal(b),
            Some(ParamValue::Bytes(b)) => ParamRef::Bytes(b),
            Some(ParamValue::Binary(b)) => ParamRef::Binary(b),
            Some(ParamValue::DateTime {
                parts: (year, month, day, hour, minute, second),
                micros,
                ..
            }) => {
                let date = DateTime::midnight(year, month, day);
                ParamRef::DateTime(
                    date.and_then(|date| date.with_time(hour, minute, second, micros)),
                )
            }
        }
    }
}

impl<'a> ParamRef<'a> {
    /// Converts a column value of a binary protocol result row; `None` is NULL.
    pub fn of_cell(column: &ResultColumn, value: Option<&'a [u8]>) -> ParamRef<'a> {
        let Some(bytes) = value else {
            return ParamRef::Null;
        };
        let [kind, flags] = param_kind(column);
        if has_length(kind) {
            return match kind {
                column_type::NEWDECIMAL => ParamRef::Decimal(bytes),
                column_type::BLOB => ParamRef::Binary(bytes),
                _ => ParamRef::Bytes(bytes),
            };
        }
        let read = read_param(&mut Reader::new(bytes), [kind, flags]);
        read.ok().into()
    }
}
