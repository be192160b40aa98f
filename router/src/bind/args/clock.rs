//! Times relative to the servers' clocks, such as `NOW() - INTERVAL 7 DAY`, for range pruning.

use super::Args;
use crate::parse::value_source::{ClockValue, IntervalUnit};
use catalog::temporal::{DAY_MICROS, DateTime, SECOND_MICROS};

/// How far a shard's NOW() may be from the proxy's time in UTC. Time zones account for up to 14 hours; the
/// rest covers clock skew and statements that wait.
const MARGIN_MICROS: i64 = DAY_MICROS;

impl Args<'_> {
    /// The earliest and the latest local time that a shard may compute for `value`, in epoch microseconds.
    pub(super) fn clock_range(&self, value: ClockValue) -> Option<(i64, i64)> {
        let now = self.context.now_s?.checked_mul(SECOND_MICROS)?;
        let midnight = |time: i64| time - time.rem_euclid(DAY_MICROS);
        let mut low = now.checked_sub(MARGIN_MICROS)?;
        let mut high = now.checked_add(MARGIN_MICROS)?;
        if value.is_date {
            low = midnight(low);
            high = midnight(high);
        }
        let Some((count, unit)) = value.interval else {
            return Some((low, high));
        };
        let count = i64::from(self.integer_argument(count)?);
        match unit {
            IntervalUnit::Seconds(seconds) => {
                let shift = (count * i64::from(seconds)).checked_mul(SECOND_MICROS)?;
                Some((low.checked_add(shift)?, high.checked_add(shift)?))
            }
            // Several days can map to the last day of a month, so only the order of the dates is preserved.
            IntervalUnit::Months(months) => {
                let day = |time: i64| {
                    let date = DateTime::from_epoch_micros(midnight(time))?;
                    Some(date.plus_months(count * i64::from(months))?.epoch_micros())
                };
                Some((day(low)?, day(high)? + DAY_MICROS - 1))
            }
        }
    }
}
