//! The INTERVAL option of a range rule, by which partitions are created ahead and expire.

use crate::temporal::{DAY_MICROS, DateTime};
use serde::{Deserialize, Serialize};

/// A number of days or months.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Period {
    /// This many days.
    Days(u32),
    /// This many calendar months.
    Months(u32),
}

impl Period {
    /// Adds the period `times` times to `time`. Returns `None` outside the years 1000 to 9999.
    pub fn add_to(self, time: DateTime, times: i64) -> Option<DateTime> {
        match self {
            Period::Months(count) => time.plus_months(times.checked_mul(count.into())?),
            Period::Days(count) => {
                let micros = times.checked_mul(count.into())?.checked_mul(DAY_MICROS)?;
                DateTime::from_epoch_micros(time.epoch_micros().checked_add(micros)?)
            }
        }
    }
}

/// How the partitions of a table are maintained automatically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionInterval {
    /// The width of each new partition.
    pub every: Period,
    /// The names of the shards that get new partitions in turn; empty for all enabled shards.
    pub shards: Vec<String>,
    /// How many partitions exist after the current one.
    pub precreate: u32,
    /// A partition is dropped this long after its upper bound; `None` keeps all.
    pub expire_after: Option<Period>,
}
