//! Time ranges, and the resolutions at which history is stored.

use crate::timestamp::UtcTimestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// A minute, in seconds.
pub const MINUTE_S: u64 = 60;
/// An hour, in seconds.
pub const HOUR_S: u64 = 3_600;
/// A day, in seconds.
pub const DAY_S: u64 = 86_400;
/// The lengths of the stored intervals. Each divides the next.
pub const RESOLUTIONS_S: [u64; 5] = [MINUTE_S, 10 * MINUTE_S, HOUR_S, 6 * HOUR_S, DAY_S];
/// The longest range.
const LENGTH_DAYS_MAX: u64 = 400;

/// The time from `from_s` up to but excluding `to_s`, in Unix seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimeRange {
    /// The start.
    pub from_s: u64,
    /// The end.
    pub to_s: u64,
}

/// Why a time range was not understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRange {
    /// An end of the range is not a time; holds its first characters.
    #[error(
        "invalid time \"{0}\": expected now, now-15m (s, m, h or d), Unix seconds, or a UTC time such as \
         2026-12-17T19:30"
    )]
    Time(String),
    /// The range is empty or too long.
    #[error("a time range must start before it ends, and span at most {LENGTH_DAYS_MAX} days")]
    Length,
}

fn parse_time(text: &str, now_s: u64) -> Option<u64> {
    if text == "now" {
        return Some(now_s);
    }
    if let Some(ago) = text.strip_prefix("now-") {
        let units = [('s', 1), ('m', MINUTE_S), ('h', HOUR_S), ('d', DAY_S)];
        let of_unit = |(unit, seconds)| Some((ago.strip_suffix(unit)?, seconds));
        let (number, seconds) = units.into_iter().find_map(of_unit)?;
        return now_s.checked_sub(number.parse::<u64>().ok()?.checked_mul(seconds)?);
    }
    let unix = text.parse::<u32>().ok().map(u64::from);
    unix.or_else(|| Some(UtcTimestamp::parse(text)?.0 / 1_000))
}

impl TimeRange {
    /// Parses the ends of a range; see [`InvalidRange::Time`] for their syntax.
    pub fn parse(from: &str, to: &str, now_s: u64) -> Result<Self, InvalidRange> {
        let time = |text: &str| {
            parse_time(text.trim(), now_s)
                .ok_or_else(|| InvalidRange::Time(text.chars().take(40).collect()))
        };
        // `now` includes the current second.
        let to_s = time(to)? + u64::from(to.trim() == "now");
        let range = Self {
            from_s: time(from)?,
            to_s,
        };
        let is_valid = (1..=LENGTH_DAYS_MAX * DAY_S).contains(&range.length_s());
        is_valid.then_some(range).ok_or(InvalidRange::Length)
    }

    /// The last `minutes` up to and including the Unix time `now_ms`.
    pub fn last_minutes(minutes: u64, now_ms: u64) -> Self {
        let to_s = now_ms / 1_000 + 1;
        let from_s = to_s.saturating_sub(minutes * 60);
        Self { from_s, to_s }
    }

    /// The length in seconds.
    pub fn length_s(self) -> u64 {
        self.to_s.saturating_sub(self.from_s)
    }

    /// The range extended to multiples of `step_s`.
    pub fn rounded(self, step_s: u64) -> Self {
        Self {
            from_s: self.from_s - self.from_s % step_s,
            to_s: self.to_s.div_ceil(step_s).saturating_mul(step_s),
        }
    }

    /// The part of the range that is also in `from_s..to_s`; it may be empty.
    pub fn within(self, from_s: u64, to_s: u64) -> Self {
        let from_s = self.from_s.max(from_s);
        let to_s = self.to_s.min(to_s).max(from_s);
        Self { from_s, to_s }
    }

    /// True if the range contains this Unix time in milliseconds.
    pub fn contains_ms(self, at_ms: u64) -> bool {
        (self.from_s..self.to_s).contains(&(at_ms / 1_000))
    }

    /// The finest resolution at which the range has at most `points` intervals, or else a day.
    pub fn resolution_s(self, points: u64) -> u64 {
        let mut resolutions = RESOLUTIONS_S.into_iter();
        let fits = |step_s: &u64| self.length_s() / step_s <= points;
        resolutions.find(fits).unwrap_or(DAY_S)
    }
}

impl fmt::Display for TimeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_one_day = self.from_s / DAY_S == self.to_s / DAY_S;
        let [from, to] = [self.from_s, self.to_s].map(|s| UtcTimestamp(s.saturating_mul(1_000)));
        let to = to.format(if is_one_day { "%R" } else { "%F %R" });
        write!(f, "{} to {to}", from.format("%F %R"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_and_absolute_times_are_parsed() {
        let now_s = 951_786_123;
        let parse = |from, to| TimeRange::parse(from, to, now_s).map(|r| (r.from_s, r.to_s));
        assert_eq!(parse("now-15m", "now"), Ok((now_s - 900, now_s + 1)));
        let day = 951_782_400;
        assert_eq!(
            parse("2000-02-29", "2000-02-29T01:02"),
            Ok((day, day + 3_720))
        );
        assert_eq!(parse("951782400", "2000-02-29 01:02:03Z"), Ok((day, now_s)));
        for bad in [
            "",
            "now-",
            "now-5",
            "now-é",
            "now-99999999999999999999d",
            "1969-01-01",
        ] {
            assert!(
                matches!(parse(bad, "now"), Err(InvalidRange::Time(_))),
                "{bad}"
            );
        }
        assert_eq!(parse("now", "now-1h"), Err(InvalidRange::Length));
        assert_eq!(parse("0", "now"), Err(InvalidRange::Length));
    }
}
