//! What the cluster knows about a table beyond its placement and the definition on its shards.

use crate::definition::ForeignKey;
use crate::foreign_key_rule::ForeignKeyRule;
use crate::global_index::GlobalIndex;
use crate::partition_interval::PartitionInterval;
use crate::partition_job::PartitionChange;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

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
    /// Each proxy generates ids from its own block, so they are not ordered (AUTO_INCREMENT PER PROXY).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub per_proxy_ids: bool,
    /// Why the last job that built the table's global indexes failed. No new job starts by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_error: Option<String>,
    /// True for an index table that no index uses. A job drops it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_detached: bool,
    /// The rule's declarations for foreign keys that would cross shards.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub foreign_key_rules: Vec<ForeignKeyRule>,
    /// The foreign keys that are declared NOT ENFORCED. The shards do not have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unenforced_keys: Vec<ForeignKey>,
    /// How partitions are created and expire automatically (INTERVAL).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval: Option<PartitionInterval>,
    /// The bound below which the table's rows have been deleted by the expiry of their partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired_below: Option<String>,
    /// The change of partitions that is in progress. No new row may have a key that it affects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_fence: Option<Arc<PartitionChange>>,
}

impl TableOptions {
    /// Returns the options that CREATE TABLE ... LIKE copies.
    pub fn for_copy(&self) -> TableOptions {
        TableOptions {
            global_indexes: Vec::new(),
            index_error: None,
            unenforced_keys: Vec::new(),
            // A copy is often an archive.
            interval: self.interval.clone().map(|interval| PartitionInterval {
                expire_after: None,
                ..interval
            }),
            expired_below: None,
            write_fence: None,
            ..self.clone()
        }
    }

    /// Returns every mention of a column of the table, for renaming.
    pub fn columns_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let indexed = self
            .global_indexes
            .iter_mut()
            .map(|index| &mut index.columns);
        let declared = self
            .foreign_key_rules
            .iter_mut()
            .map(|rule| &mut rule.columns);
        let unenforced = self.unenforced_keys.iter_mut().map(|key| &mut key.columns);
        indexed
            .chain(&mut self.trusted_unique)
            .chain(declared)
            .chain(unenforced)
            .flatten()
    }

    /// Returns true if no option is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
