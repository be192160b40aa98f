//! Per-statement measurements and their totals.

use crate::cause::SlowCause;
use crate::evidence::Repetition;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Measurements of one finished statement. Times are in microseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Measurement<'a> {
    /// End time, in Unix milliseconds.
    pub at_ms: u64,
    /// Time from the first byte of the statement to the end of its response.
    pub total_us: u64,
    /// Time spent waiting for a server connection, or queued on a shared one.
    pub wait_us: u64,
    /// Time spent waiting for the client to read the result.
    pub client_us: u64,
    /// Time the proxy spent merging results from several shards.
    pub merge_us: u64,
    /// Rows sent to the client.
    pub rows_sent: u64,
    /// Rows affected.
    pub rows_changed: u64,
    /// Bytes received from the shards.
    pub bytes: u64,
    /// MySQL error code, if the statement failed.
    pub error: Option<u16>,
    /// True if the statement reached its slow threshold.
    pub is_slow: bool,
    /// The diagnosed cause of a slow statement.
    pub cause: Option<SlowCause>,
    /// True if a slow statement was sampled.
    pub is_sampled: bool,
    /// Id of each shard involved, and its response time.
    pub shards: &'a [(u32, u64)],
    /// User name.
    pub user: &'a str,
    /// The kind of the proxy's plan.
    pub kind: &'static str,
    /// The error's message, without literals.
    pub message: &'a str,
    /// The text of the comment that may hold tags.
    pub comment: &'a str,
    /// The session's executions of the digest in a row, up to this one.
    pub repetition: Option<&'a Repetition>,
}

/// Time spent on the shards: the total minus the `others`.
pub(crate) fn shard_time_us(total_us: u64, others: [u64; 3]) -> u64 {
    others.into_iter().fold(total_us, u64::saturating_sub)
}

impl Measurement<'_> {
    /// Time on the shards.
    pub fn shards_us(&self) -> u64 {
        shard_time_us(self.total_us, [self.wait_us, self.client_us, self.merge_us])
    }
}

/// Totals over a set of statements. Durations are in microseconds, timestamps in Unix milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StatementTotals {
    /// Number of statements.
    pub count: u64,
    /// Number of statements that failed.
    pub errors: u64,
    /// Number of statements that reached their slow threshold.
    #[serde(default)]
    pub slow: u64,
    /// The most recent error code.
    pub last_error: u16,
    /// Rows sent to clients.
    pub rows_sent: u64,
    /// Rows affected.
    pub rows_changed: u64,
    /// Bytes received from the shards.
    pub bytes: u64,
    /// Total time.
    pub total_us: u64,
    /// Time spent waiting for a server connection.
    pub wait_us: u64,
    /// Time spent waiting for clients to read results.
    pub client_us: u64,
    /// Time spent merging results from several shards.
    pub merge_us: u64,
    /// Minimum latency.
    pub min_us: u64,
    /// Maximum latency.
    pub max_us: u64,
    /// Number of shards involved, summed over all statements.
    pub shards: u64,
    /// End time of the first statement.
    pub first_ms: u64,
    /// End time of the last statement.
    pub last_ms: u64,
}

impl StatementTotals {
    /// Counts one statement.
    pub fn add(&mut self, measurement: &Measurement<'_>) {
        let one = StatementTotals {
            count: 1,
            errors: measurement.error.is_some().into(),
            slow: measurement.is_slow.into(),
            last_error: measurement.error.unwrap_or_default(),
            rows_sent: measurement.rows_sent,
            rows_changed: measurement.rows_changed,
            bytes: measurement.bytes,
            total_us: measurement.total_us,
            wait_us: measurement.wait_us,
            client_us: measurement.client_us,
            merge_us: measurement.merge_us,
            min_us: measurement.total_us,
            max_us: measurement.total_us,
            shards: measurement.shards.len() as u64,
            first_ms: measurement.at_ms,
            last_ms: measurement.at_ms,
        };
        self.merge(&one);
    }

    /// Adds other totals to these.
    pub fn merge(&mut self, other: &StatementTotals) {
        if other.count == 0 {
            return;
        }
        if other.last_error != 0 && (self.last_error == 0 || other.last_ms >= self.last_ms) {
            self.last_error = other.last_error;
        }
        if self.count == 0 {
            self.min_us = other.min_us;
            self.first_ms = other.first_ms;
        }
        self.count += other.count;
        self.errors += other.errors;
        self.slow += other.slow;
        self.rows_sent += other.rows_sent;
        self.rows_changed += other.rows_changed;
        self.bytes += other.bytes;
        self.total_us += other.total_us;
        self.wait_us += other.wait_us;
        self.client_us += other.client_us;
        self.merge_us += other.merge_us;
        self.min_us = self.min_us.min(other.min_us);
        self.max_us = self.max_us.max(other.max_us);
        self.shards += other.shards;
        self.first_ms = self.first_ms.min(other.first_ms);
        self.last_ms = self.last_ms.max(other.last_ms);
    }

    /// Time on the shards.
    pub fn shards_us(&self) -> u64 {
        shard_time_us(self.total_us, [self.wait_us, self.client_us, self.merge_us])
    }

    /// Mean latency.
    pub fn mean_us(&self) -> u64 {
        self.total_us / self.count.max(1)
    }
}
