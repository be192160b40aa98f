//! Plans the split of a shard, and compares the rows that a job copies with those that it moves.

use super::table_groups::{enabled_shards, groups, moves_for_function, names, shard_id};
use admin_types::reshard::ReshardOperation;
use catalog::hash_layout::{slot_owners, split_shard};
use catalog::reshard::{NewReshard, TableMove};
use catalog::{Catalog, CutoverSide, Function, Placement, ShardId};
use rebalance::preflight::job_checks::PreflightReport;
use std::collections::BTreeSet;

/// Plans one job for each hash table group that has slots on `shard`.
pub(super) fn plan_split(
    catalog: &Catalog,
    shard: &str,
    to: &str,
) -> Result<Vec<(String, Vec<TableMove>)>, String> {
    let source = shard_id(catalog, shard)?;
    let target = shard_id(catalog, to)?;
    if !enabled_shards(catalog, &[source]).contains(&target) {
        return Err(format!(
            "{to} cannot take half of {shard}: name another shard that is enabled"
        ));
    }
    let split = |function: &Function| {
        Ok(match function {
            Function::Hash(parts) if parts.iter().any(|part| part.shard == source) => {
                Function::Hash(split_shard(parts, source, target))
            }
            other => other.clone(),
        })
    };
    let mut jobs = Vec::new();
    for tables in groups(catalog, None)?.into_values() {
        let text = format!("split {shard} with {to}: {}", names(&tables));
        jobs.push((text, moves_for_function(&tables, split)?));
    }
    Ok(jobs)
}

/// The hash slots of a table that a table swap moves, and those that it copies.
struct SlotCost {
    moved: u64,
    copied: u64,
    givers: BTreeSet<ShardId>,
    takers: BTreeSet<ShardId>,
}

fn slot_cost(catalog: &Catalog, table: &TableMove) -> Option<SlotCost> {
    let owners = |side| {
        let Ok(Placement::Sharded(sharding)) = catalog.placement_of(table, side) else {
            return None;
        };
        let Function::Hash(parts) = sharding.group.function() else {
            return None;
        };
        Some((sharding.key, slot_owners(&parts)))
    };
    let (key, before) = owners(CutoverSide::Before)?;
    let (_, after) = owners(CutoverSide::After).filter(|(other, _)| *other == key)?;
    let moved = before
        .iter()
        .copied()
        .zip(after)
        .filter(|(old, new)| old != new);
    let givers = BTreeSet::from_iter(moved.clone().map(|(old, _)| old));
    let takers = BTreeSet::from_iter(moved.clone().map(|(_, new)| new));
    let copied = before
        .iter()
        .filter(|old| givers.contains(old) || takers.contains(old));
    Some(SlotCost {
        moved: moved.count() as u64,
        copied: copied.count() as u64,
        givers,
        takers,
    })
}

/// Tells for each hash table how many of the copied rows change their shard, and names a cheaper operation.
pub(super) fn cost_notes(
    catalog: &Catalog,
    operation: &ReshardOperation,
    jobs: &[NewReshard],
    reports: &[PreflightReport],
) -> Vec<String> {
    let mut notes = Vec::new();
    let mut cheaper = None;
    let swaps = jobs
        .iter()
        .zip(reports)
        .filter(|(job, _)| job.method.is_table_swap());
    for (job, report) in swaps {
        for table in &job.tables {
            let name = table.name.to_string();
            let estimate = report
                .estimates
                .iter()
                .find(|estimate| estimate.table == name);
            let cost = slot_cost(catalog, table).filter(|cost| cost.moved > 0);
            let (Some(estimate), Some(cost)) = (estimate, cost) else {
                continue;
            };
            let moved = estimate.rows * cost.moved / cost.copied;
            notes.push(format!(
                "{name}: about {} rows are copied to move {moved}",
                estimate.rows
            ));
            if cost.copied > 2 * cost.moved + 1
                && matches!(operation, ReshardOperation::Spread { .. })
            {
                cheaper = cost
                    .givers
                    .first()
                    .copied()
                    .zip(cost.takers.last().copied());
            }
        }
    }
    notes.extend(cheaper.map(|(from, to)| {
        let from = catalog.shard_name(from);
        let to = catalog.shard_name(to);
        format!("cheaper, but uneven: --split {from} {to} copies only the rows of these two shards")
    }));
    notes
}
