//! Response type of `GET /v1/tables`.

use catalog::{Catalog, Placement, Table};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A table and its placement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableView {
    /// Database name.
    pub database: String,
    /// Table name.
    pub table: String,
    /// `single`, `view`, `reference`, `hash`, `range` or `list`.
    pub kind: String,
    /// Columns of the sharding key.
    pub key: Vec<String>,
    /// Names of the shards that hold the table.
    pub shards: Vec<String>,
    /// Table group id of a sharded table.
    pub group: Option<u64>,
    /// Table id, which is stable across renames.
    pub id: u64,
    /// The columns that an INSERT without a column list fills.
    pub columns: Vec<String>,
    /// The AUTO_INCREMENT column, if its values come from the metadata service.
    pub auto_increment: Option<String>,
}

impl TableView {
    /// Builds the view of a catalog table.
    pub fn new(catalog: &Catalog, t: &Table) -> Self {
        let shards = match &t.placement {
            Placement::Single(s) | Placement::View(s) => vec![*s],
            Placement::Reference => catalog.shard_ids(),
            Placement::Sharded(s) => s.shards().to_vec(),
        };
        let sharding = t.sharding();
        TableView {
            database: t.name.database.clone(),
            table: t.name.table.clone(),
            kind: t.placement.kind().to_string(),
            key: sharding.map_or(Vec::new(), |s| {
                s.key.iter().map(|k| k.name.clone()).collect()
            }),
            shards: shards
                .iter()
                .map(|s| catalog.shard_name(*s).to_string())
                .collect(),
            group: sharding.map(|s| s.group.id.0),
            id: t.id.0,
            columns: t.definition.visible_names(),
            auto_increment: t.auto_increment.as_ref().map(|a| a.column.clone()),
        }
    }
}
