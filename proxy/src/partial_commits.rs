//! The recent commits that may have succeeded on only some shards, for the alert that names those shards.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long a partial commit is reported.
const REPORTED_FOR: Duration = Duration::from_secs(3_600);
/// The maximum number of partial commits that are reported. The log has all.
const REPORTED_MAX: usize = 16;

struct PartialCommit {
    at: Instant,
    description: String,
}

/// A proxy's latest partial commits, oldest first.
#[derive(Default)]
pub(crate) struct PartialCommits(Mutex<VecDeque<PartialCommit>>);

impl PartialCommits {
    pub(crate) fn record(&self, description: String) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == REPORTED_MAX {
            all.pop_front();
        }
        let at = Instant::now();
        all.push_back(PartialCommit { at, description });
    }

    /// Returns the descriptions of those that are still reported.
    pub(crate) fn recent(&self) -> Vec<String> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = all
            .iter()
            .filter(|commit| commit.at.elapsed() < REPORTED_FOR);
        recent.map(|commit| commit.description.clone()).collect()
    }
}
