//! Response type of `GET /v1/version`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The version and catalog epoch of the responding process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionView {
    /// Software version.
    pub version: String,
    /// The catalog epoch that the process has reached.
    pub epoch: u64,
    /// The format of the catalog. Only versions that support it can join the cluster.
    pub catalog_format: u32,
}
