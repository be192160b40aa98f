//! Validates the foreign keys of new and altered tables. Parent and child rows must be on the same shard, and
//! no referential action may change a sharding key.

use super::create::TargetPlacement;
use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use crate::session::settings::is_on;
use catalog::definition::{Action, ForeignKey};
use catalog::{Placement, Rejected, Reshard, Table, TableName};
use errors::{ClientError, DdlError};
use meta_client::MetaError;
use schema::foreign_key::stays_on_one_shard;
use schema::side_effects;
use sql::ddl::{ForeignKeyClause, ReferenceAction};

fn action(a: ReferenceAction) -> Action {
    match a {
        ReferenceAction::Restrict => Action::Restrict,
        ReferenceAction::Cascade => Action::Cascade,
        ReferenceAction::SetNull => Action::SetNull,
        ReferenceAction::SetDefault => Action::SetDefault,
    }
}

fn cross_shard_error(name: &TableName, other: &TableName) -> ExecError {
    let (table, other) = (name.to_string(), other.to_string());
    DdlError::CrossShardForeignKey { table, other }.into()
}

impl DdlExecutor<'_> {
    /// Checks a foreign key as far as possible before its table is created, since a shard without the parent
    /// table would reject the CREATE TABLE.
    pub(crate) fn check_new_reference(
        &self,
        name: &TableName,
        requested: &TargetPlacement,
        fk: &ForeignKeyClause,
    ) -> Result<(), ExecError> {
        match requested {
            TargetPlacement::Fixed(placement) => self.check_foreign_key(name, placement, fk),
            TargetPlacement::Rule(_) => {
                let target = self.parent_table(name, fk)?;
                match self.find(&target).map(|t| t.placement.clone()) {
                    Some(Placement::Single(_) | Placement::View(_)) => {
                        Err(cross_shard_error(name, &target))
                    }
                    None if target != *name => self.check_missing_parent(&target),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Checks a foreign key of a table whose placement is known, such as one that ALTER TABLE adds.
    pub(crate) fn check_foreign_key(
        &self,
        name: &TableName,
        placement: &Placement,
        fk: &ForeignKeyClause,
    ) -> Result<(), ExecError> {
        let key = ForeignKey {
            name: String::new(),
            columns: fk.columns.clone(),
            table: self.parent_table(name, fk)?,
            referred: fk.referred.clone(),
            on_update: action(fk.on_update),
            on_delete: action(fk.on_delete),
        };
        if key.table != *name && self.find(&key.table).is_none() {
            return self.check_missing_parent(&key.table);
        }
        self.check_reference(name, placement, &key)
    }

    fn parent_table(
        &self,
        name: &TableName,
        fk: &ForeignKeyClause,
    ) -> Result<TableName, ExecError> {
        let database = fk.table.database.clone();
        let target = self.full_name(&sql::ObjectName {
            database: database.or_else(|| Some(name.database.clone())),
            name: fk.table.name.clone(),
        })?;
        let catalog = self.worker.catalog();
        // After the cutover, the key would still reference the retired table.
        let moves_parent = |r: &Reshard| {
            let mut tables = r.spec.tables.iter();
            tables.any(|t| t.name == target && t.before != t.after)
        };
        match catalog.reshards.iter().find(|(_, r)| moves_parent(r)) {
            Some((id, r)) => {
                let (object, text) = (target.to_string(), r.spec.text.clone());
                Err(MetaError::from(Rejected::Resharding(id.0, object, text)).into())
            }
            None => Ok(target),
        }
    }

    /// Allows a missing parent table if `foreign_key_checks` is off. Dumps create tables in name order, so
    /// the key is checked when the parent is created.
    fn check_missing_parent(&self, target: &TableName) -> Result<(), ExecError> {
        let checks = self.client.settings.all.get("foreign_key_checks");
        if checks.is_none_or(is_on) {
            Err(ClientError::no_such_table(&target.database, &target.table).into())
        } else {
            Ok(())
        }
    }

    /// Checks a new table's own foreign keys, and existing foreign keys that reference its name.
    pub(crate) fn check_references(&self, table: &Table) -> Result<(), ExecError> {
        for key in &table.definition.foreign_keys {
            if key.table == table.name || self.find(&key.table).is_some() {
                self.check_reference(&table.name, &table.placement, key)?;
            }
        }
        let mut catalog = (*self.worker.catalog()).clone();
        catalog.insert_table(table.clone());
        for other in catalog.tables.values().filter(|t| t.name != table.name) {
            let mut keys = other.definition.foreign_keys.iter();
            let stays = |k: &ForeignKey| {
                k.table != table.name
                    || stays_on_one_shard(&catalog, &other.name, &other.placement, k)
            };
            if !keys.all(stays) {
                return Err(cross_shard_error(&other.name, &table.name));
            }
        }
        Ok(())
    }

    fn check_reference(
        &self,
        name: &TableName,
        placement: &Placement,
        key: &ForeignKey,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        if !stays_on_one_shard(&catalog, name, placement, key) {
            return Err(cross_shard_error(name, &key.table));
        }
        if let Placement::Sharded(s) = placement {
            let checked = side_effects::check_foreign_key(&catalog, name, s, key);
            let table = name.to_string();
            checked.map_err(|why| DdlError::CascadeChangesKey { table, why })?;
        }
        Ok(())
    }
}
