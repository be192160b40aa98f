//! Formats numbers, durations, sizes and timestamps for display.

use crate::timestamp::UtcTimestamp;

/// Formats a value with about three significant digits: 0.42, 1.25, 12.5, 125.
fn short(value: f64) -> String {
    match value {
        v if v >= 99.95 => format!("{v:.0}"),
        v if v >= 9.995 => format!("{v:.1}"),
        v => format!("{v:.2}"),
    }
}

fn scaled(value: f64, step: f64, units: &[&str]) -> String {
    let mut value = value;
    let mut unit = 0;
    while value >= step * 0.9995 && unit + 1 < units.len() {
        value /= step;
        unit += 1;
    }
    format!("{} {}", short(value), units[unit])
}

/// Formats microseconds as a duration.
pub fn duration(us: u64) -> String {
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..120_000_000 => scaled(us as f64 / 1_000.0, 1_000.0, &["ms", "s"]),
        _ => span(us / 1_000_000),
    }
}

/// Formats milliseconds as a duration.
pub fn millis(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        _ => duration(ms.saturating_mul(1_000)),
    }
}

/// Formats seconds as an approximate duration.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", (seconds + 30) / 60),
        7_200..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats a count: 12,345 or 1.50 M.
pub fn count(n: u64) -> String {
    match n {
        0..100_000 => grouped(n),
        _ => scaled(n as f64 / 1_000.0, 1_000.0, &["k", "M", "G", "T"]),
    }
}

/// Formats a number of rows: 1 row, 12,345 rows.
pub fn row_count(n: u64) -> String {
    format!("{} row{}", count(n), if n == 1 { "" } else { "s" })
}

/// Formats the average `sum / of`.
pub fn average(sum: u64, of: u64) -> String {
    match (sum, of.max(1)) {
        (sum, of) if sum % of == 0 || sum >= 10 * of => count(sum / of),
        (sum, of) => format!("{:.1}", sum as f64 / of as f64),
    }
}

/// Formats a number with thousands separators.
fn grouped(n: u64) -> String {
    match n {
        0..1_000 => n.to_string(),
        _ => format!("{},{:03}", grouped(n / 1_000), n % 1_000),
    }
}

/// Formats `n` events in `seconds` as a rate per second.
pub fn rate(n: u64, seconds: u64) -> String {
    let rate = n as f64 / seconds.max(1) as f64;
    match rate {
        r if r >= 1_000.0 => count(r as u64),
        0.0 => "0".to_string(),
        r => short(r),
    }
}

/// Formats a size in binary units.
pub fn bytes(n: u64) -> String {
    match n {
        0..1_024 => format!("{n} B"),
        _ => scaled(n as f64 / 1_024.0, 1_024.0, &["KiB", "MiB", "GiB", "TiB"]),
    }
}

/// Returns `part` as a rounded percentage of `whole`.
pub fn percent(part: u64, whole: u64) -> u64 {
    (part as f64 * 100.0 / whole.max(1) as f64).round() as u64
}

/// Formats how long ago `at_ms` was.
pub fn ago(at_ms: u64, now_ms: u64) -> String {
    match now_ms.saturating_sub(at_ms) / 1_000 {
        0..2 => "now".to_string(),
        seconds => format!("{} ago", span(seconds)),
    }
}

/// Formats the UTC time of day.
pub fn time_of_day(at_ms: u64) -> String {
    UtcTimestamp(at_ms).time_of_day()
}

/// Formats the UTC date and time.
pub fn timestamp(at_ms: u64) -> String {
    UtcTimestamp(at_ms).date_and_time()
}

/// Shortens a statement to at most `chars` characters and an ellipsis.
pub fn shorten(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{} …", &text[..end]),
        None => text.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_units_and_three_digits() {
        let times = [
            0,
            999,
            1_000,
            12_345,
            999_900,
            1_250_000,
            119_000_000,
            7_300_000_000,
        ];
        let shown = times.map(duration);
        assert_eq!(
            shown,
            [
                "0 µs", "999 µs", "1.00 ms", "12.3 ms", "1.00 s", "1.25 s", "119 s", "2 h"
            ]
        );
        let counts = [7, 1_234, 99_999, 100_000, 1_500_000, 999_999_999].map(count);
        assert_eq!(
            counts,
            ["7", "1,234", "99,999", "100 k", "1.50 M", "1.00 G"]
        );
        assert_eq!(
            [5, 1_536, 3 << 30].map(bytes),
            ["5 B", "1.50 KiB", "3.00 GiB"]
        );
        assert_eq!(
            [rate(0, 10), rate(5, 10), rate(123_450, 10)],
            ["0", "0.50", "12,345"]
        );
        assert_eq!([ago(9_000, 10_000), ago(0, 300_000)], ["now", "5 min ago"]);
        assert_eq!(
            [12, 1_250, 298_427].map(millis),
            ["12 ms", "1.25 s", "5 min"]
        );
        assert_eq!([1, 2].map(row_count), ["1 row", "2 rows"]);
        assert_eq!(percent(1, 3), 33);
        assert_eq!(
            [average(9, 3), average(8, 9), average(105, 10)],
            ["3", "0.9", "10"]
        );
    }
}
