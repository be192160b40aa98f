//! The top sharding keys of the last hour. They are literals, so they are never written to the history.

use stats::history::{MINUTE_S, TimeRange};
use stats::top_keys::TableKeys;
use std::collections::BTreeMap;

const MINUTES_MAX: u64 = 60;

/// The keys by minute since the Unix epoch.
#[derive(Debug, Default)]
pub(super) struct RecentKeys(BTreeMap<u64, TableKeys>);

impl RecentKeys {
    pub(super) fn add(&mut self, minute: u64, keys: &TableKeys) {
        self.0.retain(|at, _| at.abs_diff(minute) < MINUTES_MAX);
        if !self.0.contains_key(&minute) {
            // Other workers may still have added to the minute before the last.
            self.0.values_mut().rev().take(2).for_each(TableKeys::evict);
        }
        self.0.entry(minute).or_default().merge(keys);
    }

    pub(super) fn sum(&self, range: TimeRange) -> TableKeys {
        let mut sum = TableKeys::default();
        for (minute, keys) in self.0.iter().rev() {
            if range
                .rounded(MINUTE_S)
                .contains_ms(minute * MINUTE_S * 1_000)
            {
                sum.merge(keys);
            }
        }
        sum.evict();
        sum
    }
}
