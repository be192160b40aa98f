//! Triggers of tables that are written by way of copies. The copies have none, and the shards' own run when
//! the rows come there: right where each row comes by the same kind of statement as the client's, once.

use super::{RowByRow, Staged, StagedEffect};
use crate::plan::Read;
use crate::views;
use catalog::definition::{Action, ForeignKey, RowAccess, Trigger};
use catalog::{Catalog, SameName, Table, TableName};
use errors::WriteError;
use std::sync::Arc;

impl Read<'_> {
    /// Refuses a write whose triggers would see something else than on one server; `source` is what it reads.
    pub(super) fn check_triggers(
        self,
        source: Read<'_>,
        staged: &Staged,
    ) -> Result<(), WriteError> {
        for table in &staged.targets {
            let mut triggers = table.definition.triggers.iter();
            if !triggers.all(|t| self.runs_alike(source, staged, (table, t))) {
                let table = table.name.to_string();
                return Err(WriteError::StagedTrigger { table });
            }
        }
        Ok(())
    }

    fn runs_alike(self, source: Read<'_>, staged: &Staged, (table, t): (&Table, &Trigger)) -> bool {
        let is_at = |event| t.event.ends_with(event);
        let (runs, is_plain) = match &staged.effect {
            StagedEffect::Added(added) => (
                is_at("INSERT")
                    || is_at("UPDATE") && added.on_duplicate.is_some()
                    || is_at("DELETE") && added.replace,
                // RETURNING shows the rows of the stand-in.
                added.returning.is_none(),
            ),
            StagedEffect::Changed if self.deletes() => (
                is_at("DELETE"),
                !staged.ignores && staged.targets.len() == 1,
            ),
            StagedEffect::Changed => match &staged.row_by_row {
                Some(rows) => (
                    is_at("UPDATE"),
                    !staged.ignores && !staged.returning && !source.sees_cascades(table, rows),
                ),
                // Rows that change are written anew, and those that stay as they are not at all.
                None => return false,
            },
        };
        // A server refuses a trigger that changes what its statement reads.
        let changed = changed_by(self.ctx.catalog, table, t);
        let changes_source = source.read_tables().any(|s| changed.contains(&s.name));
        // Shards get the rows in an order of their own, which rows of one key keep if they are new.
        let is_known = match staged.effect {
            StagedEffect::Added(_) => t.of_row.is_some(),
            StagedEffect::Changed if staged.row_by_row.is_some() => t.of_row.is_some(),
            StagedEffect::Changed => t.sees_row_alone(),
        };
        let is_placed = table.sharding().is_some() || t.sees_row_alone();
        // Triggers of other events alone also have their rows changed one by one.
        let is_needed = runs || staged.row_by_row.is_some();
        (is_plain || !is_needed) && (!runs || is_known && is_placed && !changes_source)
    }

    /// Those that it names, and those behind its views.
    fn read_tables(self) -> impl Iterator<Item = Arc<Table>> {
        let named = self.names.tables.iter();
        let behind = named
            .clone()
            .flat_map(move |t| views::read_by(self.ctx.catalog, t));
        named.cloned().chain(behind)
    }

    /// True if a foreign key may carry the change of a row on to rows that were copied before.
    fn sees_cascades(self, table: &Table, rows: &RowByRow) -> bool {
        let by_triggers = table.definition.triggers.iter().flat_map(|t| &t.of_row);
        let set = Vec::from_iter(by_triggers.flat_map(|t| &t.sets).chain(&rows.assigned));
        let follows = |k: &ForeignKey| {
            k.table == table.name
                && k.on_update != Action::Restrict
                && k.referred.iter().any(|c| set.iter().any(|s| s.is_name(c)))
        };
        self.read_tables()
            .any(|t| t.definition.foreign_keys.iter().any(follows))
    }
}

/// The tables whose rows a trigger may change, through further triggers and foreign keys too.
fn changed_by(catalog: &Catalog, table: &Table, trigger: &Trigger) -> Vec<TableName> {
    let direct = |table: &Table, trigger: &Trigger| {
        let changed = trigger
            .others()
            .iter()
            .filter(|o| o.access != RowAccess::Reads);
        Vec::from_iter(changed.map(|o| TableName::new(&table.name.database, &*o.table)))
    };
    let (mut all, mut open) = (Vec::new(), direct(table, trigger));
    while let Some(name) = open.pop() {
        let Some(changed) = catalog.tables.get(&name).filter(|_| !all.contains(&name)) else {
            continue;
        };
        let triggers = changed.definition.triggers.iter();
        open.extend(triggers.flat_map(|t| direct(changed, t)));
        let follows = |k: &ForeignKey| k.table == name && k.changes_rows();
        let children = catalog.tables.values();
        let children = children.filter(|t| t.definition.foreign_keys.iter().any(follows));
        open.extend(children.map(|t| t.name.clone()));
        all.push(name);
    }
    all
}
