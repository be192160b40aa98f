//! Looks up the tables, table groups and shards of a resharding request, and plans the moves of a group.

use catalog::reshard::TableMove;
use catalog::{Catalog, Function, GroupId, Placement, ShardId, Sharding, Table};
use schema::rule;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn names(tables: &[Arc<Table>]) -> String {
    let names = tables.iter().filter(|t| !t.is_view());
    let names: Vec<_> = names.map(|t| t.name.to_string()).collect();
    names.join(", ")
}

pub(super) fn enabled_shards(catalog: &Catalog, except: &[ShardId]) -> Vec<ShardId> {
    let all = catalog.shards.values();
    let all = all.filter(|s| !s.disabled && !except.contains(&s.id));
    all.map(|s| s.id).collect()
}

pub(super) fn shard_id(catalog: &Catalog, name: &str) -> Result<ShardId, String> {
    let unknown = || rule::unknown_shard(catalog, name).to_string();
    Ok(catalog.shard_named(name).ok_or_else(unknown)?.id)
}

/// Resolves DATABASE.TABLE; either part may contain dots.
pub(super) fn table_named(catalog: &Catalog, name: &str) -> Result<Arc<Table>, String> {
    let ways = name.match_indices('.').map(|(at, _)| name.split_at(at));
    let mut found = ways.filter_map(|(database, table)| catalog.table(database, &table[1..]));
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one.clone()),
        (Some(_), Some(_)) => Err(format!(
            "{name} is ambiguous, it matches two tables: rename one"
        )),
        (None, _) if !name.contains('.') => {
            Err(format!("{name} does not have the form DATABASE.TABLE"))
        }
        (None, _) => Err(format!("there is no table {name}")),
    }
}

/// Returns tables by table group: only the group of the table `of`, or all groups.
pub(super) fn groups(
    catalog: &Catalog,
    of: Option<&str>,
) -> Result<BTreeMap<GroupId, Vec<Arc<Table>>>, String> {
    let only = match of {
        None => None,
        Some(name) => {
            let table = table_named(catalog, name)?;
            let sharding = table.sharding();
            Some(
                sharding
                    .ok_or_else(|| format!("{name} is not sharded"))?
                    .group
                    .id,
            )
        }
    };
    let mut out: BTreeMap<GroupId, Vec<Arc<Table>>> = BTreeMap::new();
    for table in catalog.tables.values() {
        if let Some(s) = table.sharding()
            && only.is_none_or(|id| id == s.group.id)
        {
            out.entry(s.group.id).or_default().push(table.clone());
        }
    }
    // A group that consists only of views has no rows to move.
    out.retain(|_, tables| tables.iter().any(|t| !t.is_view()));
    Ok(out)
}

/// Plans moves that give a group's tables a new sharding function; none if the function is unchanged.
pub(super) fn moves_for_function(
    tables: &[Arc<Table>],
    change: impl Fn(&Function) -> Result<Function, String>,
) -> Result<Vec<TableMove>, String> {
    let mut out = Vec::new();
    for table in tables {
        let Some(sharding) = table.sharding() else {
            continue;
        };
        let before = sharding.group.function();
        let after = change(&before)?;
        if after == before {
            continue;
        }
        let sharding =
            Sharding::new(sharding.key.clone(), after, GroupId(0)).map_err(|e| e.to_string())?;
        let placement = Placement::Sharded(Box::new(sharding));
        out.push(TableMove::new(
            table,
            placement,
            table.auto_increment.clone(),
        ));
    }
    Ok(out)
}
