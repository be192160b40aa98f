//! The foreign key graph along which a multi-level cascade can reach the rows of a table.

use super::table::{UndoTable, shares_column};
use catalog::TableName;
use catalog::definition::{Action, ForeignKey, TableDefinition};
use std::collections::BTreeMap;

/// A table, its children, its parents, and all tables whose changes can cascade to those parents.
#[derive(Debug)]
pub(super) struct CascadeGraph {
    pub(super) table: TableName,
    pub(super) definitions: BTreeMap<TableName, TableDefinition>,
    /// For each table: its indexes by name, with their columns in order.
    pub(super) indexes: BTreeMap<TableName, BTreeMap<String, Vec<String>>>,
    /// The descendants whose rows the table's own trigger logs ([`super::cascade_delete`]).
    pub(super) logged: BTreeMap<TableName, UndoTable>,
}

/// The change that a statement or cascade makes to a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowEvent<'l> {
    Deleted,
    /// These columns may change.
    Changed(&'l [String]),
}

/// A table, and the change that a cascade makes to its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reached<'l> {
    pub(super) table: &'l TableName,
    pub(super) event: RowEvent<'l>,
}

impl RowEvent<'_> {
    /// Returns the change that `key` cascades to the row's children, or `None` for RESTRICT.
    pub(super) fn by(self, key: &ForeignKey) -> Option<RowEvent<'_>> {
        match (self, key.on_delete, key.on_update) {
            (RowEvent::Deleted, Action::Restrict, _) => None,
            (RowEvent::Deleted, Action::Cascade, _) => Some(RowEvent::Deleted),
            (RowEvent::Changed(_), _, Action::Restrict) => None,
            _ => Some(RowEvent::Changed(&key.columns)),
        }
    }

    fn concerns(self, key: &ForeignKey) -> bool {
        match self {
            RowEvent::Deleted => true,
            RowEvent::Changed(columns) => shares_column(columns, &key.referred),
        }
    }
}

impl CascadeGraph {
    /// Returns a graph without definitions.
    pub(super) fn of(table: &TableName) -> CascadeGraph {
        CascadeGraph {
            table: table.clone(),
            definitions: BTreeMap::new(),
            indexes: BTreeMap::new(),
            logged: BTreeMap::new(),
        }
    }

    /// Returns all foreign keys within the graph, each with its child table.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&TableName, &ForeignKey)> {
        let all = self.definitions.iter();
        let all = all.flat_map(|(name, d)| d.foreign_keys.iter().map(move |key| (name, key)));
        all.filter(|(_, key)| self.definitions.contains_key(&key.table))
    }

    /// Returns the foreign keys that the server checks or cascades when rows of the table change this way.
    pub(super) fn keys_to<'l>(
        &'l self,
        reached: Reached<'l>,
    ) -> impl Iterator<Item = (&'l TableName, &'l ForeignKey)> {
        let all = self.keys();
        all.filter(move |(_, key)| key.table == *reached.table && reached.event.concerns(key))
    }

    /// Returns the change that `key` cascades to `child`, if those rows or rows further down the cascade are
    /// parents of the graph's table.
    pub(super) fn leads_on<'l>(
        &'l self,
        event: RowEvent<'_>,
        child: &'l TableName,
        key: &'l ForeignKey,
    ) -> Option<Reached<'l>> {
        let first = Reached {
            table: child,
            event: event.by(key)?,
        };
        let mut found = vec![first];
        let mut next = 0;
        while let Some(reached) = found.get(next).copied() {
            for (child, key) in self.keys_to(reached) {
                if *child == self.table {
                    return Some(first);
                }
                let further = reached.event.by(key).map(|event| Reached {
                    table: child,
                    event,
                });
                found.extend(further.filter(|f| !found.contains(f)));
            }
            next += 1;
        }
        None
    }

    /// Returns true if any cascade reaches a parent of the graph's table.
    pub(super) fn has_cascades(&self) -> bool {
        self.keys().any(|(child, key)| {
            let mut events = [RowEvent::Deleted, RowEvent::Changed(&key.referred)].into_iter();
            events.any(|event| self.leads_on(event, child, key).is_some())
        })
    }

    /// Returns the names of a table's indexes that start with `columns`.
    pub(super) fn indexes_of(&self, table: &TableName, columns: &[String]) -> Vec<&str> {
        let begins = |(_, has): &(&String, &Vec<String>)| {
            let mut pairs = has.iter().zip(columns);
            has.len() >= columns.len() && pairs.all(|(a, b)| a.eq_ignore_ascii_case(b))
        };
        let all = self.indexes.get(table).into_iter().flatten();
        all.filter(begins).map(|(name, _)| name.as_str()).collect()
    }
}
