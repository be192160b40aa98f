//! Which changes of a table its placement allows.

use super::check::{check_definition, check_sequences};
use super::steps::shards_of;
use crate::Refusal;
use crate::traits::is_word;
use catalog::{Catalog, KeyType, Placement, SameName, Table, TableName};
use errors::{DdlError, RuleObstacle};
use sql::Token;
use sql::ddl::AlterAction;

/// Refuses an ALTER TABLE by which rows would not be where they belong, or shards would differ. Foreign keys
/// are checked when it runs: what they may refer to depends on the session.
pub fn check_alter(
    catalog: &Catalog,
    table: &Table,
    actions: &[AlterAction],
    (text, tokens): (&[u8], &[Token]),
) -> Result<(), Refusal> {
    check_definition(text, tokens, table.placement == Placement::Reference)?;
    if shards_of(catalog, table).len() > 1 {
        check_sequences(text, tokens)?;
    }
    let has = |word: &[u8]| tokens.iter().any(|t| is_word(text, *t, word));
    let (name, is_sharded) = (|| table.name.to_string(), table.sharding().is_some());
    let renames = actions
        .iter()
        .any(|a| matches!(a, AlterAction::RenameTo(_)));
    if renames || has(b"AUTO_INCREMENT") && table.auto_increment.is_none() {
        check_unused(catalog, &table.name, &[])?;
    }
    for action in actions {
        let refused = match action {
            AlterAction::Column(column) => {
                check_column(table, column, actions)?;
                continue;
            }
            AlterAction::UniqueKey(columns) => {
                check_unique(table, columns)?;
                continue;
            }
            AlterAction::NewIds if shards_of(catalog, table).len() > 1 => {
                DdlError::NewIds { table: name() }
            }
            AlterAction::RuleComment if is_sharded => DdlError::RuleComment { table: name() },
            AlterAction::ExchangePartition(other)
                if other.is_none() || !matches!(table.placement, Placement::Single(_)) =>
            {
                DdlError::ExchangePartition { table: name() }
            }
            AlterAction::RenameTo(_) if actions.len() > 1 => DdlError::RenameWithChanges,
            _ => continue,
        };
        return Err(refused.into());
    }
    let mut key = table.sharding().into_iter().flat_map(|s| &s.key);
    let is_converted = |column: &str| {
        actions.contains(&AlterAction::Converted)
            || actions.contains(&AlterAction::DefaultCollation) && is_redefined(column, actions)
    };
    match key.any(|k| matches!(k.kind, KeyType::Text { .. }) && is_converted(&k.name)) {
        true => Err(DdlError::KeyCollation { table: name() }.into()),
        false => Ok(()),
    }
}

/// True if one action names the column, and gives it a new definition under its name. A server has to say
/// what that makes of it.
fn is_redefined(name: &str, actions: &[AlterAction]) -> bool {
    let names = |a: &&AlterAction| matches!(a, AlterAction::Column(c) if c.is_name(name));
    let redefines = |a: &AlterAction| match a {
        AlterAction::Redefined { column, .. } => column.is_name(name),
        _ => false,
    };
    actions.iter().filter(names).count() == 1 && actions.iter().any(redefines)
}

/// No trigger of a sharded table counts on where a table's rows are, but for those of tables that go too.
pub fn check_unused(
    catalog: &Catalog,
    name: &TableName,
    going: &[TableName],
) -> Result<(), Refusal> {
    match catalog
        .triggers_using(name)
        .find(|(of, _)| !going.contains(of))
    {
        Some((of, trigger)) => Err(DdlError::UsedByTrigger {
            table: name.to_string(),
            trigger: trigger.name.clone(),
            of: of.to_string(),
        }
        .into()),
        None => Ok(()),
    }
}

/// A unique key has the sharding key, or the ids, which are unique over the shards.
pub fn check_unique(table: &Table, columns: &[String]) -> Result<(), Refusal> {
    let has = |name: &str| columns.iter().any(|c| c.is_name(name));
    let mut key = table.sharding().into_iter().flat_map(|s| &s.key);
    match key.find(|k| !has(&k.name)) {
        Some(missing) if !table.sequence_key().is_some_and(has) => {
            let (table, column) = (table.name.to_string(), missing.name.clone());
            Err(DdlError::UniqueWithoutKey { table, column }.into())
        }
        _ => Ok(()),
    }
}

/// A column of the sharding key stays, with its name; one whose values are unique because the proxies give
/// them stays one of ids, and one that triggers use does not become one.
fn check_column(table: &Table, column: &str, actions: &[AlterAction]) -> Result<(), Refusal> {
    let Some(sharding) = table.sharding() else {
        return Ok(());
    };
    let as_ids = actions.iter().find_map(|a| match a {
        AlterAction::Ids { column: c, name } if c.is_name(column) => Some(name),
        _ => None,
    });
    let stays = as_ids.is_some_and(|name| name.is_name(column));
    let is_id = table.sequence_key().is_some_and(|id| id.is_name(column));
    let used = table.definition.triggers.iter().find(|t| t.uses_id(column));
    let is_key = sharding.key_index(column).is_some() && !is_redefined(column, actions);
    let (table, column) = (table.name.to_string(), column.to_string());
    let refused = match used {
        _ if is_id && !stays => DdlError::IdColumn { table, column },
        Some(t) if as_ids.is_some() => {
            let trigger = t.name.clone();
            let why = RuleObstacle::TriggerUsesId { trigger, column };
            DdlError::TriggerApart { table, why }
        }
        _ if is_key => DdlError::KeyColumn { table, column },
        _ => return Ok(()),
    };
    Err(refused.into())
}
