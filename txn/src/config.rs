//! The `[transactions]` section of the configuration.

use crate::TransactionMode;
use serde::Deserialize;
use stats::OnlineValue;
use std::time::Duration;

/// Minimum undo log retention. With less, triggers would be created and dropped constantly.
const UNDO_LOG_RETENTION_S_MIN: u64 = 20;
/// Minimum decision retention. With less, a proxy that lost the coordinator's response could never query the
/// decision.
const DECISION_RETENTION_S_MIN: u64 = 2;

/// The `[transactions]` section: settings for distributed transactions.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TransactionConfig {
    /// Transaction mode of sessions that do not set their own. `auto` follows the cluster's setting.
    pub mode: TransactionMode,
    /// Allows mode `xa` on MariaDB servers with replicas, although replication may stop after a crash of the
    /// primary (MDEV-32020).
    pub xa_with_replicas: bool,
    /// How long COMMIT waits for the decision after losing the connection to the coordinator shard.
    pub decision_wait_ms: OnlineValue,
    /// Maximum time for which a consistent snapshot may block distributed commits.
    pub snapshot_hold_ms: u64,
    /// How long a statement retries to get a consistent snapshot before it fails.
    pub snapshot_wait_ms: OnlineValue,
    /// Interval at which recovery scans the shards for in-doubt branches.
    pub recovery_interval_ms: u64,
    /// Time after which recovery treats a prepared branch as abandoned by its proxy.
    pub recovery_delay_ms: u64,
    /// How long decision records are retained, so that a transaction's outcome can be queried.
    pub decision_retention_s: u64,
    /// Mode `compensating`: how long a table's undo table and triggers are retained after the last
    /// transaction that needed them.
    pub undo_log_retention_s: u64,
    /// Mode `compensating`: a transaction that has changed more rows than this cannot write to participants
    /// any more.
    pub undo_rows_max: OnlineValue,
    /// Mode `compensating`: like `undo_rows_max`, but limits the undo log in bytes, estimated from each
    /// table's average row length.
    pub undo_bytes_max: OnlineValue,
    /// Mode `compensating`: like `undo_rows_max`, but limits the seconds since the transaction first used a
    /// second shard.
    pub undo_open_s_max: OnlineValue,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            mode: TransactionMode::Auto,
            xa_with_replicas: false,
            decision_wait_ms: 5_000.into(),
            snapshot_hold_ms: 500,
            snapshot_wait_ms: 10_000.into(),
            recovery_interval_ms: 1_000,
            recovery_delay_ms: 2_000,
            decision_retention_s: 600,
            undo_log_retention_s: 600,
            undo_rows_max: 10_000_000.into(),
            undo_bytes_max: (16 << 30).into(),
            undo_open_s_max: 3_600.into(),
        }
    }
}

impl TransactionConfig {
    pub(crate) fn recovery_interval(&self) -> Duration {
        Duration::from_millis(self.recovery_interval_ms.max(10))
    }

    pub(crate) fn recovery_delay(&self) -> Duration {
        Duration::from_millis(self.recovery_delay_ms)
    }

    /// How long a transaction's outcome can be queried.
    pub fn decision_retention(&self) -> Duration {
        Duration::from_secs(self.decision_retention_s.max(DECISION_RETENTION_S_MIN))
    }

    /// How long after COMMIT a missing decision record proves that the transaction did not commit. The rest
    /// of the retention period is a margin for clock adjustments.
    pub fn decision_trust_period(&self) -> Duration {
        self.decision_retention() / 2
    }

    /// How long unused undo tables and triggers are retained. The minimum lets a proxy rely on them for at
    /// least a few seconds.
    pub fn undo_log_retention(&self) -> Duration {
        Duration::from_secs(self.undo_log_retention_s.max(UNDO_LOG_RETENTION_S_MIN))
    }

    /// Maximum time for which a consistent snapshot may block commits.
    pub fn snapshot_hold(&self) -> Duration {
        Duration::from_millis(self.snapshot_hold_ms)
    }

    /// How long a statement retries to get a consistent snapshot.
    pub fn snapshot_wait(&self) -> Duration {
        self.snapshot_wait_ms.millis()
    }

    /// How long COMMIT waits for the coordinator's decision.
    pub fn decision_wait(&self) -> Duration {
        self.decision_wait_ms.millis()
    }
}
