//! A session's time zone, in which its TIMESTAMP values are written. The proxy has no time zone tables: it
//! asks a server for the offsets of a named zone and caches them.

use crate::bind::args::collation_weights::TextKeyCache;
use catalog::temporal::{DateTime, SECOND_MICROS};

/// The maximum length of a zone's name. The longest in the time zone database has 32 characters.
const NAME_BYTES_MAX: usize = 40;
/// Distinguishes zones from collations in the keys of a [`TextKeyCache`].
const CACHE_PREFIX: &str = "time_zone=";
/// Offsets are sampled at both ends of each quarter of an hour.
const STEP_MICROS: i64 = 15 * 60 * SECOND_MICROS;
/// No local time is ambiguous that is further than this from a change of the offset.
const TRANSITION_MICROS: i64 = 3 * 3600 * SECOND_MICROS;

/// The value of `time_zone`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SessionZone {
    /// The zone is not known.
    #[default]
    Unknown,
    /// A fixed offset, in seconds east of UTC.
    Offset(i32),
    /// SYSTEM or the name of a zone, padded with zero bytes.
    Named([u8; NAME_BYTES_MAX]),
}

impl SessionZone {
    /// Coordinated Universal Time.
    pub const UTC: Self = Self::Offset(0);

    /// Parses the value of `time_zone`, with or without quotes.
    pub fn parse(value: &str) -> Self {
        let name = value.trim_matches('\'');
        if name.starts_with(['+', '-']) {
            return parse_offset(name).map_or(Self::Unknown, Self::Offset);
        }
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"/_+-".contains(&b);
        let mut padded = [0; NAME_BYTES_MAX];
        match padded.get_mut(..name.len()) {
            _ if name == "UTC" => Self::UTC,
            Some(start) if !name.is_empty() && name.bytes().all(is_plain) => {
                start.copy_from_slice(name.as_bytes());
                Self::Named(padded)
            }
            _ => Self::Unknown,
        }
    }

    /// True for the zone of the servers' operating system.
    pub(super) fn is_system(&self) -> bool {
        matches!(self, Self::Named(name) if name.starts_with(b"SYSTEM\0"))
    }

    /// Returns the name of the zone if a miss of a [`TextKeyCache`] is for a zone instead of a collation. The
    /// miss's string is then a local time, and its canonical form is the offset from UTC in decimal seconds.
    pub fn of_cache_key(key: &str) -> Option<&str> {
        key.strip_prefix(CACHE_PREFIX)
    }

    /// The offset from UTC that a server applies to the time `local`; both are in microseconds. `None` if
    /// it is not cached yet, or for a time that daylight saving time skips.
    pub(super) fn offset(&self, local: i64, cache: &TextKeyCache) -> Option<i64> {
        self.offset_within(local, 0, cache)
    }

    /// Like [`Self::offset`], but also `None` if another instant may have the same local time.
    pub(super) fn unambiguous_offset(&self, local: i64, cache: &TextKeyCache) -> Option<i64> {
        self.offset_within(local, TRANSITION_MICROS, cache)
    }

    /// The offset at `local`, if it is the same `reach` microseconds before and after.
    fn offset_within(&self, local: i64, reach: i64, cache: &TextKeyCache) -> Option<i64> {
        let name = match self {
            Self::Unknown => return None,
            Self::Offset(seconds) => return Some(i64::from(*seconds) * SECOND_MICROS),
            Self::Named(name) => std::str::from_utf8(name).ok()?.trim_end_matches('\0'),
        };
        // CONVERT_TZ leaves times outside the range of TIMESTAMP unchanged.
        DateTime::from_epoch_micros(local).filter(|t| (1971..2038).contains(&t.date.0))?;
        let zone = format!("{CACHE_PREFIX}{name}");
        let sample = |time: i64| {
            let text = DateTime::from_epoch_micros(time)?.text(0);
            let seconds = cache.find(&zone, text.as_bytes())?.ok()?;
            let seconds: i32 = std::str::from_utf8(&seconds).ok()?.parse().ok()?;
            Some(i64::from(seconds) * SECOND_MICROS)
        };
        let start = local - local.rem_euclid(STEP_MICROS);
        // Take both samples before failing, so that one request fetches them.
        let first = sample(start - reach);
        let last = sample(start + STEP_MICROS - SECOND_MICROS + reach);
        first.filter(|_| first == last)
    }
}

/// Parses `+hh:mm` or `-hh:mm` to seconds.
fn parse_offset(text: &str) -> Option<i32> {
    let (hours, minutes) = text.get(1..)?.split_once(':')?;
    let hours = hours.parse::<u8>().ok()?;
    let minutes = minutes.parse::<u8>().ok()?;
    let seconds = i32::from(hours) * 3600 + i32::from(minutes) * 60;
    Some(if text.starts_with('-') {
        -seconds
    } else {
        seconds
    })
}
