//! Response type of `GET /v1/tables`.

use catalog::group::Bounds;
use catalog::partition_interval::{PartitionInterval, Period};
use catalog::{BoundLiteral, Catalog, Placement, Table};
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
    /// The partitions of a sharded table.
    #[serde(default)]
    pub partitions: Vec<PartitionView>,
    /// How partitions are created and expire automatically.
    #[serde(default)]
    pub interval: Option<String>,
}

/// A partition of a sharded table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionView {
    /// Partition name.
    pub name: String,
    /// The partition's keys, such as `less than ('2026-02-01')`, `in (1), (2)`, `default` or `slots 0-8191`.
    pub keys: String,
    /// Name of the shard that stores the partition.
    pub shard: String,
}

fn keys_text(bounds: &Bounds) -> String {
    let tuple = |values: &Vec<BoundLiteral>| {
        let values = values.iter().map(|value| match value {
            BoundLiteral::Null => "NULL".to_string(),
            BoundLiteral::MaxValue => "MAXVALUE".to_string(),
            BoundLiteral::Number(number) => number.clone(),
            BoundLiteral::Text(text) => format!("'{}'", text.replace('\'', "''")),
        });
        format!("({})", Vec::from_iter(values).join(", "))
    };
    match bounds {
        Bounds::Slots(ranges) => {
            let ranges = ranges.iter().map(|(from, to)| format!("{from}-{}", to - 1));
            format!("slots {}", Vec::from_iter(ranges).join(", "))
        }
        Bounds::Below(upper) => format!("less than {}", tuple(upper)),
        Bounds::Values(keys) => format!("in {}", Vec::from_iter(keys.iter().map(tuple)).join(", ")),
        Bounds::Default => "default".to_string(),
    }
}

fn interval_text(interval: &PartitionInterval) -> String {
    let period = |period| match period {
        Period::Days(count) => format!("{count} day"),
        Period::Months(count) => format!("{count} month"),
    };
    let mut text = format!(
        "{}, precreate {}",
        period(interval.every),
        interval.precreate
    );
    text.extend(
        interval
            .expire_after
            .map(|after| format!(", expire after {}", period(after))),
    );
    if !interval.shards.is_empty() {
        text += &format!(", store in {}", interval.shards.join(", "));
    }
    text
}

impl TableView {
    /// Builds the view of a catalog table.
    pub fn new(catalog: &Catalog, table: &Table) -> Self {
        let shards = match &table.placement {
            Placement::Single(s) | Placement::View(s) => vec![*s],
            Placement::Reference => catalog.shard_ids(),
            Placement::Sharded(s) => s.shards().to_vec(),
        };
        let sharding = table.sharding();
        let partitions = sharding.map_or(&[][..], |s| s.group.partitions());
        TableView {
            database: table.name.database.clone(),
            table: table.name.table.clone(),
            kind: table.placement.kind().to_string(),
            key: sharding.map_or(Vec::new(), |s| {
                s.key.iter().map(|k| k.name.clone()).collect()
            }),
            shards: shards
                .iter()
                .map(|s| catalog.shard_name(*s).to_string())
                .collect(),
            group: sharding.map(|s| s.group.id.0),
            id: table.id.0,
            columns: table.definition.visible_names(),
            auto_increment: table.auto_increment.as_ref().map(|a| a.column.clone()),
            partitions: Vec::from_iter(partitions.iter().map(|p| PartitionView {
                name: p.name.clone(),
                keys: keys_text(&p.bounds),
                shard: catalog.shard_name(p.shard).to_string(),
            })),
            interval: table.options.interval.as_ref().map(interval_text),
        }
    }
}
