//! The INTERVAL option of a range rule, which creates and expires partitions automatically.

use super::{ClauseError, expect_some, plain_name, require};
use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};
use std::fmt;

/// The largest number that the option accepts.
const COUNT_MAX: u32 = 9_999;
/// The default of PRECREATE for a period in days, and for one in months.
const PRECREATE_DAYS: u32 = 7;
const PRECREATE_MONTHS: u32 = 3;

/// `count DAY` or `count MONTH`. A year is read as 12 months.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RulePeriod {
    /// This many days.
    Days(u32),
    /// This many months.
    Months(u32),
}

/// INTERVAL (period) [STORE IN (shards)] [PRECREATE count] [EXPIRE AFTER period]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntervalOption {
    /// The width of each new partition.
    pub every: RulePeriod,
    /// The shards of new partitions; empty means all.
    pub shards: Vec<String>,
    /// How many partitions exist after the current one.
    pub precreate: u32,
    /// How long after its upper bound a partition is dropped.
    pub expire_after: Option<RulePeriod>,
}

impl IntervalOption {
    /// Parses the option after the word INTERVAL.
    pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Self, ClauseError> {
        require(
            cursor.eat_op(Op::LParen),
            cursor,
            "a period in parentheses: INTERVAL (1 MONTH)",
        )?;
        let every = period(cursor)?;
        require(
            cursor.eat_op(Op::RParen),
            cursor,
            "the closing parenthesis of the period",
        )?;
        let mut option = Self {
            every,
            shards: Vec::new(),
            precreate: match every {
                RulePeriod::Days(_) => PRECREATE_DAYS,
                RulePeriod::Months(_) => PRECREATE_MONTHS,
            },
            expire_after: None,
        };
        loop {
            if cursor.eat_all(&["STORE", "IN"]) {
                option.shards = expect_some(
                    cursor.name_list(),
                    cursor,
                    "a list of shards: STORE IN (s1, s2)",
                )?;
            } else if cursor.eat("PRECREATE") {
                option.precreate = count(cursor)?;
            } else if cursor.eat_all(&["EXPIRE", "AFTER"]) {
                option.expire_after = Some(period(cursor)?);
            } else {
                return Ok(option);
            }
        }
    }
}

fn count(cursor: &mut Cursor<'_>) -> Result<u32, ClauseError> {
    let token = cursor.peek().filter(|t| t.kind == TokenKind::Int);
    let count = token.and_then(|t| std::str::from_utf8(cursor.bytes(t)).ok()?.parse().ok());
    let count = count.filter(|n| (1..=COUNT_MAX).contains(n));
    let count = expect_some(count, cursor, "an integer from 1 to 9999")?;
    cursor.next();
    Ok(count)
}

fn period(cursor: &mut Cursor<'_>) -> Result<RulePeriod, ClauseError> {
    let count = count(cursor)?;
    let period = cursor
        .eat_one(&["DAY", "MONTH", "YEAR"])
        .map(|unit| match unit {
            "DAY" => RulePeriod::Days(count),
            "MONTH" => RulePeriod::Months(count),
            _ => RulePeriod::Months(COUNT_MAX.min(count * 12)),
        });
    expect_some(period, cursor, "DAY, MONTH or YEAR")
}

impl fmt::Display for RulePeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RulePeriod::Days(count) => write!(f, "{count} DAY"),
            RulePeriod::Months(count) => write!(f, "{count} MONTH"),
        }
    }
}

impl fmt::Display for IntervalOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "INTERVAL ({})", self.every)?;
        if !self.shards.is_empty() {
            let shards = Vec::from_iter(self.shards.iter().map(|name| plain_name(name)));
            write!(f, " STORE IN ({})", shards.join(", "))?;
        }
        write!(f, " PRECREATE {}", self.precreate)?;
        match self.expire_after {
            Some(period) => write!(f, " EXPIRE AFTER {period}"),
            None => Ok(()),
        }
    }
}
