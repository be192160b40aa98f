//! Converts a parsed sharding rule to a placement, validated against the catalog and the table's columns.

use crate::key::sharding_key;
use catalog::definition::TableDefinition;
use catalog::function::{ListPartition, RangePartition};
use catalog::{
    BoundLiteral, Catalog, Function, GroupId, KeyType, Placement, ShardId, Sharding, TableOptions,
};
use errors::{NameError, RuleObstacle};
use sql::shard_by::{ListPart, RangePart, Rule, RuleValue, ShardBy};

/// Checks that every shard named in a rule exists.
pub fn check_shard_names(catalog: &Catalog, by: &ShardBy) -> Result<(), NameError> {
    match by.shard_names().find(|n| catalog.shard_named(n).is_none()) {
        None => Ok(()),
        Some(missing) => Err(unknown_shard(catalog, missing)),
    }
}

/// Returns the external server on which a rule places an unsharded table. Only imports and resharding may
/// name one.
pub fn named_external_server<'c>(catalog: &'c Catalog, by: &ShardBy) -> Option<&'c catalog::Shard> {
    match by {
        ShardBy::Single { shard: Some(name) } => catalog.external_server_named(name),
        _ => None,
    }
}

/// The error for a shard name that does not exist.
pub fn unknown_shard(catalog: &Catalog, shard: &str) -> NameError {
    NameError::UnknownShard {
        shard: shard.to_string(),
        shards: catalog.shards.values().map(|s| &s.name).collect(),
    }
}

/// Computes the placement of a sharded table. `database` qualifies an unqualified WITH table.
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
        return Err(RuleObstacle::UnorderedType { column });
    }
    let sharding = match &rule.with {
        None => Sharding::new(key, function, GroupId(0)).map_err(invalid_rule)?,
        Some(with) => {
            let database = with.database.as_deref().or(database).unwrap_or_default();
            let table = catalog.table(database, &with.name);
            let Some(table) = table else {
                let table = with.to_string();
                return Err(RuleObstacle::WithUnknownTable { table });
            };
            let other = table.name.to_string();
            let Some(model) = table.sharding() else {
                return Err(RuleObstacle::WithUnsharded { table: other });
            };
            let joined = Sharding::in_group(key, model.group.clone());
            let same_kind = function.kind() == model.group.kind();
            let joined = joined.ok().filter(|_| same_kind);
            joined.ok_or(RuleObstacle::WithMismatch { table: other })?
        }
    };
    Ok(Placement::Sharded(Box::new(sharding)))
}

/// Converts a rule's options to those of the table in the catalog. Global indexes are added separately.
pub fn table_options(
    rule: &Rule,
    definition: &TableDefinition,
) -> Result<TableOptions, RuleObstacle> {
    let trusted_unique = rule.options.trusted_unique.clone();
    let mut columns = trusted_unique.iter().flatten();
    if let Some(column) = columns.find(|c| definition.column(c).is_none()).cloned() {
        return Err(RuleObstacle::NoColumn { column });
    }
    Ok(TableOptions {
        global_indexes: Vec::new(),
        trusted_unique,
        per_proxy_ids: rule.options.per_proxy_ids,
        foreign_key_rules: (rule.options.foreign_keys.iter())
            .map(|key| crate::foreign_key::declared_rule(&key.columns, key.mode))
            .collect(),
        unenforced_keys: Vec::new(),
        interval: crate::partition::interval::interval_of(rule, definition)?,
        ..TableOptions::default()
    })
}

fn invalid_rule(why: impl ToString) -> RuleObstacle {
    let why = why.to_string();
    RuleObstacle::Rule { why }
}

fn function<'r>(
    catalog: &Catalog,
    by: &'r ShardBy,
) -> Result<(&'r [String], Function), RuleObstacle> {
    let id = |name: &String| -> Result<ShardId, RuleObstacle> {
        let shard = catalog.shard_named(name).map(|s| s.id);
        shard.ok_or_else(|| invalid_rule(unknown_shard(catalog, name)))
    };
    match by {
        ShardBy::Hash { columns, shards } if shards.is_empty() => {
            Ok((columns, catalog.default_hash()))
        }
        ShardBy::Hash { columns, shards } => {
            let ids: Result<Vec<_>, _> = shards.iter().map(id).collect();
            Ok((columns, Function::even_hash(&ids?)))
        }
        ShardBy::Range { columns, parts } => {
            let part = |p: &RangePart| {
                let upper = p.upper.iter().map(bound_literal).collect();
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
                let tuple = |t: &Vec<RuleValue>| t.iter().map(bound_literal).collect();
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
        ShardBy::Reference | ShardBy::Single { .. } => {
            Err(invalid_rule("it has no sharding function"))
        }
    }
}

pub(crate) fn bound_literal(value: &RuleValue) -> BoundLiteral {
    match value {
        RuleValue::Number(n) => BoundLiteral::Number(n.clone()),
        RuleValue::Text(t) => BoundLiteral::Text(t.clone()),
        RuleValue::Null => BoundLiteral::Null,
        RuleValue::MaxValue => BoundLiteral::MaxValue,
    }
}
