//! Resharding advice: finds table groups whose load or size is skewed across shards, and partition moves that
//! would balance the load.

use super::table_groups::{enabled_shards, groups, names};
use admin_types::reshard::{AdvisedMove, ReshardAdvice, ShardShare};
use admin_types::statistics::HotKey;
use catalog::{Catalog, Function, Partition, ShardId, Table};
use rebalance::planning::balancing::{PartitionWeights, spread};
use schema::size::TableSizes;
use stats::{PartitionKey, PartitionLoad};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Statement counts per partition, summed over all proxies.
pub(crate) type PartitionLoads = BTreeMap<PartitionKey, PartitionLoad>;

/// Minimum number of statements for advice on a table group; smaller samples are noise.
const STATEMENTS_MIN: u64 = 1_000;
/// Minimum size for advice on a table group; estimates of a few pages are mostly free space.
const BYTES_MIN: u64 = 1 << 20;
/// Skew, in percent above an even share, from which a move is worthwhile.
const UNEVEN_PERCENT: u64 = 20;

fn partitions(tables: &[Arc<Table>]) -> &[Partition] {
    let sharding = tables.iter().find_map(|t| t.sharding());
    sharding.map_or(&[], |s| s.group.partitions())
}

/// Returns the statement count of each partition of a table group.
pub(super) fn weights(tables: &[Arc<Table>], loads: &PartitionLoads) -> PartitionWeights {
    let group = tables.iter().find_map(|t| t.sharding());
    let group = group.map_or(0, |s| s.group.id.0);
    let weight = |p: &Partition| {
        let load = loads.get(&PartitionKey {
            group,
            partition: p.id.0,
        });
        load.map_or(0, |l| l.reads + l.writes)
    };
    let all = partitions(tables).iter();
    all.map(|p| (p.name.clone(), weight(p))).collect()
}

/// Returns the load and size distribution of each table group, the most skewed load first.
pub fn advise(
    catalog: &Catalog,
    loads: &PartitionLoads,
    sizes: &TableSizes,
    keys: &[HotKey],
) -> Vec<ReshardAdvice> {
    let groups = groups(catalog, None).unwrap_or_default();
    let mut all: Vec<_> = groups
        .values()
        .map(|t| with_sizes(advise_group(catalog, t, loads), catalog, t, sizes))
        .collect();
    for (advice, tables) in all.iter_mut().zip(groups.values()) {
        let is_own = |key: &&HotKey| tables.iter().any(|t| t.name.to_string() == key.table);
        let hot = keys.iter().filter(|key| key.is_hot);
        advice.hot_keys = hot.filter(is_own).cloned().collect();
        if !advice.hot_keys.is_empty() && advice.moves.is_empty() {
            advice.note = "skewed by a hot key".to_string();
        }
    }
    all.sort_by_key(|a| std::cmp::Reverse(skew_percent(a.shards.iter().map(|s| s.statements))));
    all
}

fn with_sizes(
    mut advice: ReshardAdvice,
    catalog: &Catalog,
    tables: &[Arc<Table>],
    sizes: &TableSizes,
) -> ReshardAdvice {
    for share in &mut advice.shards {
        let shard = catalog.shards.values().find(|s| s.name == share.shard);
        share.bytes = shard.and_then(|shard| {
            let is_there = |t: &&Arc<Table>| {
                !t.is_view() && t.sharding().is_some_and(|s| s.shards().contains(&shard.id))
            };
            let there = tables.iter().filter(is_there);
            there
                .map(|t| Some(sizes.of(shard.id, &t.name)?.bytes))
                .sum()
        });
    }
    // A shard that has not responded must not count as empty.
    let bytes: Option<Vec<u64>> = advice.shards.iter().map(|s| s.bytes).collect();
    advice.is_uneven_in_size = bytes.is_some_and(|bytes| {
        bytes.iter().sum::<u64>() >= BYTES_MIN && skew_percent(bytes.into_iter()) >= UNEVEN_PERCENT
    });
    advice
}

/// Returns how far the largest value exceeds an even share, in percent.
fn skew_percent(loads: impl Iterator<Item = u64> + Clone) -> u64 {
    let sum = loads.clone().sum::<u64>();
    let n = loads.clone().count() as u64;
    let most = loads.max().unwrap_or_default();
    let percent = u128::from(most) * u128::from(n) * 100 / u128::from(sum.max(1));
    (percent as u64).saturating_sub(100)
}

/// Returns the shard that a sharding function assigns to each partition.
pub(super) fn partition_shards(
    function: Option<&Function>,
    tables: &[Arc<Table>],
) -> BTreeMap<String, ShardId> {
    match function {
        Some(Function::Range(parts)) => parts.iter().map(|p| (p.name.clone(), p.shard)).collect(),
        Some(Function::List(parts)) => parts.iter().map(|p| (p.name.clone(), p.shard)).collect(),
        // Statements are not counted per hash slot.
        _ => {
            let all = partitions(tables).iter();
            all.map(|p| (p.name.clone(), p.shard)).collect()
        }
    }
}

/// Returns the load of one table group and the moves that would balance it.
pub(super) fn advise_group(
    catalog: &Catalog,
    tables: &[Arc<Table>],
    loads: &PartitionLoads,
) -> ReshardAdvice {
    let all = enabled_shards(catalog, &[]);
    let weights = weights(tables, loads);
    let function = tables
        .iter()
        .find_map(|t| t.sharding())
        .map(|s| s.group.function());
    let after = function
        .as_ref()
        .and_then(|f| spread(f, &all, &weights).ok());
    let now = partition_shards(function.as_ref(), tables);
    let then = partition_shards(after.as_ref(), tables);
    let sums = |partition_shards: &BTreeMap<String, ShardId>| {
        let mut sums: BTreeMap<ShardId, u64> = all.iter().map(|s| (*s, 0)).collect();
        for (partition, shard) in partition_shards {
            *sums.entry(*shard).or_default() += weights.get(partition).copied().unwrap_or_default();
        }
        sums
    };
    let before = sums(&now);
    let later = sums(&then);
    let is_known = before.values().sum::<u64>() >= STATEMENTS_MIN;
    let is_uneven = skew_percent(before.values().copied()) >= UNEVEN_PERCENT;
    let helps = skew_percent(later.values().copied()) < skew_percent(before.values().copied());
    let moved = then.iter().filter(|(p, s)| now.get(*p) != Some(s));
    let moved = moved.filter(|_| is_known && is_uneven && helps);
    let moves: Vec<_> = moved
        .map(|(partition, shard)| AdvisedMove {
            partition: partition.clone(),
            shard: catalog.shard_name(*shard).to_string(),
        })
        .collect();
    let note = match (is_known, is_uneven, moves.is_empty()) {
        (false, ..) => "too few statements for advice",
        (_, false, _) => "even",
        (.., false) => "uneven: moving partitions balances the load",
        (.., true) if !all.iter().all(|s| now.values().any(|p| p == s)) => {
            "uneven: the group is not on every shard; `shardctl reshard start --spread` balances it"
        }
        (.., true) if matches!(function, Some(Function::Hash(_))) => {
            "uneven: some keys are much hotter than others, so moving HASH partitions does not help"
        }
        _ => "uneven: one partition has most of the load; split it with a new rule",
    };
    let shares = before.iter().map(|(shard, statements)| ShardShare {
        shard: catalog.shard_name(*shard).to_string(),
        statements: *statements,
        statements_after: if moves.is_empty() {
            *statements
        } else {
            later.get(shard).copied().unwrap_or_default()
        },
        bytes: None,
    });
    ReshardAdvice {
        tables: names(tables),
        shards: shares.collect(),
        moves,
        note: note.to_string(),
        is_uneven_in_size: false,
        hot_keys: Vec::new(),
    }
}
