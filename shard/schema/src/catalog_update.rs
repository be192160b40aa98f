//! Builds a catalog update from the definitions that a table currently has on its shards.

use crate::foreign_key::{cross_shard_message, stays_on_one_shard};
use crate::global_index::alter::unenforceable_keys;
use crate::{difference, key, side_effects};
use catalog::{Catalog, DefinitionUpdate, Placement, Table, TableDefinition};
use errors::RuleObstacle;
use std::sync::Arc;

/// Why a definition that was read from the shards cannot be stored in the catalog.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionConflict {
    /// No definition was given.
    #[error("none of the table's shards was read")]
    NotRead,
    /// The named shard differs from the first one, as described.
    #[error("the shards differ; on {0}: {1}")]
    ShardsDiffer(String, String),
    /// The named sharding key column has another type.
    #[error(
        "the type of sharding key column {0} has changed, and row placement depends on it: change it back"
    )]
    KeyType(String),
    /// A foreign key could reference rows on another shard.
    #[error("{0}")]
    ForeignKey(String),
    /// The definition violates the table's sharding rule.
    #[error("{0}")]
    Rule(RuleObstacle),
}

impl From<RuleObstacle> for DefinitionConflict {
    fn from(why: RuleObstacle) -> Self {
        Self::Rule(why)
    }
}

/// Returns the catalog update for a table, given each shard's name and definition. Fails if the shards
/// disagree, or if the new definition would leave rows on the wrong shard.
pub fn definition_update(
    catalog: &Catalog,
    table: &Table,
    found: &[(&str, &TableDefinition)],
) -> Result<DefinitionUpdate, DefinitionConflict> {
    let Some(((first, definition), others)) = found.split_first() else {
        return Err(DefinitionConflict::NotRead);
    };
    for (shard, other) in others {
        if let Some(what) = difference(other, definition, first) {
            return Err(DefinitionConflict::ShardsDiffer(shard.to_string(), what));
        }
    }
    // A view has no rows of its own to place.
    if let Some(s) = table.sharding().filter(|_| definition.view.is_none()) {
        let names: Vec<_> = s.key.iter().map(|k| k.name.clone()).collect();
        let now = key::sharding_key(definition, &names)?;
        let mut pairs = now.iter().zip(&s.key);
        if let Some((now, _)) = pairs.find(|(a, b)| a.kind != b.kind) {
            return Err(DefinitionConflict::KeyType(now.name.clone()));
        }
        let after = catalog.without_outdated_options(Table {
            definition: Arc::new((*definition).clone()),
            auto_increment: key::auto_increment(definition),
            ..table.clone()
        });
        if let Some((_, why)) = unenforceable_keys(catalog, table, &after).pop() {
            return Err(why.into());
        }
    }
    let mut keys = definition.foreign_keys.iter();
    if let Some(k) = keys.find(|k| !stays_on_one_shard(catalog, &table.name, &table.placement, k)) {
        return Err(DefinitionConflict::ForeignKey(cross_shard_message(
            &table.name,
            &k.table,
        )));
    }
    side_effects::check(catalog, &table.name, &table.placement, definition)?;
    Ok(DefinitionUpdate {
        table: table.name.clone(),
        definition: Arc::new((*definition).clone()),
        auto_increment: match table.placement {
            Placement::View(_) => None,
            _ => key::auto_increment(definition),
        },
    })
}

/// Returns true if an update that [`definition_update`] computed from the catalog `before` is still valid
/// `now`: the table has not been modified, even if changed back, and is consistent with the other tables.
pub fn is_current(new: &DefinitionUpdate, before: &Catalog, now: &Catalog) -> bool {
    let (Some(was), Some(is)) = (before.tables.get(&new.table), now.tables.get(&new.table)) else {
        return false;
    };
    Arc::ptr_eq(was, is) && definition_update(now, is, &[("", &new.definition)]).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::definition::{Column, ForeignKey, UniqueKey};
    use catalog::{Function, GroupId, KeyColumn, KeyType, ShardId, Sharding, TableId, TableName};

    fn definition(key_type: &str) -> TableDefinition {
        let mut d = TableDefinition::of_names(["id", "n"]);
        d.columns[0].data_type = key_type.into();
        d.columns[1] = Column {
            auto_increment: true,
            data_type: "int".into(),
            ..d.columns[1].clone()
        };
        d
    }

    fn table() -> Table {
        let key = vec![KeyColumn {
            name: "id".into(),
            kind: KeyType::Integer {
                min: -128,
                max: 127,
            },
        }];
        let function = Function::even_hash(&[ShardId(1), ShardId(2)]);
        let sharding = Sharding::new(key, function, GroupId(1)).unwrap();
        Table {
            id: TableId(1),
            name: TableName::new("d", "t"),
            placement: Placement::Sharded(Box::new(sharding)),
            definition: TableDefinition::of_names(["id"]).into(),
            auto_increment: None,
            options: Default::default(),
        }
    }

    fn refused(found: &[(&str, &TableDefinition)]) -> String {
        definition_update(&Catalog::default(), &table(), found)
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn definition_is_adopted_when_shards_agree() {
        let d = definition("tinyint");
        let r =
            definition_update(&Catalog::default(), &table(), &[("s1", &d), ("s2", &d)]).unwrap();
        assert_eq!(*r.definition, d);
        assert_eq!(r.auto_increment.unwrap().column, "n");
    }

    #[test]
    fn definition_that_would_misplace_rows_is_refused() {
        let good = definition("tinyint");
        assert!(refused(&[]).contains("none of the table's shards"));
        let mut other = good.clone();
        other.columns.push(good.columns[1].clone());
        other.columns[2].name = "more".into();
        let why = refused(&[("s1", &good), ("s2", &other)]);
        assert!(
            why.contains("on s2: extra column more (not in s1)"),
            "{why}"
        );
        assert!(refused(&[("s1", &definition("bigint"))]).contains("change it back"));
        assert!(refused(&[("s1", &definition("float"))]).contains("cannot be compared"));
        let mut unique = good.clone();
        unique.unique_keys.push(UniqueKey {
            name: "u".into(),
            columns: vec!["n".into()],
            partial: vec![],
        });
        assert!(refused(&[("s1", &unique)]).contains("unique key u relies on"));
        let mut foreign = good;
        foreign.foreign_keys.push(ForeignKey {
            name: "f".into(),
            columns: vec!["id".into()],
            table: TableName::new("d", "elsewhere"),
            referred: vec!["id".into()],
            on_update: Default::default(),
            on_delete: Default::default(),
        });
        assert!(refused(&[("s1", &foreign)]).contains("would cross shards"));
    }
}
