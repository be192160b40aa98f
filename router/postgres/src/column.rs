//! Columns: their MySQL types, and how their values pass between PostgreSQL and the dialect shard.

use crate::Obstacle;
use crate::collation::PgCollation;
use crate::names::quote;
use chrono::NaiveDate;
use sql::ident::quote_name;
use sql::literal::hex_utf8;

/// The MySQL type of a column. `fraction` is the number of digits of fractional seconds.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs)] // MySQL's own names
pub enum Kind {
    Integer {
        min: i128,
        max: i128,
    },
    Decimal {
        digits: u32,
        scale: u32,
        is_unsigned: bool,
    },
    Float,
    Double,
    /// CHAR (`is_fixed`), VARCHAR or TEXT. `max` counts characters, or bytes for TEXT.
    Text {
        max: u64,
        counts_bytes: bool,
        is_fixed: bool,
        collation: PgCollation,
    },
    /// BINARY (`is_fixed`), VARBINARY or BLOB.
    Bytes {
        max: u64,
        is_fixed: bool,
    },
    Date,
    DateTime {
        fraction: u32,
    },
    Timestamp {
        fraction: u32,
    },
    Time {
        fraction: u32,
    },
    Year,
    Bit,
    Enum {
        members: Vec<String>,
        collation: PgCollation,
    },
    Set {
        collation: PgCollation,
    },
    /// MySQL's JSON. MariaDB's is a LONGTEXT.
    Json,
    /// MariaDB's UUID.
    Uuid,
}

/// What an INSERT stores in a column that it omits.
#[derive(Debug, Clone, PartialEq)]
pub enum DefaultValue {
    /// NULL.
    Null,
    /// A constant, as the definition shows it.
    Literal(String),
    /// The current time.
    Now,
    /// An expression, or nothing: only a server knows the outcome.
    Unknown,
}

/// A column of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct PgColumn {
    /// The name.
    pub name: String,
    /// The type.
    pub kind: Kind,
    /// False for NOT NULL.
    pub is_nullable: bool,
    /// The default value.
    pub default: DefaultValue,
    /// AUTO_INCREMENT.
    pub is_auto_increment: bool,
    /// ON UPDATE CURRENT_TIMESTAMP.
    pub is_touched_on_update: bool,
    /// INVISIBLE.
    pub is_invisible: bool,
    /// True if only a server can tell what a value becomes, as for JSON or DOUBLE(M,D).
    pub needs_server: bool,
    /// The definition after the name, without a CHECK constraint.
    pub definition: String,
}

impl Kind {
    /// Returns the type in PostgreSQL. Ranges and lengths are enforced by the statements that write.
    pub fn stored_type(&self) -> String {
        let fits = |bits: u32| matches!(self, Kind::Integer { max, .. } if *max < 1 << (bits - 1));
        let name = match self {
            Kind::Integer { .. } if fits(16) => "smallint",
            Kind::Integer { .. } if fits(32) => "integer",
            Kind::Integer { .. } if fits(64) => "bigint",
            Kind::Integer { .. } | Kind::Bit => "numeric(20,0)",
            Kind::Decimal { digits, scale, .. } => return format!("numeric({digits},{scale})"),
            Kind::Float => "real",
            Kind::Double => "double precision",
            Kind::Bytes { .. } => "bytea",
            Kind::Date => "date",
            Kind::DateTime { .. } | Kind::Timestamp { .. } => "timestamp",
            Kind::Time { .. } => "interval",
            Kind::Year => "smallint",
            Kind::Text { .. } | Kind::Enum { .. } | Kind::Set { .. } | Kind::Json | Kind::Uuid => {
                "text COLLATE \"C\""
            }
        };
        name.to_string()
    }

    /// Returns the collation of a string type.
    pub fn collation(&self) -> Option<&PgCollation> {
        match self {
            Kind::Text { collation, .. }
            | Kind::Enum { collation, .. }
            | Kind::Set { collation } => Some(collation),
            _ => None,
        }
    }

    /// Returns the PostgreSQL expression that converts the value `sql` to stored text.
    pub fn to_text(&self, sql: &str) -> String {
        match self {
            Kind::Bytes { .. } => format!("encode({sql}, 'hex')"),
            Kind::Float => format!("{sql}::float8::text"),
            _ => format!("{sql}::text"),
        }
    }

    /// Returns the PostgreSQL expression that converts the stored text `sql` to a value.
    pub fn parse_text(&self, sql: &str) -> String {
        match self {
            Kind::Bytes { .. } => format!("decode({sql}, 'hex')"),
            _ => format!("({sql}::{})", self.stored_type()),
        }
    }

    /// Returns the form of stored text in which equal values are equal strings.
    pub fn canonical(&self, text: &str) -> String {
        match self {
            Kind::Float | Kind::Double => {
                (text.parse::<f64>()).map_or(text.into(), |n| format!("{n:e}"))
            }
            Kind::DateTime { .. } | Kind::Timestamp { .. } | Kind::Time { .. }
                if text.contains('.') =>
            {
                text.trim_end_matches('0').trim_end_matches('.').to_string()
            }
            _ => text.to_string(),
        }
    }

    /// Returns true if every value of this type is the same value of the type `new`.
    pub fn widens_to(&self, new: &Kind) -> bool {
        use Kind::{Bytes, DateTime, Decimal, Enum, Integer, Text, Time, Timestamp};
        match (self, new) {
            (
                Integer { min, max },
                Integer {
                    min: low,
                    max: high,
                },
            ) => low <= min && max <= high,
            (
                Decimal { digits, scale, .. },
                Decimal {
                    digits: d,
                    scale: s,
                    is_unsigned: false,
                },
            ) => scale <= s && digits - scale <= d - s,
            (
                Text {
                    max,
                    counts_bytes,
                    collation,
                    ..
                },
                Text {
                    max: new_max,
                    counts_bytes: in_bytes,
                    is_fixed: false,
                    collation: other,
                },
            ) => {
                let factor = if *in_bytes && !counts_bytes { 4 } else { 1 };
                collation.charset == other.charset && max * factor <= *new_max
            }
            (
                Bytes { max, .. },
                Bytes {
                    max: new_max,
                    is_fixed: false,
                },
            ) => max <= new_max,
            (DateTime { fraction }, DateTime { fraction: more })
            | (Timestamp { fraction }, Timestamp { fraction: more })
            | (Time { fraction }, Time { fraction: more }) => fraction <= more,
            (Enum { members, .. }, Enum { members: more, .. }) => {
                members.iter().all(|m| more.contains(m))
            }
            (Kind::Set { .. } | Kind::Bit | Kind::Float | Kind::Double, _) => false,
            _ => self == new,
        }
    }
}

/// Returns true for `YYYY-MM-DD` if that day exists.
pub(crate) fn is_date(text: &str) -> bool {
    let is_shaped = text.len() == 10
        && (text.bytes().enumerate()).all(|(n, b)| {
            if n == 4 || n == 7 {
                b == b'-'
            } else {
                b.is_ascii_digit()
            }
        });
    is_shaped && !text.starts_with("0000") && text.parse::<NaiveDate>().is_ok()
}

impl PgColumn {
    /// Returns the quoted name in PostgreSQL.
    pub fn quoted(&self) -> String {
        quote(&self.name)
    }

    /// Returns the MySQL literal for a value in stored text. It needs the time zone UTC.
    pub fn mysql_literal(&self, value: Option<&str>) -> String {
        let Some(text) = value else {
            return "NULL".to_string();
        };
        match &self.kind {
            Kind::Integer { .. } | Kind::Decimal { .. } | Kind::Year | Kind::Bit => {
                text.to_string()
            }
            Kind::Float | Kind::Double => self.kind.canonical(text),
            Kind::Bytes { .. } => format!("x'{text}'"),
            _ => hex_utf8(text.as_bytes()),
        }
    }

    /// Returns the MySQL expression whose result [`Self::stored_text`] converts.
    pub fn mysql_item(&self) -> String {
        let name = quote_name(&self.name);
        match self.kind {
            Kind::Float | Kind::Double => format!("{name} + 0e0"),
            Kind::Integer { .. } | Kind::Decimal { .. } | Kind::Year | Kind::Bit => {
                format!("{name} + 0")
            }
            // A document with dates, decimals or binary values does not survive its text form.
            Kind::Json => {
                let text = format!("CAST({name} AS CHAR)");
                let again = format!("CAST({text} AS JSON)");
                format!(
                    "IF({again} <=> {name} AND CAST({again} AS CHAR) <=> {text}, {text}, '\\0')"
                )
            }
            _ => name,
        }
    }

    /// Converts a value from the dialect shard to canonical stored text.
    ///
    /// # Errors
    /// PostgreSQL cannot hold the value exactly.
    pub fn stored_text(&self, value: &[u8]) -> Result<String, Obstacle> {
        let refuse = |what: &str| Err(Obstacle(format!("{what} in column {}", self.name)));
        if matches!(self.kind, Kind::Bytes { .. }) {
            return Ok(hex::encode(value));
        }
        let Ok(text) = std::str::from_utf8(value) else {
            return refuse("a string that is not valid Unicode");
        };
        match &self.kind {
            Kind::Json if text == "\0" => {
                refuse("a JSON document with date, decimal or binary values")
            }
            _ if text.contains('\0') => refuse("a NUL character"),
            Kind::Date | Kind::DateTime { .. } | Kind::Timestamp { .. }
                if !text.get(..10).is_some_and(is_date) =>
            {
                refuse(&format!("the date {text}"))
            }
            Kind::Enum { members, .. } if !members.iter().any(|m| m == text) => {
                refuse("an invalid ENUM value")
            }
            kind => Ok(kind.canonical(text)),
        }
    }

    /// Returns the MySQL condition under which [`Self::stored_text`] fails, and what it then finds.
    pub fn unfit_condition(&self) -> Option<(String, &'static str)> {
        let name = quote_name(&self.name);
        Some(match self.kind {
            Kind::Text { .. } => (
                format!("INSTR(CAST({name} AS BINARY), x'00') > 0"),
                "a NUL character",
            ),
            Kind::Date | Kind::DateTime { .. } | Kind::Timestamp { .. } => {
                let parts =
                    format!("YEAR({name}) > 0 AND DAY({name}) BETWEEN 1 AND DAY(LAST_DAY({name}))");
                (
                    format!("CONCAT({name}) > '' AND ({parts}) IS NOT TRUE"),
                    "a zero or invalid date",
                )
            }
            Kind::Enum { .. } => (format!("{name} + 0 = 0"), "an invalid ENUM value"),
            Kind::Json => (
                format!("ORD({}) = 0", self.mysql_item()),
                "a JSON document with date, decimal or binary values",
            ),
            _ => return None,
        })
    }
}
