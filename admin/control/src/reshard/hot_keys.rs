//! Lists the busiest sharding keys, and finds the move that relieves the shard of a hot one.

use super::partition_move::key_values;
use super::table_groups::{enabled_shards, groups};
use admin_types::statistics::HotKey;
use catalog::{Catalog, Function, ShardId, Sharding, Table};
use rebalance::planning::key_isolation::with_key_on;
use stats::formatting::percent;
use stats::top_keys::{KeyLoad, TableKeys, TopKeys};
use std::sync::Arc;

/// A move to a shard of the group must take this share of its statements off the busier shard.
const GAIN_PERCENT_MIN: u64 = 10;
/// A key with fewer samples is among the top by chance.
const SAMPLES_MIN: u64 = 5;

/// Lists the keys of all tables, the hot ones first. Commands reveal values, so they are hidden with them.
pub(crate) fn list(catalog: &Catalog, counts: &TableKeys, shows_values: bool) -> Vec<HotKey> {
    let mut all = Vec::new();
    for (id, tables) in groups(catalog, None).unwrap_or_default() {
        let counted = |table: &Arc<Table>| counts.0.get(&TableKeys::name(id.0, &table.name));
        let group = Vec::from_iter(tables.iter().filter_map(counted).flatten());
        for table in &tables {
            let (Some(sharding), Some([reads, writes])) = (table.sharding(), counted(table)) else {
                continue;
            };
            for (access, top) in [("writes", writes), ("reads", reads)] {
                for key in top.keys.iter().filter(|key| key.samples >= SAMPLES_MIN) {
                    let mut view = HotKey {
                        table: table.name.to_string(),
                        columns: Vec::from_iter(sharding.key.iter().map(|c| &*c.name)).join(","),
                        value: shows_values.then(|| key.value.clone()),
                        shard: catalog.shard_name(ShardId(key.shard)).to_string(),
                        access: access.to_string(),
                        statements: key.statements,
                        statements_percent: percent(key.statements, top.statements),
                        time_us: key.time_us,
                        time_percent: percent(key.time_us, top.time_us),
                        digests: key.digests.iter().copied().collect(),
                        is_hot: top.is_hot(key),
                        ..Default::default()
                    };
                    if view.is_hot {
                        advise(&mut view, catalog, sharding, &group, key);
                    }
                    all.push(view);
                }
            }
        }
    }
    all.sort_by_key(|key| std::cmp::Reverse((key.is_hot, key.time_us)));
    all
}

/// A key moves in all tables of its `group`, so their loads count together.
fn advise(
    view: &mut HotKey,
    catalog: &Catalog,
    sharding: &Sharding,
    group: &[&TopKeys],
    key: &KeyLoad,
) {
    let loads = || group.iter().map(|top| &top.shards);
    let load = |shard: ShardId| -> u64 { loads().filter_map(|l| l.get(&shard.0)).sum() };
    let total: u64 = loads().flat_map(|l| l.values()).sum();
    let keys = group.iter().flat_map(|top| &top.keys);
    let own = keys.filter(|k| k.value == key.value).map(|k| k.statements);
    let from = ShardId(key.shard);
    let neighbors = load(from).saturating_sub(own.sum());
    if percent(neighbors, total) == 0 {
        view.advice =
            "No move helps: no other key of the group loads its shard, and a key cannot be split. \
            Reduce its statements, or choose a finer sharding key."
                .into();
        return;
    }
    let Some(rows) = rows_to_move(&quoted(&view.table), sharding, key) else {
        view.advice = "This key cannot be moved alone: split or move its partition.".into();
        return;
    };
    let mut targets = enabled_shards(catalog, &[from]);
    targets.retain(|to| {
        let gain = percent(neighbors.saturating_sub(load(*to)), total);
        gain >= GAIN_PERCENT_MIN || !sharding.shards().contains(to)
    });
    let to = targets.into_iter().min_by_key(|to| load(*to));
    let to = to.map(|to| catalog.shard_name(to).to_string());
    view.advice = match &to {
        Some(to) => format!("Move it to {to}, where it competes with fewer statements."),
        None => "Another shard would become just as busy. Add a shard, and move it there.".into(),
    };
    let to = quoted(to.as_deref().unwrap_or("NEW_SHARD"));
    let command = format!("shardctl reshard start {rows} {to} --auto");
    view.command = view.value.is_some().then_some(command);
}

/// The arguments of `reshard start` that select a key's rows.
fn rows_to_move(table: &str, sharding: &Sharding, key: &KeyLoad) -> Option<String> {
    let values = key_values(sharding, &key.value);
    let function = sharding.group.compiled();
    // The text of a binary or shortened key would select another one.
    let is_exact = function
        .key(&values)
        .is_ok_and(|k| function.slot(&k) == key.slot);
    let is_option = key.value.starts_with('-') && key.value.parse::<i64>().is_err();
    let is_argument = !is_option && !key.value.contains(char::is_control);
    if is_exact && is_argument && with_key_on(sharding, &values, ShardId(key.shard)).is_ok() {
        return Some(format!("--key {table} {}", quoted(&key.value)));
    }
    let is_hashed = matches!(sharding.group.function(), Function::Hash(_));
    is_hashed.then(|| format!("--slots {table} {}", key.slot))
}

/// Quotes a word for a shell: clients choose the keys, and an administrator pastes the command.
fn quoted(word: &str) -> String {
    shlex::try_quote(word).unwrap_or_default().into_owned()
}
