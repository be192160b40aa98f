//! The values of a statement's literals and parameters.

use crate::collation::{Charset, PgCollation};
use chrono::NaiveDateTime;
use sql::{LexMode, Token, TokenKind};
use std::borrow::Cow;

/// The value of a literal or parameter.
#[derive(Debug, Clone, PartialEq)]
pub enum Argument<'a> {
    /// NULL.
    Null,
    /// A signed integer, or a literal of any size.
    Integer(i128),
    /// An unsigned parameter.
    Unsigned(u64),
    /// The digits of a decimal number.
    Decimal(Cow<'a, str>),
    /// A floating-point number.
    Double(f64),
    /// A character string.
    Text(Cow<'a, str>),
    /// A binary string.
    Bytes(Cow<'a, [u8]>),
    /// A DATE, DATETIME or TIMESTAMP parameter in its text form.
    Temporal(String),
    /// A value that only a server can interpret.
    Unknown,
}

impl<'a> Argument<'a> {
    /// Returns a string that was sent in `charset`, which is `None` if it is not supported.
    pub fn text(bytes: Cow<'a, [u8]>, charset: Option<Charset>) -> Self {
        let text = match bytes {
            Cow::Borrowed(bytes) => std::str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Cow::Owned(bytes) => String::from_utf8(bytes).ok().map(Cow::Owned),
        };
        let text = text.filter(|text| charset.is_some_and(|c| c.has_same_bytes(text)));
        text.map_or(Self::Unknown, Self::Text)
    }

    /// Returns a number that is equal for arguments that translate alike.
    pub fn class(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Integer(_) => 1,
            Self::Unsigned(_) => 2,
            Self::Decimal(_) => 3,
            Self::Double(_) => 4,
            Self::Text(_) => 5,
            Self::Bytes(_) => 6,
            Self::Temporal(_) => 7,
            Self::Unknown => 8,
        }
    }
}

/// A literal or parameter in a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Constant {
    /// The index of its token.
    pub token: usize,
    /// What precedes the token.
    pub prefix: Prefix,
}

/// What precedes a literal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prefix {
    /// Nothing.
    None,
    /// A minus sign.
    Minus,
    /// A character set introducer.
    Charset(Charset),
    /// The introducer `_binary`.
    Binary,
}

/// The session settings on which a translation depends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SessionModes {
    /// The current database.
    pub database: Option<String>,
    /// How statements are tokenized.
    pub mode: LexMode,
    /// True if a setting changes the meaning of ordinary syntax, as sql_mode ORACLE does.
    pub is_unusual: bool,
    /// The character set of statements; `None` if it is unsupported or strings are converted on arrival.
    pub charset: Option<Charset>,
    /// The collation of string literals.
    pub collation: Option<PgCollation>,
    /// The time zone's offset from UTC in seconds; `None` unless it is fixed.
    pub utc_offset_s: Option<i32>,
    /// True if an explicit 0 is stored in an AUTO_INCREMENT column.
    pub zero_is_value: bool,
    /// True if auto_increment_increment is not 1.
    pub has_id_steps: bool,
}

/// One execution of a statement.
#[derive(Debug, Clone, Copy)]
pub struct Invocation<'a> {
    /// The statement.
    pub text: &'a [u8],
    /// Its tokens.
    pub tokens: &'a [Token],
    /// The values of its parameters, each with the index of its token, in order.
    pub parameters: &'a [(usize, Argument<'a>)],
    /// The session's settings.
    pub settings: &'a SessionModes,
    /// The value of NOW() in UTC.
    pub now: NaiveDateTime,
}

impl<'a> Invocation<'a> {
    /// Returns the value of a literal or parameter.
    pub fn argument(&self, value: Constant) -> Argument<'a> {
        self.try_argument(value).unwrap_or(Argument::Unknown)
    }

    fn try_argument(&self, Constant { token: at, prefix }: Constant) -> Option<Argument<'a>> {
        let token = self.tokens.get(at)?;
        let raw = &self.text[token.range()];
        let sign = if prefix == Prefix::Minus { "-" } else { "" };
        let number = || Some(format!("{sign}{}", std::str::from_utf8(raw).ok()?));
        let bytes = match token.kind {
            TokenKind::Param => {
                let found = self
                    .parameters
                    .binary_search_by_key(&at, |(token, _)| *token);
                return Some(self.parameters[found.ok()?].1.clone());
            }
            TokenKind::Int => return number()?.parse().ok().map(Argument::Integer),
            TokenKind::Decimal => return Some(Argument::Decimal(number()?.into())),
            TokenKind::Float => return number()?.parse().ok().map(Argument::Double),
            TokenKind::Str if !raw[0].is_ascii_alphabetic() => {
                sql::literal::unescape(raw, self.settings.mode)?
            }
            TokenKind::Hex => {
                let digits = raw.get(2..)?;
                hex::decode(digits.strip_suffix(b"'").unwrap_or(digits))
                    .ok()?
                    .into()
            }
            _ => return None,
        };
        Some(match prefix {
            Prefix::Charset(charset) => Argument::text(bytes, Some(charset)),
            Prefix::None if token.kind == TokenKind::Str => {
                Argument::text(bytes, self.settings.charset)
            }
            _ => Argument::Bytes(bytes),
        })
    }
}
