//! Table groups that are to be spread, and what their partitions count for: each as one, by load or by size.

use super::advice::{of_group, places, weights};
use super::{by_function, enabled, groups, names, refused};
use crate::Cluster;
use admin_types::reshard::ReshardWhat;
use catalog::reshard::Moved;
use catalog::{Catalog, Table};
use meta_client::MetaError;
use rebalance::advice::{PartitionWeights, spread};
use rebalance::sizes::partition_bytes;
use std::sync::Arc;

/// The tables of a group.
pub(super) struct Weighed {
    tables: Vec<Arc<Table>>,
    weights: PartitionWeights,
}

/// Nothing for an order that does not spread.
pub(super) async fn weighed(
    cluster: &Cluster,
    catalog: &Catalog,
    what: &ReshardWhat,
) -> Result<Vec<Weighed>, MetaError> {
    let ReshardWhat::Spread {
        table,
        by_load,
        by_size,
    } = what
    else {
        return Ok(Vec::new());
    };
    let loads = match (by_load, by_size) {
        (true, true) => return Err(refused("partitions count by load or by size: choose one")),
        (true, false) => Some(cluster.proxies.partitions().await),
        (false, _) => None,
    };
    let mut out = Vec::new();
    for tables in groups(catalog, table.as_deref())
        .map_err(refused)?
        .into_values()
    {
        let weights = match &loads {
            Some(loads) if of_group(catalog, &tables, loads).moves.is_empty() => continue,
            Some(loads) => weights(&tables, loads),
            None if *by_size => {
                let bytes = partition_bytes(cluster.meta.clone(), cluster.shards.clone(), &tables);
                bytes.await.map_err(|e| refused(e.to_string()))?
            }
            None => PartitionWeights::new(),
        };
        out.push(Weighed { tables, weights });
    }
    Ok(out)
}

/// Each group on all shards that are enabled.
pub(super) fn evened_out(
    catalog: &Catalog,
    groups: &[Weighed],
) -> Result<Vec<(String, Vec<Moved>)>, String> {
    let all = enabled(catalog, &[]);
    let evened = |group: &Weighed| {
        let moved = by_function(&group.tables, |f| spread(f, &all, &group.weights))?;
        Ok((format!("spread {}", names(&group.tables)), moved))
    };
    groups.iter().map(evened).collect()
}

/// The partitions that move, where their weights are bytes.
pub(super) fn size_notes(catalog: &Catalog, groups: &[Weighed]) -> Vec<String> {
    let (all, mut notes) = (enabled(catalog, &[]), Vec::new());
    for Weighed { tables, weights } in groups {
        let now = tables
            .iter()
            .find_map(|t| t.sharding())
            .map(|s| s.group.function());
        let after = now.as_ref().and_then(|f| spread(f, &all, weights).ok());
        let now = places(now.as_ref(), tables);
        for (partition, shard) in places(after.as_ref(), tables) {
            if now.get(&partition) != Some(&shard) {
                let mib = weights
                    .get(&partition)
                    .map_or(0, |bytes| bytes.div_ceil(1 << 20));
                let (tables, shard) = (names(tables), catalog.shard_name(shard));
                notes.push(format!(
                    "partition {partition} of {tables}, about {mib} MiB, goes to {shard}"
                ));
            }
        }
    }
    notes
}
