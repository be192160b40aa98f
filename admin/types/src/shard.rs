//! Shards, as `GET /v1/shards` answers them.

use serde::{Deserialize, Serialize};

/// A shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardView {
    /// Its name.
    pub name: String,
    /// Host of its primary.
    pub host: String,
    /// Port of its primary.
    pub port: u16,
    /// True if nothing new is placed on it.
    pub disabled: bool,
    /// Single tables and partitions on it.
    pub tables: usize,
    /// Tables that have rows there which no other shard has.
    #[serde(default)]
    pub own_tables: usize,
    /// True while it is on its way out of the cluster.
    #[serde(default)]
    pub leaving: bool,
    /// True for a server of the other kind, whose tables are not served.
    #[serde(default)]
    pub guest: bool,
}

/// How a shard is, as a proxy sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardHealth {
    /// Its name.
    pub name: String,
    /// Host and port of its primary.
    pub address: String,
    /// Instances besides the primary.
    pub replicas: usize,
    /// True if nothing new is placed on it.
    pub disabled: bool,
    /// What its server says that it is.
    pub version: String,
    /// Why it cannot be used; `None` if it answers.
    pub trouble: Option<String>,
}
