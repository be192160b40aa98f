//! The types of translated expressions.

use crate::Obstacle;
use crate::collation::{Charset, PgCollation};
use crate::column::{Kind, PgColumn};
use crate::names::literal;
use crate::rows::Output;

/// The digits of the largest integer.
pub(super) const INTEGER_DIGITS: u32 = 20;

/// The MySQL type of an expression, as far as it decides how the expression compares and computes.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Type {
    Null,
    /// An integer in MySQL, but a boolean in PostgreSQL.
    Bool,
    /// `is_wide` if it is a numeric in PostgreSQL.
    Integer {
        is_unsigned: bool,
        is_wide: bool,
    },
    /// The most digits before and after the point.
    Decimal {
        digits: u32,
        scale: u32,
    },
    Double,
    Text(PgCollation),
    Bytes,
    Date,
    DateTime {
        fraction: u32,
    },
    Time,
    Uuid,
    /// A column that can only be selected or tested for NULL.
    Stored(Kind),
}

/// A translated expression.
#[derive(Debug, Clone)]
pub(crate) struct Typed {
    pub sql: String,
    pub kind: Type,
    pub is_nullable: bool,
    /// The members of an ENUM column, which sorts by their position.
    pub members: Vec<String>,
}

impl Type {
    pub(super) const SIGNED: Type = Type::Integer {
        is_unsigned: false,
        is_wide: false,
    };

    /// Returns the digits before and after the point of an exact number.
    pub(super) fn digits(&self) -> Option<(u32, u32)> {
        match self {
            Type::Integer { .. } => Some((INTEGER_DIGITS, 0)),
            Type::Decimal { digits, scale } => Some((*digits, *scale)),
            _ => None,
        }
    }

    /// Returns the type in which values of both types are compared or combined.
    pub(super) fn common(&self, other: &Type) -> Result<Type, Obstacle> {
        use Type::{DateTime, Decimal, Integer, Null};
        Ok(match (self, other, self.digits().zip(other.digits())) {
            (Null, kind, _) | (kind, Null, _) => kind.clone(),
            (
                Integer {
                    is_unsigned: a,
                    is_wide: x,
                },
                Integer {
                    is_unsigned: b,
                    is_wide: y,
                },
                _,
            ) => Integer {
                is_unsigned: *a && *b,
                is_wide: *x || *y,
            },
            (.., Some(((a, x), (b, y)))) => Decimal {
                digits: a.max(b),
                scale: x.max(y),
            },
            (DateTime { fraction: a }, DateTime { fraction: b }, _) => DateTime {
                fraction: *a.max(b),
            },
            (a, b, _) if a == b && !matches!(a, Type::Stored(_)) => a.clone(),
            _ => return Err("operands of different types or collations".into()),
        })
    }
}

impl Typed {
    pub(super) fn new(sql: String, kind: Type) -> Self {
        Self {
            sql,
            kind,
            is_nullable: true,
            members: Vec::new(),
        }
    }

    /// Describes the column of the table `alias`. `utc_offset_s` is that of the session's time zone.
    pub(super) fn of_column(alias: &str, column: &PgColumn, utc_offset_s: Option<i32>) -> Self {
        let mut out = Self::new(format!("{alias}.{}", column.quoted()), Type::Null);
        out.is_nullable = column.is_nullable;
        out.kind = match (&column.kind, utc_offset_s) {
            (Kind::Integer { min, max }, _) => Type::Integer {
                is_unsigned: *min == 0,
                is_wide: *max > i64::MAX.into(),
            },
            (Kind::Decimal { digits, scale, .. }, _) => Type::Decimal {
                digits: digits - scale,
                scale: *scale,
            },
            (Kind::Double, _) if !column.needs_server => Type::Double,
            (Kind::Text { collation, .. }, _) => Type::Text(collation.clone()),
            (Kind::Enum { collation, members }, _) => {
                out.members.clone_from(members);
                Type::Text(collation.clone())
            }
            (Kind::Bytes { .. }, _) => Type::Bytes,
            (Kind::Date, _) => Type::Date,
            (Kind::DateTime { fraction }, _) | (Kind::Timestamp { fraction }, Some(0)) => {
                Type::DateTime {
                    fraction: *fraction,
                }
            }
            (Kind::Timestamp { fraction }, Some(offset_s)) => {
                out.sql = format!("({} + interval '{offset_s} seconds')", out.sql);
                Type::DateTime {
                    fraction: *fraction,
                }
            }
            (Kind::Time { .. }, _) => Type::Time,
            (Kind::Uuid, _) => Type::Uuid,
            (other, _) => Type::Stored(other.clone()),
        };
        out
    }

    /// Converts a boolean to the integer that it is in MySQL.
    pub(super) fn into_value(self) -> Self {
        match self.kind {
            Type::Bool => Self::new(format!("{}::int", self.sql), Type::SIGNED),
            _ => self,
        }
    }

    /// Returns the boolean that is true where MySQL considers the expression true.
    pub(super) fn into_condition(self) -> Result<String, Obstacle> {
        match self.kind {
            Type::Bool => Ok(self.sql),
            Type::Null => Ok("NULL::boolean".to_string()),
            Type::Integer { .. } | Type::Decimal { .. } => Ok(format!("({} <> 0)", self.sql)),
            _ => Err("a condition that is not a number".into()),
        }
    }

    /// Returns an expression that is equal for values that are equal in MySQL.
    pub(super) fn identity(&self) -> Result<String, Obstacle> {
        match &self.kind {
            Type::Text(collation) if collation.has_key() => Ok(collation.key(&self.sql)),
            Type::Text(collation) => Err(Obstacle(format!(
                "a comparison in the collation {}",
                collation.name
            ))),
            Type::Stored(_) => Err("a comparison of this column type".into()),
            _ => Ok(self.sql.clone()),
        }
    }

    /// Returns an expression that compares with `<` as the value does in MySQL.
    pub(super) fn comparable(&self) -> Result<String, Obstacle> {
        match self.kind {
            Type::Uuid => Err("the order of UUID values".into()),
            _ => self.identity(),
        }
    }

    /// Returns an item of ORDER BY. NULL is the lowest value.
    pub(super) fn order(&self, is_descending: bool) -> Result<String, Obstacle> {
        let key = if self.members.is_empty() {
            self.comparable()?
        } else {
            let members = Vec::from_iter(self.members.iter().map(|member| literal(member)));
            format!(
                "array_position(ARRAY[{}], {})",
                members.join(", "),
                self.sql
            )
        };
        // Only nullable columns are indexed with NULLS FIRST.
        let nulls = match (self.is_nullable, is_descending) {
            (false, _) => "",
            (true, false) => " NULLS FIRST",
            (true, true) => " NULLS LAST",
        };
        Ok(key + direction(is_descending) + nulls)
    }

    /// Returns the expression that converts the value to stored text, and how to present that to a client.
    pub(super) fn output(&self) -> Result<(String, Output), Obstacle> {
        let text = format!("{}::text", self.sql);
        Ok(match &self.kind {
            Type::Null => (text, Output::Null),
            Type::Integer { .. } | Type::Decimal { .. } | Type::Stored(Kind::Year) => {
                (text, Output::Number)
            }
            Type::Double | Type::Stored(Kind::Double) => (text, Output::Double),
            Type::Stored(Kind::Float) => (Kind::Float.to_text(&self.sql), Output::Float),
            Type::Text(collation) | Type::Stored(Kind::Set { collation }) => {
                (text, Output::Text(collation.charset))
            }
            Type::Uuid | Type::Stored(Kind::Json) => (text, Output::Text(Charset::Utf8mb4)),
            Type::Bytes => (format!("encode({}, 'hex')", self.sql), Output::Bytes),
            Type::Date => (text, Output::Date),
            Type::DateTime { .. } => (text, Output::DateTime),
            Type::Time => (text, Output::Time),
            Type::Stored(Kind::Timestamp { .. }) => {
                return Err("a TIMESTAMP in a named time zone".into());
            }
            Type::Bool | Type::Stored(_) => return Err("this column type".into()),
        })
    }
}

/// Returns the direction of a sort key.
pub(super) fn direction(is_descending: bool) -> &'static str {
    if is_descending { " DESC" } else { "" }
}
