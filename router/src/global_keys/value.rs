//! Values of unique key columns, in a form that does not depend on a session's character sets or time zone.

use crate::args::{Args, ParamRef, ValueSource};
use catalog::column_type::TypeParts;
use catalog::definition::Column;
use catalog::global_index::ValueClass;
use catalog::{KeyType, KeyUsage, KeyValue, TextRule};
use sql::ident::quote_name;
use std::fmt::Write;

/// A value as a server stores it: the bytes of a binary string, otherwise its text in UTF-8 and UTC.
pub type StoredValue = Vec<u8>;

/// The values of a key's columns.
pub type KeyTuple = Vec<StoredValue>;

/// The values of a row's tracked columns; `None` is NULL.
pub type RowValues = Vec<Option<StoredValue>>;

/// Compares strings as bytes, so that converting a value to a key leaves it unchanged.
const VERBATIM: TextRule = TextRule {
    fold_ascii: false,
    pad_space: false,
    ordered: false,
};

/// A column of a unique key or of the sharding key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPart {
    /// The column.
    pub column: Column,
    /// How its values are copied.
    pub class: ValueClass,
    /// The type by which literals are converted; `None` if only a server can convert them.
    kind: Option<KeyType>,
}

impl KeyPart {
    pub(super) fn of(column: &Column) -> Option<Self> {
        Some(Self {
            class: ValueClass::of(column)?,
            kind: literal_type(column),
            column: column.clone(),
        })
    }

    /// The SQL expression that reads the column as a [`StoredValue`]. `alias` is empty, or ends with a dot.
    pub(super) fn expression(&self, alias: &str) -> String {
        let name = format!("{alias}{}", quote_name(&self.column.name));
        let utf8 = format!("CONVERT({name} USING utf8mb4)");
        let text = match self.class {
            ValueClass::Bytes => return name,
            ValueClass::Number => format!("{name} + 0"),
            ValueClass::Timestamp => format!(
                "IF({name} = 0, CAST({name} AS BINARY), \
                 CAST(TIMESTAMP'1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({name}) SECOND AS BINARY))"
            ),
            // Bytes that are no characters become an invalid value instead of a question mark.
            ValueClass::Text if self.column.may_change_in_utf8() => {
                let charset = self.column.collation.split('_').next().unwrap_or_default();
                format!(
                    "IF(HEX(CONVERT({utf8} USING {charset})) <=> HEX({name}), CAST({utf8} AS BINARY), X'FF')"
                )
            }
            ValueClass::Text => utf8,
        };
        format!("CAST({text} AS BINARY)")
    }

    /// False for a value that [`Self::expression`] could not read exactly.
    pub(super) fn is_valid(&self, value: &[u8]) -> bool {
        match self.class {
            ValueClass::Bytes => true,
            ValueClass::Number => value.iter().all(|b| matches!(b, b'0'..=b'9' | b'-' | b'.')),
            ValueClass::Text | ValueClass::Timestamp => std::str::from_utf8(value).is_ok(),
        }
    }

    /// Formats a value as an SQL literal.
    pub(super) fn literal(&self, value: &[u8]) -> String {
        match self.class {
            ValueClass::Number => String::from_utf8_lossy(value).into_owned(),
            ValueClass::Bytes => hex_literal("_binary", value),
            ValueClass::Text | ValueClass::Timestamp => hex_literal("_utf8mb4", value),
        }
    }

    pub(super) fn param<'v>(&self, value: Option<&'v [u8]>) -> ParamRef<'v> {
        match (value, self.class) {
            (None, _) => ParamRef::Null,
            (Some(digits), ValueClass::Number) => ParamRef::Decimal(digits),
            (Some(bytes), ValueClass::Bytes) => ParamRef::Binary(bytes),
            (Some(text), ValueClass::Text | ValueClass::Timestamp) => ParamRef::Bytes(text),
        }
    }

    /// Formats a value as a server does in messages.
    pub(super) fn show(&self, value: &[u8]) -> String {
        if self.class != ValueClass::Bytes {
            return String::from_utf8_lossy(value).into_owned();
        }
        let byte = |b: &u8| match b {
            b' '..=b'~' => char::from(*b).to_string(),
            _ => format!("\\x{b:02X}"),
        };
        value.iter().map(byte).collect()
    }

    /// Evaluates a literal or parameter that is stored in, or compared with, the column. The outer `None`
    /// means that only a server knows the result.
    pub fn evaluate(
        &self,
        source: ValueSource,
        usage: KeyUsage,
        args: &Args<'_>,
    ) -> Option<Option<StoredValue>> {
        // Any type accepts NULL.
        let kind = self.kind.as_ref().unwrap_or(&KeyType::Date);
        let value = match (args.key_value(source, kind, usage).ok()?, &self.kind) {
            // A server may store an implicit default instead.
            (KeyValue::Null, _) => return self.column.nullable.then_some(None),
            (_, None) => return None,
            (KeyValue::Number(n), Some(KeyType::Decimal { scale, .. })) => decimal_text(n, *scale),
            (KeyValue::Number(n), _) => n.to_string().into_bytes(),
            (KeyValue::Time(time), Some(KeyType::DateTime { fsp })) => time.text(*fsp).into_bytes(),
            (KeyValue::Time(time), _) => time.text(0).bytes().take_while(|b| *b != b' ').collect(),
            (KeyValue::Bytes(mut bytes), _) => {
                while self.column.base_type() == "char" && bytes.ends_with(b" ") {
                    bytes.pop();
                }
                bytes
            }
        };
        let is_exact = self.column.base_type() != "enum" || self.is_enum_value(&value);
        is_exact.then_some(Some(value))
    }

    /// True if the ENUM has a value with exactly this spelling, and it cannot be taken for an index.
    fn is_enum_value(&self, value: &[u8]) -> bool {
        let is_word = value.first().is_some_and(u8::is_ascii_alphabetic)
            && value
                .iter()
                .all(|b| b.is_ascii_alphanumeric() || b"_-".contains(b));
        let values = self.column.data_type.strip_prefix("enum('");
        let values = values
            .and_then(|v| v.strip_suffix("')"))
            .unwrap_or_default();
        is_word && !values.contains("''") && values.split("','").any(|v| v.as_bytes() == value)
    }
}

fn literal_type(column: &Column) -> Option<KeyType> {
    let parts = TypeParts::of(column);
    if let Some((min, max)) = parts.integer_bounds() {
        return Some(KeyType::Integer { min, max });
    }
    let small = |n: Option<u32>| u8::try_from(n.unwrap_or(0)).ok();
    let text = |chars| KeyType::Text {
        rule: VERBATIM,
        collation: column.collation.clone(),
        chars,
    };
    // These character sets lack or remap ASCII characters.
    let is_odd = ["swe7", "sjis", "cp932"]
        .iter()
        .any(|c| column.collation.starts_with(c));
    Some(match parts.base {
        "decimal" if !parts.unsigned && parts.first? <= 36 => KeyType::Decimal {
            precision: small(parts.first)?,
            scale: small(parts.second)?,
        },
        "date" => KeyType::Date,
        "datetime" => KeyType::DateTime {
            fsp: small(parts.first)?,
        },
        "varbinary" => KeyType::Bytes { len: parts.first? },
        "binary" => KeyType::Binary { len: parts.first? },
        "uuid" => KeyType::Uuid,
        "char" | "varchar" if !is_odd => text(parts.first?),
        "enum" => text(u32::MAX),
        _ => return None,
    })
}

fn decimal_text(scaled: i128, scale: u8) -> Vec<u8> {
    let (scale, sign) = (usize::from(scale), if scaled < 0 { "-" } else { "" });
    let digits = format!("{:0width$}", scaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let point = if scale == 0 { "" } else { "." };
    format!("{sign}{whole}{point}{fraction}").into_bytes()
}

pub(super) fn hex_literal(charset: &str, bytes: &[u8]) -> String {
    let mut out = String::with_capacity(charset.len() + 2 * bytes.len() + 4);
    out.push_str(charset);
    out.push_str(" X'");
    for byte in bytes {
        let _ = write!(out, "{byte:02x}");
    }
    out.push('\'');
    out
}
