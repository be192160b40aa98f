//! Date and time values of sharding keys. Accepts only formats that all servers parse the same way.

/// The microseconds in a second.
pub const SECOND_MICROS: i64 = 1_000_000;
/// The microseconds in a day.
pub const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
/// The days in 400 years, after which the calendar repeats.
const ERA_DAYS: i64 = 146_097;
/// The days from 0000-03-01 to 1970-01-01. Years that start in March end with their leap day.
const EPOCH_DAYS: i64 = 719_468;

/// A date and time without a time zone. Sorts chronologically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DateTime {
    /// Year, month, day.
    pub date: (u16, u8, u8),
    /// Microseconds since midnight.
    pub micros: u64,
}

impl DateTime {
    /// Returns the start of a day, or `None` for an invalid date.
    pub fn midnight(year: u16, month: u8, day: u8) -> Option<Self> {
        let is_leap =
            year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let days = match month {
            1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
            4 | 6 | 9 | 11 => 30,
            2 => 28 + u8::from(is_leap),
            _ => return None,
        };
        let is_valid = (1000..=9999).contains(&year) && (1..=days).contains(&day);
        is_valid.then_some(Self {
            date: (year, month, day),
            micros: 0,
        })
    }

    /// Returns this day at another time, or `None` for an invalid time.
    pub fn with_time(self, hour: u8, minute: u8, second: u8, micros: u32) -> Option<Self> {
        if hour > 23 || minute > 59 || second > 59 || micros > 999_999 {
            return None;
        }
        let seconds = u64::from(hour) * 3600 + u64::from(minute) * 60 + u64::from(second);
        let micros = seconds * 1_000_000 + u64::from(micros);
        Some(Self { micros, ..self })
    }

    /// Parses `Y-M-D` or `Y-M-D H:M:S[.f]` strictly: a four-digit year, one or two digits for the other
    /// parts, and a space or `T` before the time.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, time) = match text.find([' ', 'T']) {
            Some(at) => (&text[..at], Some(&text[at + 1..])),
            None => (text, None),
        };
        let [year, month, day] = parts(date, '-')?;
        if year.len() != 4 {
            return None;
        }
        let date = Self::midnight(year.parse().ok()?, short(month)?, short(day)?)?;
        let Some(time) = time else {
            return Some(date);
        };
        let (time, fraction) = match time.split_once('.') {
            Some((time, fraction)) => (time, Some(fraction)),
            None => (time, None),
        };
        let [hour, minute, second] = parts(time, ':')?;
        let mut micros = 0;
        if let Some(digits) = fraction {
            if !(1..=6).contains(&digits.len()) || !is_number(digits) {
                return None;
            }
            micros = digits.parse::<u32>().ok()? * 10u32.pow(6 - digits.len() as u32);
        }
        date.with_time(short(hour)?, short(minute)?, short(second)?, micros)
    }

    /// Returns the microseconds since 1970-01-01 00:00:00.
    pub fn epoch_micros(self) -> i64 {
        let (y, m, d) = self.date;
        let year = i64::from(y) - i64::from(m < 3);
        let month = (i64::from(m) + 9) % 12;
        let day_of_year = (153 * month + 2) / 5 + i64::from(d) - 1;
        let days = year * 365 + year / 4 - year / 100 + year / 400 + day_of_year;
        (days - EPOCH_DAYS) * DAY_MICROS + self.micros as i64
    }

    /// The inverse of [`Self::epoch_micros`]. Returns `None` outside the years 1000 to 9999.
    pub fn from_epoch_micros(micros: i64) -> Option<Self> {
        let days = micros.div_euclid(DAY_MICROS) + EPOCH_DAYS;
        let era = days.div_euclid(ERA_DAYS);
        let day = days.rem_euclid(ERA_DAYS);
        let year = (day - day / 1460 + day / 36_524 - day / (ERA_DAYS - 1)) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day + 2) / 153;
        let d = day - (153 * month + 2) / 5 + 1;
        let m = (month + 2) % 12 + 1;
        let y = u16::try_from(era * 400 + year + i64::from(m < 3)).ok()?;
        let midnight = Self::midnight(y, m as u8, d as u8)?;
        let micros = micros.rem_euclid(DAY_MICROS) as u64;
        Some(Self { micros, ..midnight })
    }

    /// Adds months as a server does: a day that the new month lacks becomes its last day.
    pub fn plus_months(self, months: i64) -> Option<Self> {
        let (y, m, d) = self.date;
        let months = months.checked_add(i64::from(y) * 12 + i64::from(m) - 1)?;
        let y = u16::try_from(months.div_euclid(12)).ok()?;
        let m = months.rem_euclid(12) as u8 + 1;
        let mut days = (d.min(28)..=d).rev();
        let Self { date, .. } = days.find_map(|d| Self::midnight(y, m, d))?;
        Some(Self { date, ..self })
    }

    /// Formats the date part as `YYYY-MM-DD`.
    pub fn date_text(self) -> String {
        let (y, m, d) = self.date;
        format!("{y:04}-{m:02}-{d:02}")
    }

    /// Formats the date and time with `fsp` fractional digits, as the server does.
    pub fn text(self, fsp: u8) -> String {
        let s = self.micros / 1_000_000;
        let h = s / 3600;
        let m = s / 60 % 60;
        let s = s % 60;
        let mut out = format!("{} {h:02}:{m:02}:{s:02}", self.date_text());
        if fsp > 0 {
            let frac = format!("{:06}", self.micros % 1_000_000);
            out.push('.');
            out.push_str(&frac[..usize::from(fsp.min(6))]);
        }
        out
    }

    /// Returns true if `fsp` fractional digits represent the value exactly.
    pub fn fits(self, fsp: u8) -> bool {
        self.micros
            .is_multiple_of(10u64.pow(6 - u32::from(fsp.min(6))))
    }
}

/// Splits `text` into exactly three numbers at the separator `between`.
fn parts(text: &str, between: char) -> Option<[&str; 3]> {
    let mut parts = text.split(between);
    let three = [parts.next()?, parts.next()?, parts.next()?];
    let all = parts.next().is_none() && three.iter().all(|p| is_number(p));
    all.then_some(three)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Parses a number of one or two digits.
fn short(text: &str) -> Option<u8> {
    (text.len() <= 2).then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_conversion_and_month_arithmetic_follow_the_calendar() {
        let at = |text| DateTime::parse(text).unwrap();
        let last = at("2038-01-19 03:14:07");
        assert_eq!(last.epoch_micros(), i64::from(i32::MAX) * SECOND_MICROS);
        for day in -40_000..60_000 {
            let micros = day * DAY_MICROS + 5;
            let time = DateTime::from_epoch_micros(micros).unwrap();
            assert_eq!(time.epoch_micros(), micros);
        }
        assert_eq!(DateTime::from_epoch_micros(i64::MAX), None);
        assert_eq!(at("2024-03-31").plus_months(-1), Some(at("2024-02-29")));
        assert_eq!(at("2024-12-05").plus_months(13), Some(at("2026-01-05")));
    }

    #[test]
    fn only_valid_complete_dates_are_parsed() {
        let d = DateTime::parse("2026-02-28 23:59:59.5").unwrap();
        assert_eq!(d.text(3), "2026-02-28 23:59:59.500");
        assert!(d.fits(1) && !d.fits(0));
        assert!(DateTime::parse("2024-02-29").is_some());
        assert_eq!(DateTime::parse("2026-2-3"), DateTime::parse("2026-02-03"));
        let loose = DateTime::parse("2026-2-3T1:2:3");
        assert_eq!(loose, DateTime::parse("2026-02-03 01:02:03"));
        for bad in [
            "2026-02-29",
            "26-02-03",
            "20260101",
            "0000-00-00",
            "2026-001-01",
            "2026-01-01 1",
            "2026-01-01  1:2:3",
            "2026-01-01 1:2:3.",
            "2026-01-0\u{661}",
        ] {
            assert_eq!(DateTime::parse(bad), None, "{bad}");
        }
        assert!(DateTime::parse("2026-01-02") < DateTime::parse("2026-01-02 00:00:01"));
    }
}
