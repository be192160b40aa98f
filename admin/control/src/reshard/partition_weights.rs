//! Spreads table groups over the shards, weighting their partitions equally, by load or by size.

use super::advice::{advise_group, partition_shards, weights};
use super::table_groups::{enabled_shards, groups, moves_for_function, names};
use crate::Cluster;
use crate::refusal::refused;
use admin_types::reshard::ReshardOperation;
use catalog::reshard::TableMove;
use catalog::{Catalog, Table};
use meta_client::MetaError;
use rebalance::planning::balancing::{PartitionWeights, spread};
use rebalance::planning::partition_sizes::partition_bytes;
use std::sync::Arc;

/// The tables of a group and the weights of its partitions.
pub(super) struct WeightedGroup {
    tables: Vec<Arc<Table>>,
    weights: PartitionWeights,
}

/// Weights the partitions of the groups to spread. Returns nothing for other kinds of request.
pub(super) async fn weigh_groups(
    cluster: &Cluster,
    catalog: &Catalog,
    operation: &ReshardOperation,
) -> Result<Vec<WeightedGroup>, MetaError> {
    let ReshardOperation::Spread {
        table,
        by_load,
        by_size,
    } = operation
    else {
        return Ok(Vec::new());
    };
    let loads = match (by_load, by_size) {
        (true, true) => {
            return Err(refused(
                "partitions can be weighted by load or by size, not both",
            ));
        }
        (true, false) => Some(cluster.proxies.partitions().await),
        (false, _) => None,
    };
    let mut out = Vec::new();
    for tables in groups(catalog, table.as_deref())
        .map_err(refused)?
        .into_values()
    {
        let weights = match &loads {
            Some(loads) if advise_group(catalog, &tables, loads).moves.is_empty() => continue,
            Some(loads) => weights(&tables, loads),
            None if *by_size => {
                let bytes = partition_bytes(cluster.meta.clone(), cluster.shards.clone(), &tables);
                bytes.await.map_err(refused)?
            }
            None => PartitionWeights::new(),
        };
        out.push(WeightedGroup { tables, weights });
    }
    Ok(out)
}

/// Plans spreading each group over all enabled shards.
pub(super) fn plan_spread(
    catalog: &Catalog,
    groups: &[WeightedGroup],
) -> Result<Vec<(String, Vec<TableMove>)>, String> {
    let all = enabled_shards(catalog, &[]);
    let plan = |group: &WeightedGroup| {
        let moved = moves_for_function(&group.tables, |f| {
            spread(f, &all, &group.weights).map_err(|e| e.to_string())
        })?;
        Ok((format!("spread {}", names(&group.tables)), moved))
    };
    groups.iter().map(plan).collect()
}

/// Describes the partitions that move; the weights must be sizes in bytes.
pub(super) fn size_notes(catalog: &Catalog, groups: &[WeightedGroup]) -> Vec<String> {
    let all = enabled_shards(catalog, &[]);
    let mut notes = Vec::new();
    for WeightedGroup { tables, weights } in groups {
        let now = tables
            .iter()
            .find_map(|t| t.sharding())
            .map(|s| s.group.function());
        let after = now.as_ref().and_then(|f| spread(f, &all, weights).ok());
        let now = partition_shards(now.as_ref(), tables);
        for (partition, shard) in partition_shards(after.as_ref(), tables) {
            if now.get(&partition) != Some(&shard) {
                let mib = weights
                    .get(&partition)
                    .map_or(0, |bytes| bytes.div_ceil(1 << 20));
                let tables = names(tables);
                let shard = catalog.shard_name(shard);
                notes.push(format!(
                    "partition {partition} of {tables}, about {mib} MiB, moves to {shard}"
                ));
            }
        }
    }
    notes
}
