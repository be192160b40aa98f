//! Response type of `GET /v1/rules`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A sharding rule that applies when its table is created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleView {
    /// Database name.
    pub database: String,
    /// Table name; empty for the rule of a database.
    pub table: String,
    /// Sharding clause: the text that follows SHARD BY, or declarations for foreign keys.
    pub clause: String,
}
