//! Converts values for date and time keys: fractional seconds that the column lacks, the session's time zone,
//! and the bounds of ranges. Times are in microseconds since 1970-01-01 00:00:00.

use super::{Args, ParamRef};
use crate::bind::args::string_encoding::StringEncoding;
use crate::bind::args::time_zone::SessionZone;
use crate::parse::value_source::ValueSource;
use catalog::temporal::{DAY_MICROS, DateTime, SECOND_MICROS};
use catalog::{KeyType, KeyUsage, KeyValue, Unroutable};
use std::ops::Range;

/// The instants that a TIMESTAMP can store on all servers.
const TIMESTAMP_RANGE: Range<i64> = SECOND_MICROS..(1 << 31) * SECOND_MICROS;
/// The largest offset of a time zone from UTC.
const OFFSET_MICROS_MAX: i64 = 14 * 3600 * SECOND_MICROS;

const OUT_OF_RANGE: Unroutable = Unroutable("it is out of the column's range");
const TOO_PRECISE: Unroutable = Unroutable("it has more fractional digits than the column");
const OFFSET_UNKNOWN: Unroutable =
    Unroutable("its offset from UTC in the session's time zone is not known");
const NULL_TIMESTAMP: Unroutable =
    Unroutable("a TIMESTAMP column may store the current time instead");

/// A date and time as a statement gives it.
#[derive(Clone, Copy)]
struct GivenTime {
    micros: i64,
    /// The seventh fractional digit, if any digit after the sixth is not zero.
    excess: Option<u8>,
    is_param: bool,
}

/// The inclusive bounds of a range of keys; `None` is unbounded.
pub(crate) type KeyBounds = (Option<KeyValue>, Option<KeyValue>);

impl Args<'_> {
    /// Converts a value for a DATETIME or TIMESTAMP column. `None` for other columns, and for values that are
    /// not times.
    pub(super) fn temporal_key(
        &self,
        source: ValueSource,
        kind: &KeyType,
        usage: KeyUsage,
    ) -> Option<Result<KeyValue, Unroutable>> {
        kind.fractional_digits()?;
        let is_stored = self.strings == StringEncoding::Stored;
        let is_timestamp = matches!(kind, KeyType::Timestamp { .. });
        if is_stored && (!is_timestamp || self.context.zone == SessionZone::UTC) {
            return None;
        }
        let is_null = match source {
            ValueSource::Param(n) => self.params.get(usize::from(n)) == Some(&ParamRef::Null),
            _ => source == ValueSource::Null,
        };
        if is_null && is_timestamp && usage == KeyUsage::Store && !is_stored {
            return Some(Err(NULL_TIMESTAMP));
        }
        Some(self.exact_time(self.given_time(source)?, kind, usage))
    }

    fn exact_time(
        &self,
        given: GivenTime,
        kind: &KeyType,
        usage: KeyUsage,
    ) -> Result<KeyValue, Unroutable> {
        let tick = tick(kind);
        let is_exact = given.excess.is_none() && given.micros % tick == 0;
        let mut time = given.micros;
        if !is_exact {
            // An index lookup rounds the value and a scan does not, so a comparison has no single key.
            let mariadb = self.context.mariadb.filter(|_| usage == KeyUsage::Store);
            let carry = i64::from(given.excess >= Some(5));
            if mariadb.ok_or(TOO_PRECISE)? == self.mode.inverts_time_rounding {
                // Servers round twice: to microseconds, and then to the column's precision.
                time += carry + tick / 2;
            } else if mariadb == Some(false)
                && given.is_param
                && time.rem_euclid(tick) + carry == tick
            {
                // Even when it truncates, MySQL may first round a parameter to microseconds.
                return Err(TOO_PRECISE);
            }
            time = floor(time, tick);
        }
        if matches!(kind, KeyType::Timestamp { .. }) {
            // Rounding may cross a change of the offset. Under SYSTEM, the instant that an ambiguous time
            // means can depend on the season in which a server was started.
            let may_differ =
                self.context.zone.is_system() && self.strings != StringEncoding::Stored;
            let offset = if usage == KeyUsage::Compare || time > given.micros || may_differ {
                self.context.zone.unambiguous_offset(time, self.text_keys)
            } else {
                self.context.zone.offset(time, self.text_keys)
            };
            time -= offset.ok_or(OFFSET_UNKNOWN)?;
            if usage == KeyUsage::Store && !TIMESTAMP_RANGE.contains(&time) {
                return Err(OUT_OF_RANGE);
            }
        }
        kind.from_datetime(DateTime::from_epoch_micros(time).ok_or(OUT_OF_RANGE)?)
    }

    fn given_time(&self, source: ValueSource) -> Option<GivenTime> {
        let of = |time: DateTime, excess| GivenTime {
            micros: time.epoch_micros(),
            excess,
            is_param: matches!(source, ValueSource::Param(_)),
        };
        if let ValueSource::Param(n) = source
            && let Some(ParamRef::DateTime(time)) = self.params.get(usize::from(n))
        {
            return Some(of((*time)?, None));
        }
        let text = self.string_of(source)?;
        let point = text.iter().position(|b| *b == b'.');
        let (text, rest) = text.split_at(point.map_or(text.len(), |at| text.len().min(at + 7)));
        let time = DateTime::parse(std::str::from_utf8(text).ok()?)?;
        let excess = rest.first().filter(|_| rest.iter().any(|b| *b != b'0'));
        let are_digits = rest.iter().all(u8::is_ascii_digit);
        are_digits.then(|| of(time, excess.map(|digit| digit - b'0')))
    }

    /// Converts the bounds of a condition to bounds that include every key that the condition can match.
    /// `None` if a bound is not known.
    pub(crate) fn key_bounds(
        &self,
        low: Option<ValueSource>,
        high: Option<ValueSource>,
        kind: &KeyType,
    ) -> Option<KeyBounds> {
        if *kind == KeyType::Date || kind.fractional_digits().is_some() {
            return self.time_bounds(low, high, kind);
        }
        let value = |source: Option<ValueSource>| {
            let value = source.map(|source| self.key_value(source, kind, KeyUsage::Compare));
            value.transpose().ok()
        };
        value(low).zip(value(high))
    }

    fn time_bounds(
        &self,
        low: Option<ValueSource>,
        high: Option<ValueSource>,
        kind: &KeyType,
    ) -> Option<KeyBounds> {
        let range = |source: Option<ValueSource>| match source {
            None => Some(None),
            Some(ValueSource::Clock(value)) => self.clock_range(value).map(Some),
            Some(source) => {
                let given = self.given_time(source)?;
                let rounded_up = given.micros + i64::from(given.excess.is_some());
                Some(Some((given.micros, rounded_up)))
            }
        };
        let tick = tick(kind);
        let low = range(low)?.map(|(earliest, _)| floor(earliest, tick));
        let high = range(high)?.map(|(_, latest)| match low {
            // A server may look up equal bounds in an index, which rounds them.
            Some(low) if low < latest && latest.saturating_sub(low) <= tick => {
                low.saturating_add(tick)
            }
            _ => latest,
        });
        let key = |local: Option<i64>, offset_max: i64| {
            let Some(mut time) = local else {
                return Some(None);
            };
            if matches!(kind, KeyType::Timestamp { .. }) {
                let offset = self.context.zone.unambiguous_offset(time, self.text_keys);
                time = time.checked_sub(offset.unwrap_or(offset_max))?;
            }
            Some(Some(KeyValue::Time(DateTime::from_epoch_micros(time)?)))
        };
        key(low, OFFSET_MICROS_MAX).zip(key(high, -OFFSET_MICROS_MAX))
    }
}

/// The distance between consecutive values of a date or time column.
fn tick(kind: &KeyType) -> i64 {
    let of_digits = |fsp: u8| 10i64.pow(6 - u32::from(fsp.min(6)));
    kind.fractional_digits().map_or(DAY_MICROS, of_digits)
}

fn floor(time: i64, tick: i64) -> i64 {
    time.saturating_sub(time.rem_euclid(tick))
}
