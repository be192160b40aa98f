//! Rows on their way into the next copies: one connection a target, and one statement at a time on each.

use crate::Trouble;
use crate::conns::Conns;
use crate::place::{Placed, Places};
use crate::table::MovingTable;
use catalog::ShardId;
use shard::{Batch, RowStream, ServerConn, ShardError, StreamEnd};
use std::cell::Cell;
use std::collections::BTreeMap;
use wire::reply::OkPacket;

/// Copies the rows of an answer; gives how many there were, or nothing if some could not be placed before a
/// server was asked: what was copied is then to be copied again, which does no harm. Sets `is_suspect`
/// if a server of the other kind may not have stored them as they are.
pub(crate) async fn copy(
    writers: &mut Conns,
    (table, places, is_suspect): (&MovingTable, &Places, &Cell<bool>),
    (source, mut rows): (&mut ServerConn, RowStream),
) -> Result<Option<u64>, Trouble> {
    let mut batches: BTreeMap<ShardId, Batch> = BTreeMap::new();
    let (mut count, mut all_known) = (0, true);
    let (mut sent, mut affected) = (0, 0);
    let mut note = |answer: Option<OkPacket>| {
        let Some(ok) = answer else { return };
        affected += ok.affected_rows;
        if ok.warnings > 0 && table.crossing.is_some() {
            is_suspect.set(true);
        }
    };
    while rows.next(source).await? {
        let shards = match places.of(table, &rows)? {
            Placed::To(shards) => shards,
            Placed::Unknown => {
                all_known = false;
                continue;
            }
        };
        count += 1;
        for shard in shards {
            let batch = batches
                .entry(shard)
                .or_insert_with(|| replace(table, &rows));
            batch.add(rows.columns(), rows.row())?;
            sent += 1;
            if batch.may_be_full() && batch.is_full_for(writers.on(shard).await?).await? {
                let conn = writers.on(shard).await?;
                note(batch.finish(conn).await?);
                batch.send(conn).await?;
            }
        }
    }
    if let Some(StreamEnd::Err(err)) = rows.end() {
        let (shard, err) = (source.shard.to_string(), err.clone());
        return Err(ShardError::Server { shard, err }.into());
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
    // REPLACE counts the rows that it takes away too. One of them may be needed still.
    if affected > sent && table.may_collide() {
        is_suspect.set(true);
    }
    Ok(all_known.then_some(count))
}

fn replace(table: &MovingTable, rows: &RowStream) -> Batch {
    let head = format!("REPLACE INTO {} ({}) VALUES ", table.next(), table.columns);
    Batch::around(head.into_bytes(), Vec::new(), rows.columns().len())
}
