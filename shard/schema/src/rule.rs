//! From a rule as it was written to a placement, checked against the catalog and the table's columns.

use crate::key::sharding_key;
use catalog::definition::TableDefinition;
use catalog::function::{ListPartition, RangePartition};
use catalog::{Catalog, Function, GroupId, KeyType, Placement, ShardId, Sharding, Upper};
use errors::{NameError, RuleObstacle};
use sql::shard_by::{ListPart, RangePart, Rule, RuleValue, ShardBy};

/// Every shard that a rule names must exist.
pub fn check_shard_names(catalog: &Catalog, by: &ShardBy) -> Result<(), NameError> {
    let names: Vec<&String> = match by {
        ShardBy::Hash { shards, .. } => shards.iter().collect(),
        ShardBy::Range { parts, .. } => parts.iter().map(|p| &p.shard).collect(),
        ShardBy::List { parts, .. } => parts.iter().map(|p| &p.shard).collect(),
        ShardBy::Single { shard } => shard.iter().collect(),
        ShardBy::Reference => Vec::new(),
    };
    match names.into_iter().find(|n| catalog.shard_named(n).is_none()) {
        None => Ok(()),
        Some(missing) => Err(unknown_shard(catalog, missing)),
    }
}

/// The guest that a rule puts a single table on. Only imports and redistributions may name one.
pub fn guest_named<'c>(catalog: &'c Catalog, by: &ShardBy) -> Option<&'c catalog::Shard> {
    match by {
        ShardBy::Single { shard: Some(name) } => catalog.guest_named(name),
        _ => None,
    }
}

/// The error of a shard that a statement names and that is not there.
pub fn unknown_shard(catalog: &Catalog, shard: &str) -> NameError {
    NameError::UnknownShard {
        shard: shard.to_string(),
        shards: catalog.shards.values().map(|s| &s.name).collect(),
    }
}

/// The placement of a sharded table with these columns; `database` is for a WITH table without one.
pub fn placement(
    catalog: &Catalog,
    database: Option<&str>,
    rule: &Rule,
    definition: &TableDefinition,
) -> Result<Placement, RuleObstacle> {
    let (columns, function) = function(catalog, &rule.by)?;
    let key = sharding_key(definition, columns)?;
    if let ShardBy::Range { .. } = &rule.by
        && let Some(k) = key.iter().find(|k| k.kind == KeyType::Uuid)
    {
        let column = k.name.clone();
        return Err(RuleObstacle::NoOrder { column });
    }
    let sharding = match &rule.with {
        None => Sharding::new(key, function, GroupId(0)).map_err(wrong)?,
        Some(with) => {
            let database = with.database.as_deref().or(database).unwrap_or_default();
            let table = catalog.table(database, &with.name);
            let Some(table) = table else {
                let table = with.to_string();
                return Err(RuleObstacle::WithNothing { table });
            };
            let other = table.name.to_string();
            let Some(model) = table.sharding() else {
                return Err(RuleObstacle::WithUnsharded { table: other });
            };
            let joined = Sharding::in_group(key, model.group.clone());
            let same_kind = function.kind() == model.group.kind();
            let joined = joined.ok().filter(|_| same_kind);
            joined.ok_or(RuleObstacle::WithOther { table: other })?
        }
    };
    Ok(Placement::Sharded(Box::new(sharding)))
}

fn wrong(why: impl ToString) -> RuleObstacle {
    let why = why.to_string();
    RuleObstacle::Rule { why }
}

fn function<'r>(
    catalog: &Catalog,
    by: &'r ShardBy,
) -> Result<(&'r [String], Function), RuleObstacle> {
    let id = |name: &String| -> Result<ShardId, RuleObstacle> {
        let shard = catalog.shard_named(name).map(|s| s.id);
        shard.ok_or_else(|| wrong(unknown_shard(catalog, name)))
    };
    match by {
        ShardBy::Hash { columns, shards } => {
            let ids: Result<Vec<_>, _> = shards.iter().map(id).collect();
            let mut ids = ids?;
            if ids.is_empty() {
                ids = catalog.open_shards().collect();
            }
            Ok((columns, Function::even_hash(&ids)))
        }
        ShardBy::Range { columns, parts } => {
            let part = |p: &RangePart| {
                let upper = p.upper.iter().map(upper).collect();
                Ok(RangePartition {
                    name: p.name.clone(),
                    upper,
                    shard: id(&p.shard)?,
                })
            };
            let parts: Result<Vec<_>, RuleObstacle> = parts.iter().map(part).collect();
            Ok((columns, Function::Range(parts?)))
        }
        ShardBy::List { columns, parts } => {
            let part = |p: &ListPart| {
                let tuple = |t: &Vec<RuleValue>| t.iter().map(upper).collect();
                let values = p.values.as_ref().map(|v| v.iter().map(tuple).collect());
                Ok(ListPartition {
                    name: p.name.clone(),
                    values,
                    shard: id(&p.shard)?,
                })
            };
            let parts: Result<Vec<_>, RuleObstacle> = parts.iter().map(part).collect();
            Ok((columns, Function::List(parts?)))
        }
        ShardBy::Reference | ShardBy::Single { .. } => Err(wrong("it has no sharding function")),
    }
}

fn upper(v: &RuleValue) -> Upper {
    match v {
        RuleValue::Number(n) => Upper::Number(n.clone()),
        RuleValue::Text(t) => Upper::Text(t.clone()),
        RuleValue::Null => Upper::Null,
        RuleValue::MaxValue => Upper::MaxValue,
    }
}
