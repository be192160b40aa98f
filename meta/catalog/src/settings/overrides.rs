//! The cluster settings that override a key of the proxies' configuration files. Each is named `section.key`.

use super::{Setting, integer};

/// The value of an override that is not set: each proxy uses its own file.
pub const FROM_FILE: &str = "file";

pub(crate) const REPARTITION_BYTES_MAX: &str = "pool.repartition_bytes_max";

const DAY_MS: u64 = 86_400_000;
const YEAR_S: u64 = 31_536_000;
const SIZE_MAX: u64 = 1_000_000_000_000;

const fn key(name: &'static str, min: u64, max: u64, help: &'static str) -> Setting {
    integer(name, min, max, FROM_FILE, help)
}

/// Former settings. A stored log may still change them, and must reach the same epochs when it is replayed.
pub(super) const REMOVED: &[&str] = &[
    "proxy.read_timeout_s",
    "proxy.ddl_wait_ms",
    "pool.idle_s",
    "alerts.slow_per_minute",
    "alerts.in_doubt_ms",
    "alerts.job_minutes",
];

/// The settings that override a configuration key.
pub const OVERRIDES: &[Setting] = &[
    key(
        "proxy.max_connections",
        1,
        1_000_000,
        "Maximum client connections of each proxy.",
    ),
    key(
        "proxy.connections_per_user_max",
        0,
        1_000_000,
        "Maximum client connections per user and proxy; 0 for no limit.",
    ),
    key(
        "proxy.handshake_timeout_ms",
        100,
        DAY_MS,
        "Timeout for a login.",
    ),
    key(
        "proxy.idle_timeout_s",
        1,
        YEAR_S,
        "Time after which an idle client is disconnected.",
    ),
    key(
        "proxy.write_timeout_s",
        1,
        YEAR_S,
        "Time after which a client that reads nothing is disconnected; for new sessions.",
    ),
    key(
        "proxy.shutdown_delay_s",
        0,
        3_600,
        "Time for which a proxy still accepts clients after SIGTERM.",
    ),
    key(
        "proxy.shutdown_timeout_s",
        0,
        86_400,
        "Time for open transactions to finish at shutdown.",
    ),
    key(
        "proxy.cutover_wait_ms",
        0,
        DAY_MS,
        "Time a statement is buffered during a resharding cutover.",
    ),
    key(
        "pool.connections_per_shard",
        0,
        100_000,
        "Connections from each proxy to each shard; 0 derives them from the server's max_connections.",
    ),
    key(
        "pool.connections_per_user_percent",
        1,
        100,
        "Share of a pool that one user may hold.",
    ),
    key(
        "pool.wait_ms",
        1,
        DAY_MS,
        "Time a statement waits for a shard connection.",
    ),
    key(
        "pool.slow_client_ms",
        1,
        DAY_MS,
        "Time a client may leave its result unread while others wait for its connection.",
    ),
    key(
        "pool.gather_bytes_max",
        1,
        SIZE_MAX,
        "Maximum bytes that one statement gathers.",
    ),
    key(
        "pool.gather_rows_max",
        1,
        SIZE_MAX,
        "Maximum rows that one statement gathers.",
    ),
    key(
        "pool.gather_timeout_ms",
        0,
        DAY_MS,
        "Timeout for a gather; 0 for no limit.",
    ),
    key(
        REPARTITION_BYTES_MAX,
        1,
        SIZE_MAX,
        "Maximum bytes that one repartition puts on each shard.",
    ),
    key(
        "pool.probe_wait_ms",
        0,
        DAY_MS,
        "Time a locking statement waits for extra connections to find its rows.",
    ),
    key(
        "pool.load_bytes_max",
        1,
        SIZE_MAX,
        "Maximum LOAD DATA LOCAL file for a table on several shards.",
    ),
    key(
        "transactions.decision_wait_ms",
        100,
        DAY_MS,
        "Time COMMIT waits for the decision after losing the coordinator shard.",
    ),
    key(
        "transactions.snapshot_wait_ms",
        100,
        DAY_MS,
        "Time a statement retries to get a consistent snapshot.",
    ),
    key(
        "transactions.undo_rows_max",
        1,
        SIZE_MAX,
        "Changed rows after which a compensating transaction cannot write to participants.",
    ),
    key(
        "transactions.undo_bytes_max",
        1,
        SIZE_MAX,
        "Undo log bytes after which a compensating transaction cannot write to participants.",
    ),
    key(
        "transactions.undo_open_s_max",
        1,
        YEAR_S,
        "Age at which a compensating transaction cannot write to participants.",
    ),
    key(
        "slow_log.threshold_ms",
        0,
        DAY_MS,
        "Statements that take at least this long are slow; 0 logs all.",
    ),
    key(
        "slow_log.per_second_max",
        0,
        1_000_000,
        "Slow log entries per worker and second.",
    ),
    key(
        "slow_log.samples_per_second_max",
        0,
        100,
        "Samples of running statements per proxy and second, for their diagnosis; 0 takes none.",
    ),
    key(
        "alerts.pending_period_s",
        0,
        86_400,
        "Time a condition must persist before its alert fires.",
    ),
    key(
        "alerts.error_percent",
        0,
        100,
        "Alert threshold for failing statements; 0 disables the alert.",
    ),
    key(
        "alerts.replica_lag_s",
        0,
        YEAR_S,
        "Alert threshold for the lag of a replica; 0 disables the alert.",
    ),
    key(
        "alerts.restore_point_s",
        0,
        YEAR_S,
        "Alert threshold for the age of the last restore point; 0 disables the alert.",
    ),
];

/// Returns true if `name` is a setting that overrides a configuration key.
pub(crate) fn is_override(name: &str) -> bool {
    OVERRIDES.iter().any(|s| s.name == name)
}
