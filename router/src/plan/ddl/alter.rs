//! Checks which ALTER TABLE actions a table's placement allows.

use super::check::{check_definition, check_sequences};
use super::steps::shards_of;
use crate::Refusal;
use crate::parse::tokens::has_word;
use catalog::{Catalog, KeyType, Placement, SameName, Table, TableName};
use errors::{DdlError, RuleObstacle};
use sql::Token;
use sql::ddl::AlterAction;

/// Refuses an ALTER TABLE that would make shards diverge. Foreign keys are checked at execution, because what
/// they may reference depends on the session. For the sharding key see [`replaces_key_column`].
pub fn check_alter(
    catalog: &Catalog,
    table: &Table,
    actions: &[AlterAction],
    text: &[u8],
    tokens: &[Token],
) -> Result<(), Refusal> {
    check_definition(text, tokens, table.placement == Placement::Reference)?;
    if shards_of(catalog, table).len() > 1 {
        check_sequences(text, tokens)?;
    }
    let has = |word: &[u8]| has_word(text, tokens, word);
    let name = || table.name.to_string();
    // A consumer is one more copy of the table.
    if catalog.is_streaming() && has(b"ADD") {
        let same = check_definition(text, tokens, true).and(check_sequences(text, tokens));
        same.map_err(|_| DdlError::DefaultWhileStreaming)?;
    }
    let is_sharded = table.sharding().is_some();
    let renames = actions
        .iter()
        .any(|a| matches!(a, AlterAction::RenameTo(_)));
    if renames || has(b"AUTO_INCREMENT") && table.auto_increment.is_none() {
        check_not_used_by_triggers(catalog, &table.name, &[])?;
    }
    for action in actions {
        let refused = match action {
            AlterAction::Column(column) => {
                check_column(table, column, actions)?;
                continue;
            }
            AlterAction::AddAutoIncrement if shards_of(catalog, table).len() > 1 => {
                DdlError::AddAutoIncrement { table: name() }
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
    Ok(())
}

/// Returns true if the statement drops, renames or converts a sharding key column, after which rows could be
/// on the wrong shard. Only a server can judge a new type.
pub fn replaces_key_column(table: &Table, actions: &[AlterAction]) -> bool {
    let is_converted = |column: &str| {
        actions.contains(&AlterAction::Converted)
            || actions.contains(&AlterAction::DefaultCollation) && is_redefined(column, actions)
    };
    let is_named = |column: &str| {
        let mut actions = actions.iter();
        actions.any(|a| matches!(a, AlterAction::Column(c) if c.is_name(column)))
    };
    let mut key = table.sharding().into_iter().flat_map(|s| &s.key);
    key.any(|k| {
        is_named(&k.name) && !is_redefined(&k.name, actions)
            || matches!(k.kind, KeyType::Text { .. }) && is_converted(&k.name)
    })
}

/// True if exactly one action names the column, and redefines it without renaming it. Only a server can
/// determine the resulting type.
fn is_redefined(name: &str, actions: &[AlterAction]) -> bool {
    let names = |a: &&AlterAction| matches!(a, AlterAction::Column(c) if c.is_name(name));
    let redefines = |a: &AlterAction| match a {
        AlterAction::Redefined { column, .. } => column.is_name(name),
        _ => false,
    };
    actions.iter().filter(names).count() == 1 && actions.iter().any(redefines)
}

/// Refuses the change if a trigger of a sharded table depends on the placement of table `name`. Triggers of
/// the `dropped` tables are ignored.
pub fn check_not_used_by_triggers(
    catalog: &Catalog,
    name: &TableName,
    dropped: &[TableName],
) -> Result<(), Refusal> {
    match catalog
        .triggers_using(name)
        .find(|(of, _)| !dropped.contains(of))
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

/// Checks a change of one column. A column that is unique because the proxies generate its ids must remain
/// such a column, and a column used by triggers must not become one.
fn check_column(table: &Table, column: &str, actions: &[AlterAction]) -> Result<(), Refusal> {
    if table.sharding().is_none() {
        return Ok(());
    }
    let as_ids = actions.iter().find_map(|a| match a {
        AlterAction::MakeAutoIncrement { column: c, name } if c.is_name(column) => Some(name),
        _ => None,
    });
    let stays = as_ids.is_some_and(|name| name.is_name(column));
    let is_id = table.sequence_key().is_some_and(|id| id.is_name(column));
    let used = table.definition.triggers.iter().find(|t| t.uses_id(column));
    let table = table.name.to_string();
    let column = column.to_string();
    let refused = match used {
        _ if is_id && !stays => DdlError::AlterIdColumn { table, column },
        Some(t) if as_ids.is_some() => {
            let trigger = t.name.clone();
            let why = RuleObstacle::TriggerUsesId { trigger, column };
            DdlError::UnsupportedTrigger { table, why }
        }
        _ => return Ok(()),
    };
    Err(refused.into())
}
