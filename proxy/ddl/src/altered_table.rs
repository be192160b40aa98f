//! The catalog entry that an ALTER TABLE leads to, and what that means for the table's rows and keys.

use crate::failure::DdlResult;
use crate::plan::catalog_change::DeclaredKeys;
use catalog::global_index::GlobalIndex;
use catalog::{Catalog, Placement, Table, TableDefinition};
use errors::{DdlError, RuleObstacle};
use schema::global_index::alter::{Alteration, unenforceable_keys};
use schema::key;
use sql::ddl::AlterAction;

/// A table and a statement on it.
#[derive(Clone, Copy)]
pub(crate) struct AlteredTable<'a> {
    pub old: &'a Table,
    pub change: Alteration<'a>,
    pub foreign_keys: Option<&'a DeclaredKeys>,
}

impl AlteredTable<'_> {
    pub(crate) fn is_outdated(&self, index: &GlobalIndex) -> bool {
        self.change.outdates(self.old, &index.columns)
    }

    /// Returns the old entry with the new names of its columns, and without its outdated indexes.
    fn renamed(&self) -> Table {
        let kept = self.old.without_indexes(|index| self.is_outdated(index));
        self.change.with_new_names(&kept)
    }

    /// Returns the entry for the definition that a server has derived.
    pub(crate) fn entry(&self, catalog: &Catalog, definition: TableDefinition) -> Table {
        let mut table = with_definition(self.renamed(), definition);
        if let Some(keys) = self.foreign_keys {
            keys.apply(&mut table);
        }
        let mut table = catalog.without_outdated_options(table);
        self.change.reopen_indexes(&mut table);
        table
    }

    /// Fails if `new` has a unique key that neither its shards nor a global index can enforce.
    pub(crate) fn check_keys(&self, catalog: &Catalog, new: &Table) -> DdlResult {
        let mut obstacles = unenforceable_keys(catalog, &self.renamed(), new);
        if self.change.actions.contains(&AlterAction::AddAutoIncrement) {
            // The shards generate different ids.
            obstacles.retain(|(_, why)| !matches!(why, RuleObstacle::UnverifiedIds { .. }));
        }
        match obstacles.pop() {
            None => Ok(()),
            Some((_, why)) => {
                let table = new.name.to_string();
                Err(DdlError::UnsupportedUniqueKey { table, why }.into())
            }
        }
    }
}

/// Returns `table` with another definition, in which its sharding key may be wider.
pub(crate) fn with_definition(table: Table, definition: TableDefinition) -> Table {
    let placement = match table.placement {
        Placement::Sharded(sharding) => {
            Placement::Sharded(Box::new(key::widen_key_types(*sharding, &definition)))
        }
        other => other,
    };
    Table {
        placement,
        auto_increment: key::auto_increment(&definition),
        definition: definition.into(),
        ..table
    }
}
