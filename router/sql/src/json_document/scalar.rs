//! JSON value types, and the SQL expressions that reproduce a value of each type.

use crate::literal::hex_bytes;

/// Maximum number of digits that a server parses into a double without rounding twice.
const EXACT_DIGITS_MAX: usize = 15;
/// Maximum precision of DECIMAL.
const DECIMAL_DIGITS_MAX: usize = 65;
/// Cost of one JSON_TABLE call, in statement bytes. The server creates a temporary table for each.
const TABLE_COST: usize = 16 << 10;
/// The range of TIMESTAMP values that is valid in every time zone.
const SAFE_TIMESTAMPS: std::ops::Range<&str> = "1970-01-02".."2038-01-18";
/// MySQL changes larger hours when it converts a TIME to JSON: 100 is stored as 76, and 76 as 60.
const EXACT_HOURS_MAX: u32 = 31;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Object,
    Array,
    String,
    Word,
    Integer,
    Unsigned,
    Double,
    Decimal,
    /// A date or time, with the keyword that introduces its literal.
    Temporal(&'static str),
    Timestamp,
    Opaque,
}

/// The type names returned by JSON_TYPE.
pub(super) const TYPE_NAMES: [(&str, Kind); 16] = [
    ("STRING", Kind::String),
    ("INTEGER", Kind::Integer),
    ("OBJECT", Kind::Object),
    ("ARRAY", Kind::Array),
    ("DOUBLE", Kind::Double),
    ("BOOLEAN", Kind::Word),
    ("NULL", Kind::Word),
    ("UNSIGNED INTEGER", Kind::Unsigned),
    ("DECIMAL", Kind::Decimal),
    ("DATE", Kind::Temporal("DATE")),
    ("TIME", Kind::Temporal("TIME")),
    ("DATETIME", Kind::Temporal("TIMESTAMP")),
    ("TIMESTAMP", Kind::Timestamp),
    ("BLOB", Kind::Opaque),
    ("BIT", Kind::Opaque),
    ("OPAQUE", Kind::Opaque),
];

fn has_digits_and(extra: &str, text: &str) -> bool {
    !text.is_empty() && (text.chars()).all(|c| c.is_ascii_digit() || extra.contains(c))
}

fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

fn hours(time: &str) -> Option<u32> {
    time.trim_start_matches('-').split_once(':')?.0.parse().ok()
}

impl Kind {
    /// True if `text` is a valid printed value of this type. Only text that passes is embedded in SQL.
    pub(super) fn matches_text(self, text: &str) -> bool {
        match self {
            Self::Object => text == "{",
            Self::Array => text == "[",
            Self::String => text.starts_with('"'),
            Self::Word => matches!(text, "true" | "false" | "null"),
            Self::Integer => text.parse::<i64>().is_ok(),
            Self::Unsigned => text.parse::<u64>().is_ok(),
            Self::Double => has_digits_and("-+.e", text) && text.parse::<f64>().is_ok(),
            Self::Decimal => has_digits_and("-.", text) && text.parse::<f64>().is_ok(),
            Self::Temporal(_) | Self::Timestamp => {
                text.starts_with('"') && has_digits_and("-:. ", text.trim_matches('"'))
            }
            Self::Opaque => text.starts_with("\"base64:type"),
        }
    }

    /// True if a server that parses `text` gets the same value and type.
    pub(super) fn round_trips(self, text: &str) -> bool {
        // The server parses a non-negative integer wider than 32 bits as unsigned.
        let is_signed = || text.starts_with('-') || text.parse::<u32>().is_ok();
        match self {
            Self::Object | Self::Array | Self::String | Self::Word => true,
            Self::Integer => is_signed(),
            Self::Unsigned => !is_signed(),
            Self::Double => {
                text.contains('.') && !text.contains('e') && digits(text) <= EXACT_DIGITS_MAX
            }
            Self::Decimal | Self::Temporal(_) | Self::Timestamp | Self::Opaque => false,
        }
    }

    /// Returns the expression for `text`, which must match this type, and its cost beyond its length.
    pub(super) fn expression(self, text: &str) -> Option<(String, usize)> {
        let inner = text.trim_matches('"');
        let literal = match self {
            Self::Object | Self::Array | Self::String | Self::Word => return None,
            Self::Integer => text.to_string(),
            Self::Unsigned => format!("CAST({text} AS UNSIGNED)"),
            Self::Double if text.contains('e') => text.to_string(),
            Self::Double => format!("{text}e0"),
            Self::Decimal if digits(text.trim_start_matches(['-', '0'])) > DECIMAL_DIGITS_MAX => {
                return None;
            }
            Self::Decimal if text.contains('.') => text.to_string(),
            Self::Decimal => format!("{text}."),
            Self::Temporal("TIME") if hours(inner)? > EXACT_HOURS_MAX => return None,
            Self::Temporal(word) => format!("{word}'{inner}'"),
            Self::Timestamp => return SAFE_TIMESTAMPS.contains(&inner).then(|| timestamp(inner)),
            Self::Opaque => return opaque(inner),
        };
        Some((literal, 0))
    }
}

/// Builds a value of a type that only a column can have. `select_expr` reads that column as `v`.
fn typed_column_value(select_expr: &str, column: &str, value: &str) -> (String, usize) {
    let table = format!("JSON_ARRAY({value}), '$[0]' COLUMNS (v {column} PATH '$' ERROR ON ERROR)");
    let sql = format!("(SELECT {select_expr} FROM JSON_TABLE({table}) AS typed)");
    (sql, TABLE_COST)
}

/// Builds a TIMESTAMP value. A time that the connection's time zone skips would shift by an hour, so the
/// expression raises an error instead.
fn timestamp(time: &str) -> (String, usize) {
    let literal = format!("TIMESTAMP'{time}'");
    let failure = "CAST(CONCAT('not in this time zone: ', v) AS JSON)";
    let select_expr = format!("IF(CAST(v AS DATETIME(6)) = {literal}, CAST(v AS JSON), {failure})");
    typed_column_value(&select_expr, "TIMESTAMP(6)", &literal)
}

/// Builds an opaque value from its printed form: the column type number and the bytes in base64.
fn opaque(text: &str) -> Option<(String, usize)> {
    let (number, base64) = text.strip_prefix("base64:type")?.split_once(':')?;
    let bytes = from_base64(&base64.replace("\\n", ""))?;
    let mut value = hex_bytes(&bytes);
    let column = match number {
        "15" => return Some((value, 0)),
        "16" if (1..=8).contains(&bytes.len()) => {
            value = format!("CAST({value} AS UNSIGNED)");
            format!("BIT({})", 8 * bytes.len())
        }
        "249" => "TINYBLOB".to_string(),
        "250" => "MEDIUMBLOB".to_string(),
        "251" => "LONGBLOB".to_string(),
        "252" => "BLOB".to_string(),
        "254" if bytes.len() <= 255 => format!("BINARY({})", bytes.len()),
        _ => return None,
    };
    Some(typed_column_value("CAST(v AS JSON)", &column, &value))
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    const ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut bytes = Vec::new();
    let mut bits = 0usize;
    let mut count = 0;
    for byte in text.trim_end_matches('=').bytes() {
        bits = (bits << 6 | ALPHABET.iter().position(|l| *l == byte)?) & 0xffff;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    Some(bytes)
}
