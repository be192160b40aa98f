//! Cluster-wide settings, with their defaults, valid ranges and descriptions.

mod overrides;

pub(crate) use overrides::REPARTITION_BYTES_MAX;
use overrides::is_override;
pub use overrides::{FROM_FILE, OVERRIDES};

use crate::dml_audit::{is_table_list, is_user_list};
use crate::{Catalog, Rejected};

pub(crate) const CONSISTENT_READ_USERS: &str = "consistent_read_users";
/// The setting that schedules `shardctl instance verify`.
pub const REPLICA_VERIFY_INTERVAL: &str = "replica_verify_interval_s";

/// The type and valid values of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingKind {
    /// An integer in a range.
    Integer {
        /// Smallest value.
        min: u64,
        /// Largest value.
        max: u64,
    },
    /// One of several words.
    Choice(&'static [&'static str]),
    /// A comma-separated list of user names.
    Users,
    /// A comma-separated list of table patterns.
    Tables,
}

/// The definition of a cluster setting.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// Setting name.
    pub name: &'static str,
    /// Type and valid values.
    pub kind: SettingKind,
    /// Default value.
    pub default: &'static str,
    /// Description for users.
    pub help: &'static str,
}

const fn integer(
    name: &'static str,
    min: u64,
    max: u64,
    default: &'static str,
    help: &'static str,
) -> Setting {
    Setting {
        name,
        kind: SettingKind::Integer { min, max },
        default,
        help,
    }
}

const fn choice(
    name: &'static str,
    values: &'static [&'static str],
    help: &'static str,
) -> Setting {
    Setting {
        name,
        kind: SettingKind::Choice(values),
        default: values[0],
        help,
    }
}

/// The settings that have no key in the configuration file.
const SETTINGS: &[Setting] = &[
    integer(
        "lease_ms",
        1_000,
        60_000,
        "3000",
        "Lease duration: how long a proxy may fail to reach the metadata service before it counts as \
         disconnected.",
    ),
    integer(
        "fence_after_ms",
        5_000,
        86_400_000,
        "30000",
        "Time without a heartbeat after which a proxy's incarnation is fenced and must register again.",
    ),
    integer(
        "failover_after_ms",
        1_000,
        600_000,
        "3000",
        "Time without a response after which an instance counts as failed. A third of it suffices if the \
         instance refuses connections.",
    ),
    integer(
        "failover_interval_s",
        0,
        86_400,
        "300",
        "Minimum time between two automatic failovers of one shard, which prevents flapping. It does not \
         apply to a primary that refuses connections.",
    ),
    integer(
        "failover_buffer_ms",
        0,
        600_000,
        "15000",
        "How long statements wait for a shard's new primary, counted from the start of the outage.",
    ),
    integer(
        "switchover_drain_ms",
        100,
        600_000,
        "5000",
        "How long a switchover waits for open transactions, and then for the new primary to catch up.",
    ),
    integer(
        "replica_lag_max_ms",
        500,
        3_600_000,
        "2000",
        "A replica serves reads only while it has every commit that is older than this.",
    ),
    integer(
        crate::reshard::ROW_MOVE_ROWS_MAX,
        0,
        100_000,
        "5000",
        "Moving a key, hash slots or a partition with at most this many rows copies only those rows. 0 \
         always copies the whole tables of the affected shards.",
    ),
    choice(
        "transaction_mode",
        &["auto", "xa", "compensating"],
        "Commit protocol of distributed transactions. auto is compensating if the shards are MariaDB and \
         the catalog has a replica, otherwise xa.",
    ),
    Setting {
        name: CONSISTENT_READ_USERS,
        kind: SettingKind::Users,
        default: "",
        help: "SQL users whose sessions default to shardwright_consistent_read = ON; * for all users.",
    },
    choice(
        "undo_log_setup",
        &["auto", "ahead", "on_demand"],
        "When tables get undo triggers: ahead of their first distributed transaction, or on demand. auto is \
         ahead while the cluster's transaction mode is compensating.",
    ),
    choice(
        "without_replica",
        &["continue", "wait"],
        "What commits do when no replica can acknowledge them: continue unprotected, or wait for one.",
    ),
    choice(
        "auto_rebuild",
        &["on", "off"],
        "Whether the cluster rebuilds replicas that a lossless failover has left with errant transactions, \
         or that cannot resume replicating.",
    ),
    integer(
        REPLICA_VERIFY_INTERVAL,
        0,
        31_536_000,
        "0",
        "Time between two comparisons of each replica's rows with its primary's; 0 for none. A comparison \
         reads all rows on both servers.",
    ),
    integer(
        "online_ddl_rows_min",
        0,
        1_000_000_000_000,
        "10000",
        "Rows on one shard from which an ALTER TABLE that copies the table runs as an online rebuild.",
    ),
    integer(
        "online_ddl_pause_ms_max",
        100,
        60_000,
        "1000",
        "Longest time for which one attempt of an ALTER TABLE should buffer statements on its table.",
    ),
    integer(
        "online_ddl_rows_per_second",
        0,
        1_000_000_000,
        "0",
        "Initial rate limit of an online rebuild; 0 for none.",
    ),
    integer(
        "online_ddl_rollback_window_s",
        0,
        31_536_000,
        "3600",
        "How long a reversible online rebuild can be rolled back.",
    ),
    Setting {
        name: "audit_dml_users",
        kind: SettingKind::Users,
        default: "",
        help: "SQL users whose DML is recorded by the proxies that have an audit.file.",
    },
    Setting {
        name: "audit_dml_tables",
        kind: SettingKind::Tables,
        default: "",
        help: "Tables whose DML is recorded by the proxies that have an audit.file, for all users.",
    },
    choice(
        "audit_dml_statements",
        &["writes", "all"],
        "What is recorded for audited users and tables: statements that may change rows, or queries too.",
    ),
    choice(
        "audit_dml_literals",
        &["off", "on"],
        "Whether audited DML is recorded with its literals, which may be sensitive.",
    ),
];

/// Returns all settings.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().chain(OVERRIDES)
}

/// Looks up a setting by name.
pub fn find(name: &str) -> Option<&'static Setting> {
    all().find(|s| s.name == name)
}

/// Looks up a setting that must exist.
pub fn require(name: &str) -> Result<&'static Setting, Rejected> {
    find(name).ok_or_else(|| Rejected::Missing(format!("the setting {name}")))
}

impl Setting {
    /// Validates a value. The error states the valid range.
    pub fn check(&self, value: &str) -> Result<(), Rejected> {
        let (fits, article) = match self.kind {
            SettingKind::Integer { min, max } => {
                let fits = value.parse().is_ok_and(|n: u64| (min..=max).contains(&n));
                (fits, "an integer from ")
            }
            SettingKind::Choice(values) => (values.contains(&value), ""),
            SettingKind::Users => (is_user_list(value), ""),
            SettingKind::Tables => (is_table_list(value), ""),
        };
        if fits {
            return Ok(());
        }
        let name = self.name;
        let range = self.range();
        let why = format!("{name} must be {article}{range}, not {value}");
        Err(Rejected::Invalid(why))
    }

    /// Returns the valid values as text.
    pub fn range(&self) -> String {
        match self.kind {
            SettingKind::Integer { min, max } => format!("{min} to {max}"),
            SettingKind::Choice(values) => values.join(" or "),
            SettingKind::Users => "a comma-separated list of user names, or *".to_string(),
            SettingKind::Tables => "a comma-separated list of db.table or db.*".to_string(),
        }
    }
}

/// Describes a change of a setting for the audit log.
pub(crate) fn audit_text(name: &str, value: Option<&str>) -> String {
    match value {
        Some(value) => format!("set {name} = {value}"),
        None => format!("reset {name} to its default"),
    }
}

impl Catalog {
    /// Returns the value of a setting or its default; `None` if there is no such setting.
    pub fn setting(&self, name: &str) -> Option<&str> {
        let own = self.settings.get(name).map(String::as_str);
        own.or_else(|| find(name).map(|s| s.default))
    }

    /// Returns the value of an integer setting; 0 if there is no such setting.
    pub fn integer_setting(&self, name: &str) -> u64 {
        let value = self.setting(name).and_then(|value| value.parse().ok());
        value.unwrap_or(0)
    }

    /// Returns true if the sessions of the user with this name default to consistent reads.
    pub fn has_consistent_reads(&self, user: &str) -> bool {
        let users = self.setting(CONSISTENT_READ_USERS).unwrap_or_default();
        crate::dml_audit::items(users).any(|name| name == "*" || name == user)
    }

    /// Returns the cluster's value for a configuration key, if it overrides the proxies' files.
    pub fn key_override(&self, key: &str) -> Option<u64> {
        self.settings.get(key)?.parse().ok()
    }

    /// Changes a setting. `None` restores the default.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Rejected> {
        if overrides::REMOVED.contains(&name) {
            return Ok(());
        }
        let setting = require(name)?;
        match value.filter(|value| !(*value == FROM_FILE && is_override(name))) {
            None => drop(self.settings.remove(name)),
            Some(value) => {
                setting.check(value)?;
                self.settings.insert(name.to_string(), value.to_string());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_setting_is_unknown_but_can_be_replayed() {
        for name in overrides::REMOVED {
            assert!(require(name).is_err());
            assert!(Catalog::default().set(name, Some("5")).is_ok());
        }
    }
}
