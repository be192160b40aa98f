//! Finds the objects that would be lost if a shard were removed.

use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::routine::RoutineId;
use catalog::{Capability, Catalog, ShardId};
use shard::ServerConn;
use sql::literal::quote_string;
use std::collections::BTreeSet;

/// Limit on the objects listed in one message.
const NAMED_MAX: usize = 5;

/// Returns the databases whose default shard is `shard`; it has their unsharded tables and routines.
pub(crate) fn default_databases(catalog: &Catalog, shard: ShardId) -> impl Iterator<Item = &str> {
    let all = catalog.databases.iter();
    let here = all.filter(move |(_, d)| d.default_shard == shard);
    here.map(|(name, _)| name.as_str())
}

/// Describes the objects that exist only on this shard and are not in the catalog.
pub(crate) async fn find_local_objects(
    servers: &Servers,
    catalog: &Catalog,
    shard: ShardId,
) -> Result<Vec<String>, ReshardError> {
    let databases: Vec<_> = default_databases(catalog, shard)
        .map(quote_string)
        .collect();
    if databases.is_empty() || !catalog.shard_has(shard, Capability::StoredObjects) {
        return Ok(Vec::new());
    }
    let here = objects(&mut servers.connect(shard).await?, &databases).await?;
    let others = catalog.shards.keys().find(|s| **s != shard);
    let there = match others {
        Some(other) => objects(&mut servers.connect(*other).await?, &databases).await?,
        None => BTreeSet::new(),
    };
    let is_known = |(kind, database, name): &(String, String, String)| {
        let is_function = kind == "function";
        // Routines and events have their own namespaces.
        let is_table = !["function", "procedure", "package", "package body", "event"]
            .contains(&&**kind)
            && catalog.table(database, name).is_some();
        let is_there =
            is_function && there.contains(&(kind.clone(), database.clone(), name.clone()));
        let mut routines = catalog.routines.keys();
        let is_installed = routines.any(|id| {
            id.kind.keyword().eq_ignore_ascii_case(kind)
                && *id == RoutineId::new(id.kind, database, name)
        });
        is_table || is_there || is_installed
    };
    let alone: Vec<_> = here.iter().filter(|o| !is_known(o)).collect();
    if alone.is_empty() {
        return Ok(Vec::new());
    }
    let named = alone.iter().take(NAMED_MAX);
    let mut named: Vec<_> = named
        .map(|(kind, d, n)| format!("the {kind} {d}.{n}"))
        .collect();
    if alone.len() > NAMED_MAX {
        named.push(format!("{} more", alone.len() - NAMED_MAX));
    }
    Ok(vec![format!(
        "only {} has {}: drop what is not needed, and create the rest again after the shard is removed",
        servers.name(shard),
        named.join(", ")
    )])
}

/// Lists the type, database and name of every table, view, routine and event in the databases.
async fn objects(
    conn: &mut ServerConn,
    databases: &[String],
) -> Result<BTreeSet<(String, String, String)>, ReshardError> {
    let databases = databases.join(", ");
    let sql = format!(
        "SELECT REPLACE(LOWER(TABLE_TYPE), 'base ', ''), TABLE_SCHEMA, TABLE_NAME \
         FROM information_schema.TABLES WHERE TABLE_SCHEMA IN ({databases}) \
         UNION ALL SELECT LOWER(ROUTINE_TYPE), ROUTINE_SCHEMA, ROUTINE_NAME \
         FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA IN ({databases}) \
         UNION ALL SELECT 'event', EVENT_SCHEMA, EVENT_NAME \
         FROM information_schema.EVENTS WHERE EVENT_SCHEMA IN ({databases})"
    );
    let rows = conn.run(&sql).await?.text_rows()?.into_iter();
    let object = |row: Vec<String>| <[String; 3]>::try_from(row).ok();
    let objects = rows.filter_map(object);
    Ok(objects.map(|[kind, d, n]| (kind, d, n)).collect())
}
