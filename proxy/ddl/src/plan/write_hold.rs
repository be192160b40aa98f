//! The writes that must wait for a job. While the change stream is on, rows that were written during a change
//! would precede its statement there. And a validation counts only until the next write.

use catalog::job::unnamed_tables;
use catalog::{Catalog, Placement, Table, TableName};
use router::analyze::views::Views;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The tables and views whose writes wait until the change is published or taken back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WriteHold {
    pub tables: Vec<TableName>,
    /// The job needs the hold even without the change stream.
    pub is_essential: bool,
}

impl WriteHold {
    /// Returns the hold for a change of `objects`, which get foreign keys to `new_parents`. A replica checks
    /// foreign keys and runs cascades itself, so parents and children are included.
    pub(crate) fn of(catalog: &Catalog, objects: &[TableName], new_parents: &[TableName]) -> Self {
        let mut tables = new_parents.to_vec();
        for table in base_tables(catalog, objects) {
            tables.push(table.name.clone());
            tables.extend(related_tables(catalog, table));
        }
        let mut tables = with_sources(catalog, tables);
        let is_unsharded = |table: &Table| matches!(table.placement, Placement::Single(_));
        if base_tables(catalog, &tables).any(is_unsharded) {
            tables.push(unnamed_tables());
        }
        tables.extend(Views::of(catalog).over(&tables));
        Self {
            tables,
            is_essential: false,
        }
    }

    /// Returns the held base tables that are not among `objects`.
    pub(crate) fn other_tables(&self, catalog: &Catalog, objects: &[TableName]) -> Vec<TableName> {
        let is_base = |name: &TableName| catalog.tables.get(name).is_some_and(|t| !t.is_view());
        let others = self.tables.iter().filter(|name| !objects.contains(name));
        others.filter(|name| is_base(name)).cloned().collect()
    }
}

/// Returns the parents and children of `table`. Servers lock them too, and their undo triggers use it.
pub(crate) fn related_tables(catalog: &Catalog, table: &Table) -> Vec<TableName> {
    let refers = |child: &Table, parent: &Table| {
        let mut keys = child.definition.foreign_keys.iter();
        keys.any(|key| key.table == parent.name)
    };
    let others = catalog.tables.values().filter(|t| t.id != table.id);
    let related = others.filter(|t| refers(t, table) || refers(table, t));
    related.map(|t| t.name.clone()).collect()
}

/// Returns the other tables that reference any of `names` by a foreign key.
pub(crate) fn child_tables(catalog: &Catalog, names: &[TableName]) -> Vec<TableName> {
    let refers = |table: &Table| {
        let mut keys = table.definition.foreign_keys.iter();
        !names.contains(&table.name) && keys.any(|key| names.contains(&key.table))
    };
    let children = catalog.tables.values().filter(|table| refers(table));
    children.map(|table| table.name.clone()).collect()
}

/// Returns the base tables that are among `objects`, or in one of their databases.
pub(crate) fn base_tables<'c>(
    catalog: &'c Catalog,
    objects: &'c [TableName],
) -> impl Iterator<Item = &'c Table> {
    let tables = catalog.tables.values().map(|table| &**table);
    tables
        .filter(|table| !table.is_view() && objects.iter().any(|object| object.covers(&table.name)))
}

/// Returns `tables` and the tables whose writes can reach them through cascades and triggers.
fn with_sources(catalog: &Catalog, mut tables: Vec<TableName>) -> Vec<TableName> {
    let mut found = BTreeSet::new();
    while let Some(name) = tables.pop() {
        if let Some(table) = catalog.tables.get(&name)
            && found.insert(name)
        {
            let keys = table.definition.foreign_keys.iter();
            let cascades = keys.filter(|key| key.changes_rows());
            tables.extend(cascades.map(|key| key.table.clone()));
            let triggers = catalog.triggers_using(&table.name);
            tables.extend(triggers.map(|(of, _)| of.clone()));
        }
    }
    found.into_iter().collect()
}
