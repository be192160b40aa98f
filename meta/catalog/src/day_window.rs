//! A daily time window in UTC.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const MINUTES_OF_DAY: u16 = 24 * 60;

/// A daily time window such as `22:00-06:00`, which may span midnight. Equal start and end mean the whole
/// day.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DayWindow {
    from_min: u16,
    to_min: u16,
}

impl DayWindow {
    /// Returns true if the window covers the whole day.
    pub(crate) fn is_always(&self) -> bool {
        self.from_min == self.to_min
    }

    /// Returns true if the window contains `at_ms`, a Unix time in milliseconds.
    pub fn contains(&self, at_ms: u64) -> bool {
        let minute = (at_ms / 60_000 % u64::from(MINUTES_OF_DAY)) as u16;
        if self.from_min < self.to_min {
            (self.from_min..self.to_min).contains(&minute)
        } else {
            minute >= self.from_min || minute < self.to_min
        }
    }

    /// Returns the start of the window, such as `22:00`.
    pub fn from(&self) -> String {
        format_time(self.from_min)
    }
}

fn format_time(minute: u16) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

impl fmt::Display for DayWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_always() {
            f.write_str("always")
        } else {
            write!(
                f,
                "{}-{}",
                format_time(self.from_min),
                format_time(self.to_min)
            )
        }
    }
}

/// A string that is not a [`DayWindow`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a valid time window: use the form 22:00-06:00 (UTC), or always")]
pub struct ParseDayWindowError(String);

impl FromStr for DayWindow {
    type Err = ParseDayWindowError;

    fn from_str(text: &str) -> Result<Self, ParseDayWindowError> {
        if text == "always" {
            return Ok(Self::default());
        }
        let minute = |text: &str| {
            let (hours, minutes) = text.split_once(':')?;
            let hours: u16 = hours.parse().ok()?;
            let minutes: u16 = minutes.parse().ok()?;
            (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)
        };
        let ends = text.split_once('-');
        let ends = ends.and_then(|(from, to)| Some((minute(from)?, minute(to)?)));
        match ends {
            Some((from_min, to_min)) => Ok(Self { from_min, to_min }),
            None => Err(ParseDayWindowError(text.to_string())),
        }
    }
}

impl TryFrom<String> for DayWindow {
    type Error = ParseDayWindowError;

    fn try_from(text: String) -> Result<Self, ParseDayWindowError> {
        text.parse()
    }
}

impl From<DayWindow> for String {
    fn from(window: DayWindow) -> String {
        window.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: u64, minute: u64) -> u64 {
        (20_000 * 24 * 60 + hour * 60 + minute) * 60_000
    }

    #[test]
    fn a_window_may_span_midnight() {
        let night: DayWindow = "22:00-06:30".parse().unwrap();
        for (hour, minute, is_in) in [
            (21, 59, false),
            (22, 0, true),
            (0, 0, true),
            (6, 29, true),
            (6, 30, false),
        ] {
            assert_eq!(night.contains(at(hour, minute)), is_in, "{hour}:{minute}");
        }
        let day: DayWindow = "09:00-17:00".parse().unwrap();
        assert!(day.contains(at(9, 0)) && !day.contains(at(17, 0)) && !day.contains(at(3, 0)));
        assert!(DayWindow::default().contains(at(3, 0)));
    }

    #[test]
    fn text_form_round_trips() {
        for text in ["22:00-06:30", "always"] {
            let window: DayWindow = text.parse().unwrap();
            assert_eq!(window.to_string(), text);
            let json = serde_json::to_string(&window).unwrap();
            assert_eq!(serde_json::from_str::<DayWindow>(&json).unwrap(), window);
        }
        for text in [
            "",
            "22-6",
            "24:00-01:00",
            "10:60-11:00",
            "1:00",
            "-1:00-2:00",
        ] {
            assert!(text.parse::<DayWindow>().is_err(), "{text}");
        }
    }
}
