//! A guest gets its tables when the catalog has decided, and not during the attempt as shards do: its
//! applications write to whatever has the name, and an attempt that is given up would take that away again.
//! No proxy serves these tables, so nothing waits for it.

use crate::Trouble;
use crate::conns::{Role, Servers};
use crate::foreign;
use crate::names::{Copy, quoted};
use crate::progress::Reporter;
use catalog::record::PlacementRecord;
use catalog::{Catalog, Reshard, ShardId, Table, TableName};
use schema::size::of_table;
use shard::ServerConn;
use std::time::Duration;
use tokio::time::Instant;

/// How long a job that has switched waits for a guest, before it may end without it.
const GUEST_TIME: Duration = Duration::from_secs(300);
const GUEST_PAUSE: Duration = Duration::from_millis(500);

/// Tables that the catalog has on a guest, each with the name that it has there until it has arrived.
fn due<'c>(
    (servers, catalog): (&Servers, &'c Catalog),
    reshard: &Reshard,
    guest: ShardId,
) -> Vec<(&'c Table, TableName)> {
    let mut out = Vec::new();
    for moved in &reshard.asked.tables {
        let is_there = |t: &&Table| catalog.guest_of(&t.placement).map(|g| g.id) == Some(guest);
        let table = catalog.tables.get(&moved.name).map(|t| &**t);
        let copy = match moved.after == PlacementRecord::Single(guest) {
            true => Copy::New,
            false => Copy::Old,
        };
        out.extend(
            table
                .filter(is_there)
                .map(|t| (t, copy.name(servers.job, t.id))),
        );
    }
    out
}

/// Gives them their names on one server, unless that is done. Not while the tables are held.
pub(crate) async fn on(
    of: (&Servers, &Catalog),
    reshard: &Reshard,
    (guest, conn): (ShardId, &mut ServerConn),
) -> Result<(), Trouble> {
    let mut waiting = Vec::new();
    for (table, copy) in due(of, reshard, guest) {
        if of_table(conn, &copy).await?.is_some() {
            waiting.push((table, copy));
        }
    }
    if waiting.is_empty() {
        return Ok(());
    }
    let copies: Vec<_> = waiting.iter().map(|(t, copy)| (&t.name, copy)).collect();
    for (table, copy) in &waiting {
        foreign::give_ahead(conn, copy, &table.definition.foreign_keys, &copies).await?;
    }
    let pairs = copies.iter();
    let pairs = pairs.map(|(name, copy)| format!("{} TO {}", quoted(copy), quoted(name)));
    let pairs = Vec::from_iter(pairs).join(", ");
    conn.run(&format!("RENAME TABLE {pairs}")).await?;
    for (table, _) in waiting {
        let keys = &table.definition.foreign_keys;
        if !keys.is_empty() {
            foreign::give_back(conn, &table.name, keys).await?;
        }
    }
    Ok(())
}

/// The same on every guest that has some.
pub(crate) async fn on_all(of: (&Servers, &Catalog), reshard: &Reshard) -> Result<(), Trouble> {
    let (servers, catalog) = of;
    for guest in catalog.guests.keys() {
        if !due(of, reshard, *guest).is_empty() {
            let mut conn = servers.open(*guest, Role::Switch).await?;
            on(of, reshard, (*guest, &mut conn)).await?;
        }
    }
    Ok(())
}

/// Right behind a switch. A job ends without a guest that does not answer, and one that has switched back
/// ends at once: a short outage must not leave the tables without their names.
pub(crate) async fn insist(of: (&Servers, &Catalog), reshard: &Reshard, report: &Reporter) {
    let until = Instant::now() + GUEST_TIME;
    while let Err(trouble) = on_all(of, reshard).await {
        report.trouble(&trouble).await;
        if Instant::now() > until || of.0.check_driver().await.is_err() {
            return;
        }
        tokio::time::sleep(GUEST_PAUSE).await;
    }
}
