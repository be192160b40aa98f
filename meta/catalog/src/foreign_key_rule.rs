//! Declarations for foreign keys that would cross shards, and their effects on the catalog.

use crate::definition::{ForeignKey, UniqueKey};
use crate::reshard::CutoverSide;
use crate::{Catalog, Rejected, SameName, Table, TableName, TableRecord};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

/// What becomes of a foreign key that would cross shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enforcement {
    /// The sharding key is added to the foreign key, and each shard enforces it.
    Colocated,
    /// Only the catalog has the key. Does not apply to a key whose actions change rows.
    NotEnforced,
    /// Only the catalog has the key, and its referential actions never run.
    NotEnforcedWithoutCascade,
    /// Colocated where resharding can verify that, otherwise not enforced. Only for a database.
    ColocatedOrNotEnforced,
}

/// The declaration for one foreign key, or the default for a database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKeyRule {
    /// The referencing columns; empty for the default of a database.
    pub columns: Vec<String>,
    /// What becomes of the key.
    pub enforcement: Enforcement,
}

impl ForeignKeyRule {
    /// Returns true if the declaration is for a key with these referencing columns, in any order.
    pub fn is_for(&self, columns: &[String]) -> bool {
        let is_declared = |c: &String| self.columns.iter().any(|own| own.is_name(c));
        self.columns.len() == columns.len() && columns.iter().all(is_declared)
    }

    /// Adds the declaration to `rules`, in place of an earlier one for the same key.
    pub fn put_into(&self, rules: &mut Vec<ForeignKeyRule>) {
        rules.retain(|rule| !rule.is_for(&self.columns));
        rules.push(self.clone());
    }
}

impl Display for ForeignKeyRule {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let enforcement = match self.enforcement {
            Enforcement::Colocated => "COLOCATED",
            Enforcement::NotEnforced => "NOT ENFORCED",
            Enforcement::NotEnforcedWithoutCascade => "NOT ENFORCED WITHOUT CASCADE",
            Enforcement::ColocatedOrNotEnforced => "COLOCATED OR NOT ENFORCED",
        };
        if self.columns.is_empty() {
            return write!(f, "FOREIGN KEYS {enforcement}");
        }
        let columns = Vec::from_iter(self.columns.iter().map(|c| c.replace('`', "``")));
        write!(f, "FOREIGN KEY (`{}`) {enforcement}", columns.join("`, `"))
    }
}

/// A column's old and new name.
pub type ColumnRename = (String, String);

/// Replaces the old names among `columns`.
pub fn rename_columns(columns: &mut [String], renames: &[ColumnRename]) {
    for column in columns {
        if let Some((_, new)) = renames.iter().find(|(old, _)| old.is_name(column)) {
            column.clone_from(new);
        }
    }
}

/// A foreign key that the shards cannot enforce unchanged after resharding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyConversion {
    /// The key before the cutover.
    pub before: ForeignKey,
    /// The key with the sharding key added; `None` if it is not enforced after the cutover.
    pub after: Option<ForeignKey>,
}

/// How resharding changes the foreign keys from and to one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKeyChanges {
    /// The table's own keys that change.
    pub converted: Vec<KeyConversion>,
    /// The unique keys that the table gets because colocated keys reference them.
    pub parent_keys: Vec<UniqueKey>,
    /// The table's keys that are not enforced in the cluster, and that an external server enforces again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restored: Vec<ForeignKey>,
}

impl ForeignKeyChanges {
    /// Returns true if nothing changes.
    pub fn is_empty(&self) -> bool {
        self.converted.is_empty() && self.parent_keys.is_empty() && self.restored.is_empty()
    }

    /// Given the keys on the shards in either state, returns those after the cutover or before it.
    pub fn enforced(&self, current: &[ForeignKey], side: CutoverSide) -> Vec<ForeignKey> {
        let mut keys = current.to_vec();
        for conversion in &self.converted {
            keys.retain(|key| key.name != conversion.before.name);
            if side == CutoverSide::After {
                keys.extend(conversion.after.clone());
            } else {
                keys.push(conversion.before.clone());
            }
        }
        keys.retain(|key| !self.restored.contains(key));
        keys.extend(
            self.restored
                .iter()
                .filter(|_| side == CutoverSide::After)
                .cloned(),
        );
        keys.sort_by(|a, b| a.name.cmp(&b.name));
        keys
    }

    /// Gives `record` the keys after the cutover or before it. `known` is the table in either state.
    pub(crate) fn apply(&self, known: &Table, record: &mut TableRecord, side: CutoverSide) {
        let is_after = side == CutoverSide::After;
        let mut unenforced = known.options.unenforced_keys.clone();
        for conversion in self.converted.iter().filter(|c| c.after.is_none()) {
            unenforced.retain(|key| key.name != conversion.before.name);
            unenforced.extend(is_after.then(|| conversion.before.clone()));
        }
        unenforced.retain(|key| !self.restored.contains(key));
        unenforced.extend(self.restored.iter().filter(|_| !is_after).cloned());
        if record.options.unenforced_keys != unenforced {
            Arc::make_mut(&mut record.options).unenforced_keys = unenforced;
        }
        if self.is_empty() {
            return;
        }
        let definition = Arc::make_mut(&mut record.definition);
        definition.foreign_keys = self.enforced(&definition.foreign_keys, side);
        let unique = &mut definition.unique_keys;
        unique.retain(|key| !self.parent_keys.contains(key));
        unique.extend(self.parent_keys.iter().filter(|_| is_after).cloned());
        unique.sort_by(|a, b| a.name.cmp(&b.name));
    }
}

impl Catalog {
    /// Returns the declared default for the foreign keys of a database.
    pub fn foreign_key_default(&self, database: &str) -> Option<Enforcement> {
        let rules = self.foreign_key_rules.get(&TableName::new(database, ""))?;
        Some(rules.first()?.enforcement)
    }

    /// Returns every foreign key that is not enforced, with its table.
    pub fn unenforced_keys(&self) -> impl Iterator<Item = (&Table, &ForeignKey)> {
        self.tables.values().flat_map(|table| {
            let keys = table.options.unenforced_keys.iter();
            keys.map(move |key| (&**table, key))
        })
    }

    pub(crate) fn declare_foreign_keys(
        &mut self,
        object: &TableName,
        rules: &[ForeignKeyRule],
    ) -> Result<(), Rejected> {
        self.check_name_case(std::slice::from_ref(object))?;
        for rule in rules {
            rule.put_into(self.foreign_key_rules.entry(object.clone()).or_default());
            // The table's own declarations take precedence, so an older one must not remain there.
            self.change_options(object, |options| {
                let own = &mut options.foreign_key_rules;
                own.retain(|old| !old.is_for(&rule.columns));
            });
        }
        Ok(())
    }

    /// Follows the renaming of a table in the keys that are not enforced, as a server does in its own.
    pub(crate) fn rename_in_unenforced_keys(&mut self, from: &TableName, to: &TableName) {
        self.change_keys_to(from, |key| key.table.clone_from(to));
        let generated = format!("{}_ibfk_", from.table);
        self.change_options(to, |options| {
            for key in &mut options.unenforced_keys {
                if let Some(number) = key.name.strip_prefix(&generated) {
                    key.name = format!("{}_ibfk_{number}", to.table);
                }
            }
        });
    }

    /// Changes the keys that reference `parent` and are not enforced.
    pub(crate) fn change_keys_to(&mut self, parent: &TableName, change: impl Fn(&mut ForeignKey)) {
        let keys = self.unenforced_keys().filter(|(_, k)| k.table == *parent);
        let mut children = Vec::from_iter(keys.map(|(child, _)| child.name.clone()));
        children.dedup();
        for child in children {
            self.change_options(&child, |options| {
                let keys = options.unenforced_keys.iter_mut();
                keys.filter(|key| key.table == *parent).for_each(&change);
            });
        }
    }
}
