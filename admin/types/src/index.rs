//! Request and response types of `/v1/indexes`: the unique keys that lack their table's sharding key.

use catalog::definition::UniqueKey;
use catalog::global_index::{IndexState, Uniqueness};
use catalog::{Catalog, Table};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A unique key that no shard can enforce alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IndexView {
    /// Database name.
    pub database: String,
    /// Table name.
    pub table: String,
    /// The name of the unique key.
    pub key: String,
    /// The columns of the key.
    pub columns: Vec<String>,
    /// `public`, `building` or `missing` for a key that needs a global index; otherwise `trusted` (TRUST
    /// UNIQUE) or `sequence` (it contains the AUTO_INCREMENT column).
    pub state: String,
    /// The name of the index table.
    pub index_table: Option<String>,
    /// The id of the job that is building the index.
    pub job: Option<u64>,
    /// Why the last build failed.
    pub error: Option<String>,
}

impl IndexView {
    /// Describes a key of `table`; `None` if each shard enforces it.
    pub fn new(catalog: &Catalog, table: &Table, key: &UniqueKey) -> Option<Self> {
        let (state, index) = match table.uniqueness(key) {
            Uniqueness::Local => return None,
            Uniqueness::Trusted => ("trusted", None),
            Uniqueness::Sequence => ("sequence", None),
            Uniqueness::Unindexed => ("missing", None),
            Uniqueness::Indexed(index) if index.state == IndexState::Public => {
                ("public", Some(index))
            }
            Uniqueness::Indexed(index) => ("building", Some(index)),
        };
        let is_incomplete = matches!(state, "missing" | "building");
        let job = catalog.jobs.values().find(|job| job.works_on(&table.name));
        Some(Self {
            database: table.name.database.clone(),
            table: table.name.table.clone(),
            key: key.name.clone(),
            columns: key.columns.iter().chain(&key.partial).cloned().collect(),
            state: state.to_string(),
            index_table: index.map(|index| index.table.clone()),
            job: job.filter(|_| is_incomplete).map(|job| job.id.0),
            error: table.options.index_error.clone().filter(|_| is_incomplete),
        })
    }
}

/// The table whose keys are to be verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyIndexesRequest {
    /// Database name.
    pub database: String,
    /// Table name.
    pub table: String,
}

/// The result of verifying one unique key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IndexVerification {
    /// The table, as database.table.
    pub table: String,
    /// The name of the unique key.
    pub key: String,
    /// The number of rows that were checked.
    pub rows: u64,
    /// Values that rows on different shards share.
    pub duplicates: Vec<String>,
    /// Values whose row has no index entry.
    pub missing_entries: Vec<String>,
    /// The number of entries without a row. They are harmless.
    pub stale_entries: u64,
    /// True if some values were skipped, because they stayed locked or about 100 wrong ones were found.
    pub is_partial: bool,
}
