//! Routes a row to its shards by the values that a server returned.

use crate::exec::backend::collation_weights;
use crate::session::ExecError;
use crate::worker::Worker;
use catalog::{Catalog, Placement, ShardId, Table};
use errors::{AvailabilityError, InsertError, NameList};
use router::bind::args::ParamRef;
use router::bind::args::collation_weights::TextKeyCache;
use router::bind::args::time_zone::SessionZone;
use router::bind::row_key::{check_write_fence, key_in_zone};
use shard::{Batch, RowStream};
use smallvec::SmallVec;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// A value with its column definition.
pub(super) type Cell<'r> = (&'r ResultColumn, Option<&'r [u8]>);

/// Splits the current row of a binary-protocol result into cells.
pub(super) fn cells(rows: &RowStream) -> Result<Vec<Cell<'_>>, Malformed> {
    let shape = RowShape {
        columns: rows.columns(),
        format: RowFormat::Binary,
    };
    let mut values = Vec::with_capacity(rows.columns().len());
    shape.each(rows.row(), |_, value| values.push(value))?;
    Ok(rows.columns().iter().zip(values).collect())
}

/// Appends a row of these values to `batch`.
pub(super) fn put_row(batch: &mut Batch, values: &[Cell<'_>]) {
    let mut bytes = 0;
    for (column, value) in values {
        batch.push(column, *value);
        bytes += value.map_or(0, <[u8]>::len);
    }
    batch.end_row(bytes);
}

/// Returns the shards that store a row: one shard, or all for a reference table. Queries a server if routing
/// needs the weight string of a key. TIMESTAMP values are local times in `zone`.
pub(super) async fn shards_of<'r>(
    worker: &Worker,
    zone: SessionZone,
    catalog: &Catalog,
    table: &Table,
    cell: impl Fn(&str) -> Option<Cell<'r>>,
) -> Result<SmallVec<[ShardId; 2]>, ExecError> {
    let mut shards = route_row(&worker.text_keys, zone, catalog, table, &cell);
    if worker.text_keys.has_misses()
        && let Some(any) = table.sharding().and_then(|s| s.shards().first())
        && collation_weights::fetch_missing(worker, catalog, *any).await
    {
        shards = route_row(&worker.text_keys, zone, catalog, table, &cell);
    }
    shards
}

fn route_row<'r>(
    text_keys: &TextKeyCache,
    zone: SessionZone,
    catalog: &Catalog,
    table: &Table,
    cell: impl Fn(&str) -> Option<Cell<'r>>,
) -> Result<SmallVec<[ShardId; 2]>, ExecError> {
    let sharding = match &table.placement {
        Placement::Single(s) | Placement::View(s) => return Ok(SmallVec::from_slice(&[*s])),
        Placement::Reference => return Ok(catalog.shards.keys().copied().collect()),
        Placement::Sharded(sharding) => sharding,
    };
    let mut values = SmallVec::<[ParamRef<'r>; 2]>::new();
    for k in &sharding.key {
        let what = "a staged row has no sharding key";
        let (column, value) = cell(&k.name).ok_or(AvailabilityError::UnexpectedState { what })?;
        values.push(ParamRef::of_cell(column, value));
    }
    let key = key_in_zone(sharding, text_keys, zone, |i| values[i]);
    let key = key.map_err(|e| InsertError::InvalidKeyValue {
        value: e.value,
        column: sharding.key[e.column].name.clone(),
        table: table.name.to_string(),
        why: e.why.0,
    })?;
    let shard = sharding.shard(&key).map_err(|_| InsertError::NoPartition {
        table: table.name.to_string(),
        values: key.iter().map(|k| format!("{k:?}")).collect::<NameList>(),
    })?;
    check_write_fence(table, &key)?;
    Ok(SmallVec::from_slice(&[shard]))
}
