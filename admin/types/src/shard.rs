//! Response type of `GET /v1/shards`, and shard health for the dashboard.

use catalog::replication::{FailoverMode, PrimaryChangeOutcome};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A shard or an external server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardView {
    /// Shard name.
    pub name: String,
    /// Host of the primary.
    pub host: String,
    /// Port of the primary.
    pub port: u16,
    /// True if no new tables are placed on the shard.
    pub disabled: bool,
    /// Number of tables on the shard, including reference tables.
    pub tables: usize,
    /// Number of tables with rows that exist only on this shard.
    #[serde(default)]
    pub own_tables: usize,
    /// True while the shard is being removed from the cluster.
    #[serde(default)]
    pub leaving: bool,
    /// True for an external server, whose tables are not served.
    #[serde(default)]
    pub external: bool,
    /// The database of a PostgreSQL shard; absent for other engines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres_database: Option<String>,
    /// Instance name of the primary.
    #[serde(default)]
    pub primary: String,
    /// Number of replicas.
    #[serde(default)]
    pub replicas: usize,
    /// Who replaces a failed primary.
    #[serde(default)]
    pub failover: FailoverMode,
    /// How the last failover or switchover ended.
    #[serde(default)]
    pub last_outcome: Option<PrimaryChangeOutcome>,
}

/// The servers of a PostgreSQL shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresShardRequest {
    /// Shard name.
    pub name: String,
    /// Host and port of the primary and of each standby that may replace it, in any order.
    pub hosts: Vec<(String, u16)>,
    /// The PostgreSQL database.
    pub database: String,
    /// Proceed even if a check fails.
    #[serde(default)]
    pub force: bool,
    /// Use a new primary even if the old one's commits did not wait for a standby.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// A shard's health as seen by one proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardHealth {
    /// Shard name.
    pub name: String,
    /// Host and port of the primary.
    pub address: String,
    /// Number of instances other than the primary.
    pub replicas: usize,
    /// True if no new tables are placed on the shard.
    pub disabled: bool,
    /// The server's version string.
    pub version: String,
    /// Why the shard is unavailable; `None` if it is up.
    pub error: Option<String>,
}
