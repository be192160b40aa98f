//! How a change of a table's definition affects its unique keys and global indexes.

use super::obstacles::check_key;
use catalog::column_type::TypeParts;
use catalog::definition::{IndexedColumn, UniqueKey};
use catalog::global_index::{IndexState, Uniqueness};
use catalog::{Catalog, Placement, SameName, Table};
use errors::RuleObstacle;
use sql::cursor::Cursor;
use sql::ddl::AlterAction;
use std::sync::Arc;

/// An ALTER TABLE, CREATE INDEX or DROP INDEX statement.
#[derive(Clone, Copy)]
pub struct Alteration<'a> {
    /// The parsed actions.
    pub actions: &'a [AlterAction],
    /// The start of the statement.
    pub statement: Cursor<'a>,
}

impl Alteration<'_> {
    /// Returns true if the statement may redefine a key column, or one of its base columns. Index entries
    /// could then be truncated or compare differently from their rows, and distinct values become equal.
    pub fn outdates(&self, table: &Table, columns: &[String]) -> bool {
        let redefines = self.has_word("MODIFY") || self.has_word("CHANGE");
        let converts = self.actions.contains(&AlterAction::Converted);
        let mut columns = table.definition.with_base_columns(columns).into_iter();
        columns.any(|c| {
            // The index proves these ids unique until the sequence replaces it.
            let is_id = self.makes_id(&c.name) && TypeParts::of(c).integer_bounds().is_some();
            redefines && self.names(&c.name) && !is_id || converts && !c.collation.is_empty()
        })
    }

    /// Returns `table` with the new names of its columns in its options and all its keys.
    pub fn with_new_names(&self, table: &Table) -> Table {
        let rename = |known: &mut String| {
            let new = self.actions.iter().find_map(|action| match action {
                AlterAction::Renamed { column, name } if column.is_name(known) => Some(name),
                _ => None,
            });
            if let Some(new) = new {
                known.clone_from(new);
            }
        };
        let mut table = table.clone();
        let keys = &mut Arc::make_mut(&mut table.definition).unique_keys;
        keys.iter_mut()
            .flat_map(|key| &mut key.columns)
            .for_each(rename);
        for part in keys.iter_mut().flat_map(|key| &mut key.partial) {
            if let Some(length) = IndexedColumn::of_partial(part).map(|column| column.name.len()) {
                let suffix = part.split_off(length);
                rename(part);
                part.push_str(&suffix);
            }
        }
        Arc::make_mut(&mut table.options)
            .columns_mut()
            .for_each(rename);
        if let Some(id) = &mut table.auto_increment {
            rename(&mut id.column);
        }
        if let Placement::Sharded(sharding) = &mut table.placement {
            sharding
                .key
                .iter_mut()
                .for_each(|key| rename(&mut key.name));
        }
        table
    }

    /// Marks as incomplete the indexes of `altered` on columns that the statement has changed. While the
    /// shards were applying it, a writer could take a new column name or default for another value.
    pub fn reopen_indexes(&self, altered: &mut Table) {
        let is_new_name = |column: &str| {
            let mut actions = self.actions.iter();
            actions.any(|a| matches!(a, AlterAction::Renamed { name, .. } if name.is_name(column)))
        };
        for index in &mut Arc::make_mut(&mut altered.options).global_indexes {
            let inputs = altered.definition.with_base_columns(&index.columns);
            if inputs
                .iter()
                .any(|c| self.names(&c.name) || is_new_name(&c.name))
            {
                index.state = IndexState::Building;
            }
        }
    }

    /// Returns true if the statement, which has turned table `old` into `new`, may have left duplicates on
    /// different shards. Other incomplete indexes are built in the background.
    pub fn needs_verification(&self, old: &Table, new: &Table) -> bool {
        let renamed = self.with_new_names(old);
        let known = Vec::from_iter(old.indexed_keys().zip(renamed.indexed_keys()));
        new.incomplete_keys().any(|key| {
            let same = known
                .iter()
                .find(|(_, renamed)| renamed.parts().eq(key.parts()));
            same.is_none_or(|(before, _)| {
                let inputs = old.definition.generation_inputs(before);
                self.outdates(old, &before.part_names())
                    || inputs != new.definition.generation_inputs(key)
            })
        })
    }

    /// Returns true if the statement makes the column AUTO_INCREMENT, or keeps it so.
    pub fn makes_id(&self, name: &str) -> bool {
        let mut actions = self.actions.iter();
        actions.any(
            |a| matches!(a, AlterAction::MakeAutoIncrement { column, .. } if column.is_name(name)),
        )
    }

    fn names(&self, name: &str) -> bool {
        let mut actions = self.actions.iter();
        actions.any(|a| matches!(a, AlterAction::Column(column) if column.is_name(name)))
    }

    fn has_word(&self, word: &str) -> bool {
        (0..self.statement.rest().len()).any(|at| self.statement.is_word_at(at, word))
    }
}

/// Returns the unique keys that cannot be enforced after table `before` has become `after`, each with the
/// reason.
pub fn unenforceable_keys(
    catalog: &Catalog,
    before: &Table,
    after: &Table,
) -> Vec<(String, RuleObstacle)> {
    let obstacle = |key: &UniqueKey| match after.uniqueness(key) {
        Uniqueness::Local | Uniqueness::Trusted => None,
        Uniqueness::Sequence if is_known_unique(before, key) => None,
        Uniqueness::Sequence => Some(RuleObstacle::UnverifiedIds {
            key: key.name.clone(),
            column: after.sequence_key()?.to_string(),
        }),
        Uniqueness::Indexed(_) | Uniqueness::Unindexed => check_key(catalog, after, key).err(),
    };
    let keys = after.definition.unique_keys.iter();
    keys.filter_map(|key| Some((key.name.clone(), obstacle(key)?)))
        .collect()
}

/// Returns true if a key that `table` enforces across shards implies that the values of `key` are unique.
fn is_known_unique(table: &Table, key: &UniqueKey) -> bool {
    table.definition.unique_keys.iter().any(|known| {
        let is_implied = known.columns.iter().all(|c| key.has(c))
            && known.partial.iter().all(|part| key.partial.contains(part));
        match table.uniqueness(known) {
            Uniqueness::Sequence => is_implied,
            Uniqueness::Indexed(index) => is_implied && index.state == IndexState::Public,
            Uniqueness::Local | Uniqueness::Trusted | Uniqueness::Unindexed => false,
        }
    })
}
