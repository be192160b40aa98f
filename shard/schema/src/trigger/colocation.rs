//! Checks that the other rows a trigger uses are on the same shard as its own row.

use catalog::definition::{RowAccess, TableDefinition, TriggerStatement};
use catalog::{Catalog, KeyColumn, Placement, SameName, Sharding};

/// Checks that each statement either reads a reference table, or uses rows with the trigger row's sharding
/// key in a table of the same table group.
///
/// # Errors
/// Returns the table for which this cannot be proved, and the reason.
pub(crate) fn check_colocated<'t>(
    catalog: &Catalog,
    database: &str,
    own: &Sharding,
    own_definition: &TableDefinition,
    others: &'t [TriggerStatement],
) -> Result<(), (&'t str, &'static str)> {
    let check = |rows: &'t TriggerStatement| {
        check(catalog, database, own, own_definition, rows).map_err(|why| (&*rows.table, why))
    };
    others.iter().try_for_each(check)
}

fn check(
    catalog: &Catalog,
    database: &str,
    own: &Sharding,
    own_definition: &TableDefinition,
    rows: &TriggerStatement,
) -> Result<(), &'static str> {
    let table = catalog.table(database, &rows.table);
    let table = table.filter(|t| !t.is_view() && t.name.table == rows.table);
    let table = table.ok_or("which is not a table in the same database")?;
    let definition = &table.definition;
    if !rows.columns.iter().all(|c| definition.column(c).is_some()) {
        return Err("with a name that is not one of its columns");
    }
    let sharding = match &table.placement {
        Placement::Reference if rows.access == RowAccess::Reads => return Ok(()),
        Placement::Reference => {
            return Err("a reference table, and would change only one of its copies");
        }
        Placement::Sharded(s) if s.group.id == own.group.id => s,
        _ => return Err("which is neither in its table group nor a reference table"),
    };
    let is_same = |(theirs, ours): (&KeyColumn, &KeyColumn)| {
        let mut equal = rows.equal.iter();
        let columns = definition
            .column(&theirs.name)
            .zip(own_definition.column(&ours.name));
        // The server would store a different value in a narrower column.
        equal.any(|(a, b)| a.is_name(&theirs.name) && b.is_name(&ours.name))
            && columns.is_some_and(|(a, b)| {
                a.data_type == b.data_type
                    && a.collation == b.collation
                    && (a.nullable || !b.nullable)
            })
    };
    if !sharding.key.iter().zip(&own.key).all(is_same) {
        return Err(
            "without equating its sharding key to that of NEW or OLD, which must have the same type",
        );
    }
    if rows
        .assigns
        .iter()
        .any(|c| c == "_rowid" || sharding.key_index(c).is_some())
    {
        return Err("and assigns its sharding key");
    }
    let mut ids = definition.columns.iter().filter(|c| c.auto_increment);
    if ids.any(|id| {
        rows.access == RowAccess::Adds || rows.assigns.iter().any(|c| c.is_name(&id.name))
    }) {
        Err("whose AUTO_INCREMENT values each shard would generate independently")
    } else {
        Ok(())
    }
}
