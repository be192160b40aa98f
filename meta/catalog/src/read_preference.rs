//! The choice between a shard's primary and its replicas for reads.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use utoipa::ToSchema;

/// The instances that may serve a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReadPreference {
    /// Only the primary.
    #[default]
    Primary,
    /// The replicas, or the primary if no replica is eligible.
    Replica,
    /// The primary and the eligible replicas, in equal shares.
    Any,
}

impl ReadPreference {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Replica => "replica",
            Self::Any => "any",
        }
    }

    /// Looks up a preference by name, ignoring case.
    pub fn named(name: &[u8]) -> Option<Self> {
        let mut all = [Self::Primary, Self::Replica, Self::Any].into_iter();
        all.find(|p| name.eq_ignore_ascii_case(p.name().as_bytes()))
    }

    /// Returns true if replicas serve no reads.
    pub fn is_primary(&self) -> bool {
        *self == Self::Primary
    }
}

impl fmt::Display for ReadPreference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for ReadPreference {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::named(name.as_bytes()).ok_or("expected primary, replica or any")
    }
}
