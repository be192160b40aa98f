//! A configuration value that can change while the process runs.

use serde::Deserialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// An integer of the configuration file that a cluster setting or a reload can change. Clones share the
/// value, and reading it takes no lock.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "u64")]
pub struct OnlineValue(Arc<AtomicU64>);

impl From<u64> for OnlineValue {
    fn from(value: u64) -> Self {
        Self(Arc::new(value.into()))
    }
}

impl OnlineValue {
    /// Returns the current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Returns the current value as a size or count.
    #[inline]
    pub fn size(&self) -> usize {
        usize::try_from(self.get()).unwrap_or(usize::MAX)
    }

    /// Returns the current value of a key in milliseconds.
    #[inline]
    pub fn millis(&self) -> Duration {
        Duration::from_millis(self.get())
    }

    /// Returns the current value of a key in seconds.
    #[inline]
    pub fn secs(&self) -> Duration {
        Duration::from_secs(self.get())
    }

    /// Changes the value for all clones, and returns the previous one.
    pub fn replace(&self, value: u64) -> u64 {
        self.0.swap(value, Relaxed)
    }
}
