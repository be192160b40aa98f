//! UTC timestamp formatting for logs and display.

use chrono::{DateTime, NaiveDateTime};
use std::fmt;

/// The last millisecond of the year 9999. Later times are displayed as this one: RFC 3339 has no longer year.
const UNIX_MS_MAX: u64 = 253_402_300_799_999;

/// Unix milliseconds, displayed in UTC as `2026-12-17T19:57:38.123000Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UtcTimestamp(pub u64);

impl UtcTimestamp {
    /// Formats the timestamp as `2026-12-17 19:57:38`.
    pub fn date_and_time(self) -> String {
        self.calendar().format("%F %T").to_string()
    }

    /// Formats the timestamp as `19:57:38`.
    pub fn time_of_day(self) -> String {
        self.calendar().format("%T").to_string()
    }

    /// Formats the timestamp with a `strftime` pattern, such as `%b %e`.
    pub fn format(self, pattern: &'static str) -> String {
        self.calendar().format(pattern).to_string()
    }

    /// Parses `2026-12-17`, `2026-12-17T19:57` or `2026-12-17 19:57:38`, in UTC and with an optional `Z`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim().trim_end_matches('Z').replace('T', " ");
        let completions = ["", ":00", " 00:00:00"].iter();
        let mut parsed = completions
            .map(|rest| NaiveDateTime::parse_from_str(&format!("{text}{rest}"), "%F %T"));
        let ms = parsed.find_map(Result::ok)?.and_utc().timestamp_millis();
        ms.try_into().ok().map(Self)
    }

    fn calendar(self) -> NaiveDateTime {
        let time = DateTime::from_timestamp_millis(self.0.min(UNIX_MS_MAX).cast_signed());
        time.unwrap_or_default().naive_utc()
    }
}

impl fmt::Display for UtcTimestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.calendar().format("%FT%T%.6fZ").write_to(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_calendar_dates() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00.000000Z"),
            (951_782_400, "2000-02-29T00:00:00.000000Z"),
            (1_709_251_199, "2024-02-29T23:59:59.000000Z"),
            (4_102_444_800, "2100-01-01T00:00:00.000000Z"),
        ] {
            assert_eq!(UtcTimestamp(seconds * 1_000).to_string(), expected);
        }
    }

    #[test]
    fn only_the_full_format_has_a_fraction() {
        let at = UtcTimestamp(951_786_123_999);
        assert_eq!(at.to_string(), "2000-02-29T01:02:03.999000Z");
        assert_eq!(at.date_and_time(), "2000-02-29 01:02:03");
        assert_eq!(at.time_of_day(), "01:02:03");
    }

    #[test]
    fn the_year_has_four_digits() {
        let at = UtcTimestamp(u64::MAX);
        assert_eq!(at.to_string(), "9999-12-31T23:59:59.999000Z");
    }
}
