//! Triggers on the targets of staged writes. Staging tables have none; the shards' triggers fire when the
//! changes are applied. That is correct if each row is applied once, by the same kind of statement as the
//! client's.

use super::{StagedEffect, StagedWrite};
use crate::Refusal;
use crate::analyze::views;
use crate::plan::Planner;
use catalog::definition::{ForeignKey, RowAccess, Trigger};
use catalog::{Catalog, Table, TableName};
use errors::{Cause, WriteError};
use sql::insert::InsertVerb;
use std::sync::Arc;

impl Planner<'_> {
    /// Refuses a write whose triggers would behave differently than on a single server; `source` is the part
    /// that it reads.
    pub(super) fn check_triggers(
        self,
        source: Planner<'_>,
        staged: &StagedWrite,
    ) -> Result<(), WriteError> {
        for table in staged.targets.iter().filter(|_| staged.triggered.is_none()) {
            let mut triggers = table.definition.triggers.iter();
            if let Some(trigger) =
                triggers.find(|t| !self.fires_identically(source, staged, table, t))
            {
                let table = table.name.to_string();
                let why = format!("{} may fire differently", trigger.name);
                return Err(WriteError::StagedTrigger { table, why });
            }
        }
        Ok(())
    }

    fn fires_identically(
        self,
        source: Planner<'_>,
        staged: &StagedWrite,
        table: &Table,
        trigger: &Trigger,
    ) -> bool {
        let is_at = |event| trigger.event.ends_with(event);
        let (runs, is_plain) = match &staged.effect {
            StagedEffect::Added(added) => (
                is_at("INSERT")
                    || is_at("UPDATE") && added.on_duplicate.is_some()
                    || is_at("DELETE") && added.verb == InsertVerb::Replace,
                // RETURNING shows the rows of the staging table.
                added.returning.is_none(),
            ),
            StagedEffect::Changed if self.deletes() => (
                is_at("DELETE"),
                !staged.ignores && staged.targets.len() == 1,
            ),
            // Changed rows are rewritten by an upsert, and unchanged rows are not written at all. A row
            // that would be deleted and inserted fails the statement.
            StagedEffect::Changed => (is_at("UPDATE") || is_at("BEFORE INSERT"), false),
        };
        // Shards receive the rows in a different order; only new rows with the same key keep theirs.
        let keeps_order = staged.effect != StagedEffect::Changed || trigger.is_row_local();
        !runs || is_plain && keeps_order && source.can_fire_after_reads(table, trigger)
    }

    /// True if the triggers of an UPDATE or DELETE may fire after all its rows have been found.
    pub(in crate::plan::dml) fn triggers_allow_write_by_key(self, table: &Table) -> bool {
        let event = if self.deletes() { "DELETE" } else { "UPDATE" };
        let mut triggers = table.definition.triggers.iter();
        triggers.all(|t| !t.event.ends_with(event) || self.can_fire_after_reads(table, t))
    }

    fn can_fire_after_reads(self, table: &Table, trigger: &Trigger) -> bool {
        // A server rejects a trigger that changes a table that its statement reads.
        let changed = changed_by(self.ctx.catalog, table, trigger);
        trigger.analysis.is_some()
            && (table.sharding().is_some() || trigger.is_row_local())
            && !self.read_tables().any(|read| changed.contains(&read.name))
    }

    /// The tables that the statement references, including the base tables of its views.
    fn read_tables(self) -> impl Iterator<Item = Arc<Table>> {
        let named = self.names.tables.iter();
        let base_tables = named
            .clone()
            .flat_map(move |t| views::read_by(self.ctx.catalog, t));
        named.cloned().chain(base_tables)
    }
}

/// True if a write cannot be staged because of its table's triggers.
pub(crate) fn is_trigger_refusal(refusal: &Refusal) -> bool {
    matches!(
        refusal.cause(),
        Cause::Write(WriteError::StagedTrigger { .. })
    )
}

/// The tables that a trigger may change, including through further triggers and foreign keys.
fn changed_by(catalog: &Catalog, table: &Table, trigger: &Trigger) -> Vec<TableName> {
    let direct = |table: &Table, trigger: &Trigger| {
        let changed = trigger
            .statements()
            .iter()
            .filter(|o| o.access != RowAccess::Reads);
        Vec::from_iter(changed.map(|o| TableName::new(&table.name.database, &*o.table)))
    };
    let mut all = Vec::new();
    let mut open = direct(table, trigger);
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
