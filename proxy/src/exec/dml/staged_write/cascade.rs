//! Accounts for cascading deletes. Rows reach their shards in the statement's ORDER BY order, which unique
//! and foreign keys may require.

use crate::session::ExecError;
use catalog::Table;
use errors::WriteError;
use router::plan::dml::staged_write::{CascadeHandling, ChangeOrder};

/// Returns how many of the rows to delete a cascade had already deleted.
pub(super) fn cascaded(
    order: &ChangeOrder,
    table: &Table,
    (expected, deleted): (u64, u64),
) -> Result<u64, ExecError> {
    let table = || table.name.to_string();
    match (order.cascaded, expected.checked_sub(deleted)) {
        (_, Some(0)) => Ok(0),
        (CascadeHandling::NotCounted, Some(taken)) => Ok(taken),
        // At least the first row existed, so repeating the statement terminates.
        (CascadeHandling::Replaced, Some(taken)) if deleted > 0 => Ok(taken),
        (CascadeHandling::Refused, Some(_)) => {
            Err(WriteError::StagedOrder { table: table() }.into())
        }
        _ => Err(WriteError::StagedRowsMissing { table: table() }.into()),
    }
}
