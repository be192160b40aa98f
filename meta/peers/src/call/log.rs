//! What proxies write to their logs, which can be changed while they run.

use serde::{Deserialize, Serialize};

/// Asks what is logged, or for something else to be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogAsked {
    /// Levels by module from now on, as `info,shard=debug`; empty for what the proxy was started with. `None`
    /// changes nothing.
    pub filter: Option<String>,
}

/// What is logged, or why the wish was none.
pub type Logged = Result<String, String>;
