//! The management account of a shard.

use std::path::PathBuf;
use std::sync::Arc;

/// The management account of a shard. All its instances have the same one.
#[derive(Clone, Default)]
pub struct InstanceLogin {
    /// User name.
    pub user: String,
    /// Password.
    pub password: String,
    /// PEM file with the CA certificate. If set, TLS is required, for replication too.
    pub tls_ca: Option<PathBuf>,
}

/// Returns the management account of the shard with this name, or why there is none.
pub type LoginSource = Arc<dyn Fn(&str) -> Result<InstanceLogin, NoInstanceLogin> + Send + Sync>;

/// Why a shard has no management account.
#[derive(Debug, Clone, thiserror::Error)]
pub enum NoInstanceLogin {
    /// The configuration has none.
    #[error("this proxy has no account for the shard")]
    NotConfigured,
    /// The account's password file or CA file is unusable.
    #[error("{0}")]
    Unusable(String),
}
