//! Plans RENAME TABLE: the old and new names, and the shards involved.

use super::alter::check_not_used_by_triggers;
use super::steps::shards_of;
use crate::Refusal;
use catalog::{Catalog, Placement, ShardId, TableName};
use errors::DdlError;

/// The effect of a RENAME TABLE.
#[derive(Debug, Default)]
pub struct Renames {
    /// Old and new names, in statement order.
    pub pairs: Vec<(TableName, TableName)>,
    /// The placement of the table behind each new name.
    pub placements: Vec<(TableName, Placement)>,
    /// The shards that have all of the tables.
    pub shards: Vec<ShardId>,
    /// Errors for tables that do not exist; IF EXISTS turns them into notes.
    pub missing: Vec<Refusal>,
}

impl Renames {
    /// Resolves the pairs. Refuses tables on different shards, and moving a name to a table with a different
    /// placement.
    pub fn of(
        catalog: &Catalog,
        pairs: Vec<(TableName, TableName)>,
        if_exists: bool,
    ) -> Result<Self, Refusal> {
        let mut out = Self::default();
        for (from, to) in pairs {
            // The source name may have been created by an earlier pair of this statement.
            let made = out.pairs.iter().rev().find(|(_, t)| *t == from);
            let Some(table) = catalog.tables.get(made.map_or(&from, |(f, _)| f)) else {
                let missing = Refusal::no_such_table(&from.database, &from.table);
                if !if_exists {
                    return Err(missing);
                }
                out.missing.push(missing);
                continue;
            };
            if catalog
                .tables
                .get(&to)
                .is_some_and(|t| t.placement != table.placement)
            {
                // Statements that wait for the name during the swap were routed by its old placement.
                let table = to.to_string();
                return Err(DdlError::RenameChangesRule { table }.into());
            }
            check_not_used_by_triggers(catalog, &from, &[])?;
            let shards = shards_of(catalog, table);
            if !out.pairs.is_empty() && out.shards != shards {
                return Err(DdlError::RenameAcrossShards.into());
            }
            out.shards = shards;
            out.placements.push((to.clone(), table.placement.clone()));
            out.pairs.push((from, to));
        }
        Ok(out)
    }
}
