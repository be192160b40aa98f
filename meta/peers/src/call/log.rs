//! The log filter of a proxy, which can be changed at run time.

use serde::{Deserialize, Serialize};

/// Reads or sets the log filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFilterRequest {
    /// New levels by module, e.g. `info,shard=debug`. Empty restores the startup filter; `None` changes
    /// nothing.
    pub filter: Option<String>,
}

/// A validation message that says why a log filter was not applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{0}")]
pub struct InvalidLogFilter(pub String);

/// The filter in effect, or why the requested one is invalid.
pub type LogFilterResult = Result<String, InvalidLogFilter>;
