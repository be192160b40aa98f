//! The recent status readings of each instance, and the rates between them.

use admin_types::instance_status::{InstanceStatus, MEASURES};
use meta_client::clock::now_ms;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// For how long a reading is current, and the longest time over which a rate is computed.
pub(crate) const CURRENT_MS: u64 = 90_000;
/// The shortest time between two readings.
pub(crate) const PAUSE_MS: u64 = 1_000;
/// Readings per instance: three hours with two proxies.
const READINGS_MAX: usize = 1_080;

/// The raw values of a server, in the order of `MEASURES`.
pub(crate) type StatusValues = [Option<u64>; MEASURES.len()];

#[derive(Default)]
pub(crate) struct InstanceReadings {
    status: InstanceStatus,
    /// By time, in Unix milliseconds.
    readings: BTreeMap<u64, StatusValues>,
}

/// The readings of this process, by instance name.
#[derive(Default)]
pub struct StatusBoard {
    observed: Mutex<BTreeMap<String, InstanceReadings>>,
    /// Held during a round of readings, so that concurrent requests share it.
    pub(crate) round: tokio::sync::Mutex<()>,
}

impl StatusBoard {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<String, InstanceReadings>> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an instance's value at a time, for an index into `MEASURES`. A reset counter has no rate.
    pub fn value(&self, name: &str, measure: usize, at_ms: u64) -> Option<f64> {
        let all = self.lock();
        let readings = &all.get(name)?.readings;
        let until = |ms: u64| readings.range(ms.saturating_sub(CURRENT_MS)..=ms);
        let (last_ms, last) = until(at_ms).next_back()?;
        if !MEASURES[measure].name.ends_with("_per_second") {
            return Some(last[measure]? as f64);
        }
        let (before_ms, before) = until(last_ms - PAUSE_MS).next_back()?;
        let increase = last[measure]?.checked_sub(before[measure]?)?;
        Some(increase as f64 * 1_000.0 / (last_ms - before_ms) as f64)
    }

    /// Returns an instance's status, if it was read in the last `age_ms`.
    pub(crate) fn recent(&self, name: &str, age_ms: u64) -> Option<InstanceStatus> {
        let all = self.lock();
        let observed = all.get(name)?;
        observed.readings.range(now_ms() - age_ms + 1..).next()?;
        Some(observed.status.clone())
    }

    pub(crate) fn record(&self, status: InstanceStatus, values: StatusValues) {
        let mut all = self.lock();
        let observed = all.entry(status.name.clone()).or_default();
        if observed.readings.len() == READINGS_MAX {
            observed.readings.pop_first();
        }
        observed.readings.insert(now_ms(), values);
        observed.status = status;
    }
}
