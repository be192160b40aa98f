//! Response type of `GET /v1/databases`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A database in the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatabaseView {
    /// Database name.
    pub name: String,
    /// The shard that holds the database's unsharded tables.
    pub default_shard: String,
    /// Number of tables.
    pub tables: usize,
}
