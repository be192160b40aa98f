//! Where a value occurs in a statement. Plans refer to values only in this way.

use sql::decode_call::{ConstantArgument, DecodeCallSite};
use sql::insert::{Value, ValueKind};

/// The location of a value in a statement. It is the same for all statements with one digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ValueSource {
    /// A literal token, preceded by a minus sign if `negated`.
    Literal {
        /// The index of the token.
        token: u32,
        /// A minus sign precedes the token.
        negated: bool,
    },
    /// The parameter with this zero-based index.
    Param(u16),
    /// NULL.
    Null,
    /// DATABASE(), the name of the current database. Used only to route information_schema queries.
    Database,
    /// A call such as `UNHEX(x)`.
    Decoded(DecodeCallSite),
    /// A time such as `NOW() - INTERVAL 7 DAY`. It is known only approximately, so it can only bound a range.
    Clock(ClockValue),
}

impl ValueSource {
    /// The source of a value of an INSERT; `None` for DEFAULT, and for expressions that only a server can
    /// evaluate.
    pub fn of_value(value: &Value) -> Option<Self> {
        match value.kind {
            ValueKind::Literal { token, negated } => Some(Self::Literal { token, negated }),
            ValueKind::Param(n) => Some(Self::Param(n)),
            ValueKind::Null => Some(Self::Null),
            ValueKind::Default => None,
            ValueKind::Expression => value.decode_call.map(Self::Decoded),
        }
    }
}

/// The current time or date, plus or minus an interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClockValue {
    /// The function returns the date only, like CURDATE().
    pub is_date: bool,
    /// The number of units to add, and their length, which is negative for a subtraction.
    pub interval: Option<(ConstantArgument, IntervalUnit)>,
}

/// The length of one unit of an INTERVAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum IntervalUnit {
    /// A number of seconds.
    Seconds(i32),
    /// A number of calendar months.
    Months(i32),
}
