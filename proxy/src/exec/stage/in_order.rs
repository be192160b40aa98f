//! Rows reach their shards in the order of the statement's ORDER BY, as its unique and foreign keys may need.

use crate::session::Stop;
use catalog::Table;
use errors::WriteError;
use router::plan::staged::{Cascaded, ChangeOrder};

/// Of rows that were to be deleted, how many a cascade has taken first.
pub(super) fn cascaded(
    order: &ChangeOrder,
    table: &Table,
    (expected, deleted): (u64, u64),
) -> Result<u64, Stop> {
    let table = || table.name.to_string();
    match (order.cascaded, expected.checked_sub(deleted)) {
        (_, Some(0)) => Ok(0),
        (Cascaded::NotCounted, Some(taken)) => Ok(taken),
        // The first row at least was there, so running the statement again comes to an end.
        (Cascaded::Replaced, Some(taken)) if deleted > 0 => Ok(taken),
        (Cascaded::Refused, Some(_)) => Err(WriteError::StagedOrder { table: table() }.into()),
        _ => Err(WriteError::StagedLost { table: table() }.into()),
    }
}
