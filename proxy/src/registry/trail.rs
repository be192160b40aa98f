//! What a session did before: the digests of its latest transactions, and how often it has repeated one.

use catalog::{Catalog, ShardId};
use shard::ShardCall;
use smallvec::SmallVec;
use stats::evidence::Repetition;
use stats::{Digest, Measurement};
use std::collections::VecDeque;
use std::sync::Arc;

const STEPS_MAX: usize = 16;
const SHARDS_MAX: usize = 4;
const TEXT_CHARS_MAX: usize = 200;
/// Statements with a longer pause between them are not in a row.
const PAUSE_MS_MAX: u64 = 100;

/// Consecutive executions of a digest in one transaction, on the same shards.
#[derive(Debug, Clone)]
struct Step {
    /// The number of the transaction.
    transaction: u64,
    text: Arc<str>,
    /// The ids of the first shards and of their server threads.
    threads: SmallVec<[(u32, u32); SHARDS_MAX]>,
    shards: usize,
    count: u64,
    /// When the first execution ended, in Unix milliseconds.
    at_ms: u64,
}

/// The recent statements of a session. Adding one allocates only until `STEPS_MAX` are held.
#[derive(Debug, Default, Clone)]
pub(crate) struct Trail {
    /// The number of the command that began the latest transaction.
    pub transaction: u64,
    steps: VecDeque<Step>,
    /// The latest transaction that has lost a step.
    truncated: Option<u64>,
    last: Option<Arc<str>>,
    last_ms: u64,
    repetition: Repetition,
}

impl Trail {
    /// Counts a finished statement, and returns the run that it continues.
    pub(super) fn repeat(&mut self, digest: &Digest, measured: &Measurement<'_>) -> Repetition {
        let follows = measured.at_ms <= self.last_ms + measured.total_us / 1_000 + PAUSE_MS_MAX;
        if !follows || self.last.as_ref() != Some(&digest.text) {
            let after = self.last.replace(digest.text.clone()).filter(|_| follows);
            self.repetition = Repetition { count: 0, after };
        }
        self.last_ms = measured.at_ms;
        self.repetition.count += 1;
        self.repetition.clone()
    }

    /// Adds a finished statement to the latest transaction.
    pub(super) fn add(&mut self, digest: &Digest, measured: &Measurement<'_>, calls: &[ShardCall]) {
        let thread = |id| calls.iter().find(|c| c.shard == id).map(|c| c.thread_id);
        let shards = measured.shards.iter().take(SHARDS_MAX).map(|(id, _)| *id);
        let step = Step {
            transaction: self.transaction,
            text: digest.text.clone(),
            threads: shards.map(|id| (id, thread(id).unwrap_or(0))).collect(),
            shards: measured.shards.len(),
            count: 1,
            at_ms: measured.at_ms,
        };
        if let Some(last) = self.steps.back_mut()
            && last.transaction == step.transaction
            && (&last.text, &last.threads) == (&step.text, &step.threads)
        {
            last.count += 1;
            return;
        }
        if self.steps.len() == STEPS_MAX {
            self.truncated = self.steps.pop_front().map(|step| step.transaction);
        }
        self.steps.push_back(step);
    }

    /// Finds the transaction that had a server thread at `at_ms`. `is_open` is about the latest one.
    pub(crate) fn using(&self, shard: u32, thread: u32, at_ms: u64, is_open: bool) -> Option<u64> {
        let had_it = |s: &&Step| s.at_ms <= at_ms && s.threads.contains(&(shard, thread));
        let number = self.steps.iter().rfind(had_it)?.transaction;
        let went_on = |s: &Step| s.transaction == number && s.at_ms >= at_ms;
        (is_open && number == self.transaction || self.steps.iter().any(went_on)).then_some(number)
    }

    /// Describes the finished statements of a transaction, oldest first.
    pub(crate) fn lines(&self, transaction: u64, catalog: &Catalog) -> Vec<String> {
        let line = |step: &Step| {
            let ids = step.threads.iter().map(|(id, _)| ShardId(*id));
            let names = Vec::from_iter(ids.map(|id| catalog.shard_name(id).to_string()));
            let text = stats::formatting::shorten(&step.text, TEXT_CHARS_MAX);
            match step.shards {
                0 => format!("{} × {text}", step.count),
                1..=SHARDS_MAX => format!("{} × {text} on {}", step.count, names.join(", ")),
                shards => format!("{} × {text} on {shards} shards", step.count),
            }
        };
        let gap = (self.truncated == Some(transaction)).then(|| "...".to_string());
        let steps = self.steps.iter().filter(|s| s.transaction == transaction);
        gap.into_iter().chain(steps.map(line)).collect()
    }
}
