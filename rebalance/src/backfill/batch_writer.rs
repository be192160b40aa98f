//! Writes rows into the shadow tables in batches, with one connection per target shard and one statement in
//! flight on each.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use crate::model::row_placement::{Destination, RowPlacer};
use crate::server::connections::ShardConns;
use catalog::ShardId;
use shard::{Batch, RowStream, ServerConn};
use std::cell::Cell;
use std::collections::BTreeMap;
use wire::reply::OkPacket;

/// Copies the rows of a result and returns their count. Returns `None` if some rows need collation weights to
/// be placed; the caller then repeats the copy, which is idempotent. Sets `needs_verification` if a target
/// may not have stored the rows unchanged.
pub(crate) async fn copy(
    writers: &mut ShardConns,
    table: &MovingTable,
    placer: &RowPlacer,
    needs_verification: &Cell<bool>,
    source: &mut ServerConn,
    mut rows: RowStream,
    verb: &str,
) -> Result<Option<u64>, ReshardError> {
    let mut batches: BTreeMap<ShardId, Batch> = BTreeMap::new();
    let mut count = 0;
    let mut all_known = true;
    let mut sent = 0;
    let mut affected = 0;
    let mut note = |response: Option<OkPacket>| {
        let Some(ok) = response else { return };
        affected += ok.affected_rows;
        if ok.warnings > 0 && table.cross_engine.is_some() {
            needs_verification.set(true);
        }
    };
    while rows.next_row(source).await? {
        let shards = match placer.of(table, &rows)? {
            Destination::To(shards) if shards.iter().any(|s| table.stays_on(*s)) => continue,
            Destination::To(shards) => shards,
            Destination::Unknown => {
                all_known = false;
                continue;
            }
        };
        count += 1;
        for shard in shards {
            let batch = batches
                .entry(shard)
                .or_insert_with(|| new_batch(verb, table, &rows));
            batch.add(rows.columns(), rows.row())?;
            sent += 1;
            if batch.may_be_full() && batch.is_full_for(writers.on(shard).await?).await? {
                let conn = writers.on(shard).await?;
                note(batch.finish(conn).await?);
                batch.send(conn).await?;
            }
        }
    }
    for (shard, batch) in &mut batches {
        let conn = writers.on(*shard).await?;
        note(batch.finish(conn).await?);
        batch.send(conn).await?;
    }
    for (shard, mut batch) in batches {
        let conn = writers.on(shard).await?;
        note(batch.finish(conn).await?);
        batch.close(conn);
    }
    // REPLACE also counts the rows that it deletes, and one of those may have been a different row.
    if affected > sent && table.may_displace() {
        needs_verification.set(true);
    }
    Ok(all_known.then_some(count))
}

fn new_batch(verb: &str, table: &MovingTable, rows: &RowStream) -> Batch {
    let head = format!(
        "{verb} INTO {} ({}) VALUES ",
        table.shadow_sql(),
        table.columns
    );
    Batch::from_parts(head.into_bytes(), Vec::new(), rows.columns().len())
}
