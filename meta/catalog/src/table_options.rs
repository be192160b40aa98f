//! What the cluster knows about a table beyond its placement and the definition on its shards.

use crate::global_index::GlobalIndex;
use serde::{Deserialize, Serialize};

/// The options of a table's sharding rule, and the objects that the cluster maintains for the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableOptions {
    /// The indexes of the unique keys that lack the sharding key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub global_indexes: Vec<GlobalIndex>,
    /// Column lists whose uniqueness the application guarantees (TRUST UNIQUE).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_unique: Vec<Vec<String>>,
}

impl TableOptions {
    /// Returns true if no option is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
