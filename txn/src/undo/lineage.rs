//! The ways by which a cascade over several foreign keys can come to the rows of a table.

use catalog::TableName;
use catalog::definition::{Action, ForeignKey, TableDefinition};
use std::collections::BTreeMap;

/// A table, its parents, and all tables whose rows can take theirs along.
#[derive(Debug)]
pub(super) struct Lineage {
    pub(super) table: TableName,
    pub(super) definitions: BTreeMap<TableName, TableDefinition>,
    /// Of each table: the names of its indexes, with their columns in order.
    pub(super) indexes: BTreeMap<TableName, BTreeMap<String, Vec<String>>>,
}

/// What happens to a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowEvent<'l> {
    Deleted,
    /// These columns may change.
    Changed(&'l [String]),
}

/// Rows of a table to which the same happens.
pub(super) type Reached<'l> = (&'l TableName, RowEvent<'l>);

impl RowEvent<'_> {
    /// What the server does to children of the row by a key; `None` if it refuses to have any.
    pub(super) fn by(self, key: &ForeignKey) -> Option<RowEvent<'_>> {
        match (self, key.on_delete, key.on_update) {
            (RowEvent::Deleted, Action::Restrict, _) => None,
            (RowEvent::Deleted, Action::Cascade, _) => Some(RowEvent::Deleted),
            (RowEvent::Changed(_), _, Action::Restrict) => None,
            _ => Some(RowEvent::Changed(&key.columns)),
        }
    }

    fn concerns(self, key: &ForeignKey) -> bool {
        let is_referred = |c: &String| key.referred.iter().any(|r| r.eq_ignore_ascii_case(c));
        match self {
            RowEvent::Deleted => true,
            RowEvent::Changed(columns) => columns.iter().any(is_referred),
        }
    }
}

impl Lineage {
    /// All foreign keys between its tables, each with the table that has it.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&TableName, &ForeignKey)> {
        let all = self.definitions.iter();
        let all = all.flat_map(|(name, d)| d.foreign_keys.iter().map(move |key| (name, key)));
        all.filter(|(_, key)| self.definitions.contains_key(&key.table))
    }

    /// Those that the server checks or follows from such rows.
    pub(super) fn keys_to<'l>(
        &'l self,
        (table, event): Reached<'l>,
    ) -> impl Iterator<Item = (&'l TableName, &'l ForeignKey)> {
        let all = self.keys();
        all.filter(move |(_, key)| key.table == *table && event.concerns(key))
    }

    /// The rows that a cascade by `key` reaches in `child`, if they or later ones are parents of the table.
    pub(super) fn leads_on<'l>(
        &'l self,
        event: RowEvent<'_>,
        (child, key): (&'l TableName, &'l ForeignKey),
    ) -> Option<Reached<'l>> {
        let first = (child, event.by(key)?);
        let (mut found, mut next) = (vec![first], 0);
        while let Some(reached) = found.get(next).copied() {
            for (child, key) in self.keys_to(reached) {
                if *child == self.table {
                    return Some(first);
                }
                let further = reached.1.by(key).map(|event| (child, event));
                found.extend(further.filter(|f| !found.contains(f)));
            }
            next += 1;
        }
        None
    }

    /// True if any cascade comes to a parent of the table.
    pub(super) fn has_cascades(&self) -> bool {
        self.keys().any(|(child, key)| {
            let mut events = [RowEvent::Deleted, RowEvent::Changed(&key.referred)].into_iter();
            events.any(|event| self.leads_on(event, (child, key)).is_some())
        })
    }

    /// Names of a table's indexes that begin with these columns.
    pub(super) fn indexes_of(&self, table: &TableName, columns: &[String]) -> Vec<&str> {
        let begins = |(_, has): &(&String, &Vec<String>)| {
            let mut pairs = has.iter().zip(columns);
            has.len() >= columns.len() && pairs.all(|(a, b)| a.eq_ignore_ascii_case(b))
        };
        let all = self.indexes.get(table).into_iter().flatten();
        all.filter(begins).map(|(name, _)| name.as_str()).collect()
    }
}
