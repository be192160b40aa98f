//! The types of values in a document, and the expressions that give each again.

/// Digits that a server reads into a double without rounding twice.
const EXACT_DIGITS_MAX: usize = 15;
/// Digits of the largest DECIMAL.
const DECIMAL_DIGITS_MAX: usize = 65;
/// What a JSON_TABLE counts as, in bytes of a statement: a server makes a temporary table for each.
const TABLE_COST: usize = 16 << 10;
/// Times that a TIMESTAMP has in every time zone.
const MOMENTS: std::ops::Range<&str> = "1970-01-02".."2038-01-18";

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
    /// With the word in front of its literal.
    Temporal(&'static str),
    Timestamp,
    Opaque,
}

/// What JSON_TYPE says.
pub(super) const NAMES: [(&str, Kind); 16] = [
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

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

fn has_digits_and(signs: &str, text: &str) -> bool {
    !text.is_empty() && (text.chars()).all(|c| c.is_ascii_digit() || signs.contains(c))
}

fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

impl Kind {
    /// True if a value of the type is printed so. Nothing else becomes a part of a statement.
    pub(super) fn fits(self, text: &str) -> bool {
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

    /// True if a server that reads the text has this value, with this type.
    pub(super) fn is_given_by(self, text: &str) -> bool {
        // It takes what has more than 32 bits, and no sign, for unsigned.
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

    /// The expression for a text that fits, and what it costs besides its bytes.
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
            Self::Temporal(word) => format!("{word}'{inner}'"),
            Self::Timestamp => return MOMENTS.contains(&inner).then(|| timestamp(inner)),
            Self::Opaque => return opaque(inner),
        };
        Some((literal, 0))
    }
}

/// Some types only a column has. `shown` is an expression of that column, `v`.
fn of_column(shown: &str, column: &str, value: &str) -> (String, usize) {
    let table = format!("JSON_ARRAY({value}), '$[0]' COLUMNS (v {column} PATH '$' ERROR ON ERROR)");
    let sql = format!("(SELECT {shown} FROM JSON_TABLE({table}) AS typed)");
    (sql, TABLE_COST)
}

/// A time that the connection's zone leaves out would move by an hour: the server fails at it instead.
fn timestamp(time: &str) -> (String, usize) {
    let literal = format!("TIMESTAMP'{time}'");
    let failure = "CAST(CONCAT('not in this time zone: ', v) AS JSON)";
    let shown = format!("IF(CAST(v AS DATETIME(6)) = {literal}, CAST(v AS JSON), {failure})");
    of_column(&shown, "TIMESTAMP(6)", &literal)
}

/// Bytes, printed with the number of the type of their column.
fn opaque(text: &str) -> Option<(String, usize)> {
    let (number, base64) = text.strip_prefix("base64:type")?.split_once(':')?;
    let bytes = from_base64(&base64.replace("\\n", ""))?;
    let mut value = format!("x'{}'", hex(&bytes));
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
    Some(of_column("CAST(v AS JSON)", &column, &value))
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0usize, 0);
    for letter in text.trim_end_matches('=').bytes() {
        bits = (bits << 6 | LETTERS.iter().position(|l| *l == letter)?) & 0xffff;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    Some(bytes)
}
