//! Triggers of tables that are written by way of copies. The copies have none, and the shards' own run when
//! the rows come there: right where each row comes by the same kind of statement as the client's, once.

use super::{Staged, StagedEffect};
use crate::plan::Read;
use catalog::Table;
use catalog::definition::{RowAccess, Trigger};
use errors::WriteError;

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
            // Rows that an UPDATE changes are written anew, and those that it leaves as they are not at all.
            StagedEffect::Changed => return false,
        };
        // A server refuses a trigger that changes what its statement reads.
        let mut changed = t.others().iter().filter(|o| o.access != RowAccess::Reads);
        let changes_source =
            changed.any(|o| source.names.tables.iter().any(|s| s.name.table == o.table));
        // Shards get the rows in an order of their own, which rows of one key keep if they are new.
        let is_known = match staged.effect {
            StagedEffect::Added(_) => t.of_row.is_some(),
            StagedEffect::Changed => t.sees_row_alone(),
        };
        let is_placed = table.sharding().is_some() || t.sees_row_alone();
        !runs || is_plain && is_known && is_placed && !changes_source
    }
}
