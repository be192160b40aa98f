//! The `[history]`, `[audit]`, `[tracing]` and `[slow_log]` configuration sections.

use crate::digest::DigestId;
use crate::online_value::OnlineValue;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// `[history]`: statistics per minute, for the dashboard.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HistoryConfig {
    /// Directory of this proxy's history. If unset, recent history is held in memory and lost at a restart.
    pub dir: Option<PathBuf>,
    /// Retention in days.
    pub days: u64,
    /// Disk budget in bytes. Beyond it, the oldest days lose their minutes, and then their hours.
    pub disk_bytes: u64,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self {
            dir: None,
            days: 30,
            disk_bytes: 1 << 30,
        }
    }
}

/// `[audit]`: the log of logins, denials, schema changes and account changes.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditConfig {
    /// File that receives one JSON object per event and line. `shardctl audit verify` checks it.
    pub file: Option<PathBuf>,
    /// Size in bytes at which the file is rotated to `.1`. 0 leaves rotation to external tools.
    pub file_bytes_max: u64,
}

/// `[tracing]`: export of statement traces.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TracingConfig {
    /// URL of an OTLP/HTTP collector, e.g. `http://127.0.0.1:4318/v1/traces`. Tracing is off if unset.
    pub endpoint: Option<String>,
    /// Trace one in this many statements, in addition to those that the application samples; 0 for none.
    pub sample_one_in: u64,
}

/// File format of the slow log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SlowLogFormat {
    /// The MySQL slow query log format, for existing tools.
    #[default]
    Mysql,
    /// One JSON object per line.
    Json,
}

/// `[slow_log]`: the log of individual slow statements.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SlowLogConfig {
    /// Statements that take at least this long are slow (long_query_time). 0 logs all.
    pub threshold_ms: OnlineValue,
    /// Threshold overrides by user.
    pub threshold_ms_by_user: BTreeMap<String, u64>,
    /// Threshold overrides by digest; they take precedence over those by user.
    pub threshold_ms_by_digest: BTreeMap<DigestId, u64>,
    /// Maximum slow statements logged per worker and second; the rest are only counted.
    pub per_second_max: OnlineValue,
    /// Maximum samples per second of running statements, for their diagnosis; 0 turns sampling off.
    pub samples_per_second_max: OnlineValue,
    /// Include literal values, which may be personal or secret data.
    pub values: bool,
    /// File to which slow statements are also written.
    pub file: Option<PathBuf>,
    /// Format of the file.
    pub format: SlowLogFormat,
    /// Size in bytes at which the file is rotated to `.1`. 0 leaves rotation to external tools; a file that
    /// was moved away is recreated.
    pub file_bytes_max: u64,
}

impl Default for SlowLogConfig {
    fn default() -> Self {
        Self {
            threshold_ms: 1_000.into(),
            threshold_ms_by_user: BTreeMap::new(),
            threshold_ms_by_digest: BTreeMap::new(),
            per_second_max: 50.into(),
            samples_per_second_max: 10.into(),
            values: false,
            file: None,
            format: SlowLogFormat::Mysql,
            file_bytes_max: 128 << 20,
        }
    }
}

impl SlowLogConfig {
    /// The lowest threshold of any user or digest, in milliseconds.
    pub fn lowest_threshold_ms(&self) -> u64 {
        let overrides = self.threshold_ms_by_user.values();
        let overrides = overrides.chain(self.threshold_ms_by_digest.values());
        overrides.copied().fold(self.threshold_ms.get(), u64::min)
    }

    /// The slow threshold for a user's statement with this digest, in microseconds.
    pub fn threshold_us(&self, user: &str, digest: Option<DigestId>) -> u64 {
        // Called for every statement, and most configurations have no overrides.
        let of_digest = if self.threshold_ms_by_digest.is_empty() {
            None
        } else {
            digest.and_then(|d| self.threshold_ms_by_digest.get(&d))
        };
        let own = of_digest.or_else(|| {
            if self.threshold_ms_by_user.is_empty() {
                None
            } else {
                self.threshold_ms_by_user.get(user)
            }
        });
        own.copied()
            .unwrap_or_else(|| self.threshold_ms.get())
            .saturating_mul(1_000)
    }
}
