//! `[transactions]` of the configuration.

use crate::TransactionMode;
use serde::Deserialize;
use std::time::Duration;

/// Shorter times would have triggers made and dropped all the time.
const IMAGES_KEPT_S_MIN: u64 = 20;
/// With less, a proxy that has lost the answer of home could never ask for it.
const DECISIONS_KEPT_S_MIN: u64 = 2;

/// `[transactions]`: those over several shards.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TransactionConfig {
    /// How they end, unless a session has chosen otherwise.
    pub mode: TransactionMode,
    /// Mode `xa` also on MariaDB servers with replicas, which may stop after a crash of their server
    /// (MDEV-32020).
    pub xa_with_replicas: bool,
    /// How long COMMIT waits for a home shard that was lost before it said whether it has committed.
    pub decision_wait_ms: u64,
    /// For how long a consistent snapshot may hold up commits over several shards.
    pub snapshot_hold_ms: u64,
    /// How often the shards are searched for prepared branches without a proxy.
    pub recovery_interval_ms: u64,
    /// A branch that has been prepared for so long is taken for one without a proxy.
    pub recovery_patience_ms: u64,
    /// How long decisions are kept, for those who ask what became of a transaction.
    pub decisions_kept_s: u64,
    /// For how long after the last transaction that needed them a shard keeps images of a table's rows (mode
    /// `compensating`).
    pub images_kept_s: u64,
    /// Mode `compensating`: with more changed rows, a transaction takes no further changes beside its home.
    pub undo_rows_max: u64,
    /// The same for the bytes of their images, by the average length of a table's rows.
    pub undo_bytes_max: u64,
    /// The same for the seconds since it came to a second shard.
    pub undo_open_s_max: u64,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            mode: TransactionMode::Auto,
            xa_with_replicas: false,
            decision_wait_ms: 5_000,
            snapshot_hold_ms: 500,
            recovery_interval_ms: 1_000,
            recovery_patience_ms: 2_000,
            decisions_kept_s: 600,
            images_kept_s: 600,
            undo_rows_max: 10_000_000,
            undo_bytes_max: 16 << 30,
            undo_open_s_max: 3_600,
        }
    }
}

impl TransactionConfig {
    pub(crate) fn recovery_interval(&self) -> Duration {
        Duration::from_millis(self.recovery_interval_ms.max(10))
    }

    pub(crate) fn recovery_patience(&self) -> Duration {
        Duration::from_millis(self.recovery_patience_ms)
    }

    /// How long it is known what became of a transaction.
    pub fn decisions_kept(&self) -> Duration {
        Duration::from_secs(self.decisions_kept_s.max(DECISIONS_KEPT_S_MIN))
    }

    /// For how long after a COMMIT it means "not committed" that home has no decision. The rest of the time
    /// for which decisions are kept is for clocks that are set.
    pub fn decisions_relied_on(&self) -> Duration {
        self.decisions_kept() / 2
    }

    /// For how long images are kept that nobody needs. No proxy relies on less than some seconds.
    pub fn images_kept(&self) -> Duration {
        Duration::from_secs(self.images_kept_s.max(IMAGES_KEPT_S_MIN))
    }

    /// For how long a snapshot may hold up commits.
    pub fn snapshot_time(&self) -> Duration {
        Duration::from_millis(self.snapshot_hold_ms)
    }

    /// How long COMMIT waits for a decision.
    pub fn decision_wait(&self) -> Duration {
        Duration::from_millis(self.decision_wait_ms)
    }
}
