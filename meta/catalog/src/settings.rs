//! Cluster-wide settings, with their defaults, valid ranges and descriptions.

use crate::Rejected;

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

/// All settings.
pub const SETTINGS: [Setting; 2] = [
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
];

/// Looks up a setting by name.
pub fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|s| s.name == name)
}

impl Setting {
    /// Validates a value. The error states the valid range.
    pub fn check(&self, value: &str) -> Result<(), Rejected> {
        let SettingKind::Integer { min, max } = self.kind;
        let fits = |n: u64| (min..=max).contains(&n);
        if value.parse().is_ok_and(fits) {
            return Ok(());
        }
        Err(Rejected::Invalid(format!(
            "{} must be an integer from {min} to {max}, not {value}",
            self.name
        )))
    }

    /// Returns the valid range as text.
    pub fn range(&self) -> String {
        let SettingKind::Integer { min, max } = self.kind;
        format!("{min} to {max}")
    }
}
