//! Renames tables into place on an external server. Unlike on shards, this happens after the catalog has
//! committed the cutover: the server's applications write to whichever table has the name, and an aborted
//! attempt would lose those writes. No proxy serves these tables, so no statement waits for the rename.

use crate::ReshardError;
use crate::ddl::foreign_keys;
use crate::model::table_names::Layout;
use crate::progress::ProgressReporter;
use crate::server::connections::{Role, Servers};
use catalog::table_record::PlacementRecord;
use catalog::{Catalog, Reshard, ShardId, Table, TableName};
use schema::size::table_size;
use shard::ServerConn;
use std::time::Duration;
use supervisor::Backoff;

/// How long a job retries an external server after cutover before it may end without that server.
const EXTERNAL_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Returns the tables that the catalog places on an external server, each with its shadow table's name.
fn pending_renames<'c>(
    servers: &Servers,
    catalog: &'c Catalog,
    reshard: &Reshard,
    external: ShardId,
) -> Vec<(&'c Table, TableName)> {
    let mut out = Vec::new();
    for moved in &reshard.spec.tables {
        let is_there =
            |t: &&Table| catalog.external_server_of(&t.placement).map(|g| g.id) == Some(external);
        let table = catalog.tables.get(&moved.name).map(|t| &**t);
        let copy = if moved.after == PlacementRecord::Single(external) {
            Layout::New
        } else {
            Layout::Old
        };
        out.extend(
            table
                .filter(is_there)
                .map(|t| (t, copy.name(servers.job, t.id))),
        );
    }
    out
}

/// Renames the pending tables on one server; idempotent. Must not run while statements are buffered.
pub(crate) async fn rename_on(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
    external: ShardId,
    conn: &mut ServerConn,
) -> Result<(), ReshardError> {
    let mut waiting = Vec::new();
    for (table, copy) in pending_renames(servers, catalog, reshard, external) {
        if table_size(conn, &copy).await?.is_some() {
            waiting.push((table, copy));
        }
    }
    if waiting.is_empty() {
        return Ok(());
    }
    let copies: Vec<_> = waiting.iter().map(|(t, copy)| (&t.name, copy)).collect();
    for (table, copy) in &waiting {
        foreign_keys::add_before_rename(conn, copy, &table.definition.foreign_keys, &copies)
            .await?;
    }
    let pairs = copies.iter();
    let pairs = pairs.map(|(name, copy)| format!("{} TO {}", copy.quoted(), name.quoted()));
    let pairs = Vec::from_iter(pairs).join(", ");
    conn.run(&format!("RENAME TABLE {pairs}")).await?;
    for (table, _) in waiting {
        let keys = &table.definition.foreign_keys;
        if !keys.is_empty() {
            foreign_keys::restore(conn, &table.name, keys).await?;
        }
    }
    Ok(())
}

/// Renames the pending tables on every external server that has any.
pub(crate) async fn rename_on_all(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
) -> Result<(), ReshardError> {
    for external in catalog.external_servers.keys() {
        if !pending_renames(servers, catalog, reshard, *external).is_empty() {
            let mut conn = servers.open(*external, Role::Cutover).await?;
            rename_on(servers, catalog, reshard, *external, &mut conn).await?;
        }
    }
    Ok(())
}

/// Retries [`rename_on_all`] right after a cutover. A job can end without an unreachable external server, and
/// ends immediately after a rollback, so a short outage must not leave the tables without their names.
pub(crate) async fn rename_with_retries(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
    report: &ProgressReporter,
) {
    let mut retries = Backoff::fixed(RETRY_PAUSE).within(EXTERNAL_TIMEOUT);
    while let Err(error) = rename_on_all(servers, catalog, reshard).await {
        report.publish_error(&error).await;
        if servers.check_driver().await.is_err() || !retries.wait().await {
            return;
        }
    }
}
