//! RENAME TABLE: which tables get which names, on which shards.

use super::alter::check_unused;
use super::steps::shards_of;
use crate::Refusal;
use catalog::{Catalog, Placement, ShardId, TableName};
use errors::DdlError;

/// What a RENAME TABLE does.
#[derive(Debug, Default)]
pub struct Renames {
    /// Old and new names, in the statement's order.
    pub pairs: Vec<(TableName, TableName)>,
    /// Where the rows of each new name are.
    pub placements: Vec<(TableName, Placement)>,
    /// The shards that have all of the tables.
    pub shards: Vec<ShardId>,
    /// The errors for tables that are not there, which IF EXISTS makes notes.
    pub missing: Vec<Refusal>,
}

impl Renames {
    /// Refuses tables of different shards, and a name that goes to a table with another placement.
    pub fn of(
        catalog: &Catalog,
        pairs: Vec<(TableName, TableName)>,
        if_exists: bool,
    ) -> Result<Self, Refusal> {
        let mut out = Self::default();
        for (from, to) in pairs {
            // A name may be one that an earlier pair of this statement made.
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
                // Statements that wait for the name while it changes hands know where its rows were.
                let table = to.to_string();
                return Err(DdlError::RenameOtherwisePlaced { table }.into());
            }
            check_unused(catalog, &from, &[])?;
            let shards = shards_of(catalog, table);
            if !out.pairs.is_empty() && out.shards != shards {
                return Err(DdlError::RenameApart.into());
            }
            out.shards = shards;
            out.placements.push((to.clone(), table.placement.clone()));
            out.pairs.push((from, to));
        }
        Ok(out)
    }
}
