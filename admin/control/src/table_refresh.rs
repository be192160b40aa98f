//! Refreshes a table's definition in the catalog from its shards, on an admin command.

use crate::Cluster;
use crate::connection::connect;
use crate::refusal::refused;
use crate::shard_tables::holders;
use catalog::{Catalog, ChangeResult, Command, Rejected, TableDefinition, TableName};
use meta_client::{MetaError, Precondition};
use rebalance::ddl::views::{refresh_views, set_definitions};
use schema::{definition_update, difference, is_current};
use std::time::Duration;

/// Maximum number of attempts while the table is being changed concurrently.
const TRIES_MAX: u32 = 5;

/// How long to wait for concurrent catalog changes to arrive.
const CATALOG_WAIT: Duration = Duration::from_secs(2);

/// A request to refresh one table's definition.
pub(crate) struct RefreshParams {
    pub(crate) table: TableName,
    /// The requesting user, for the audit log.
    pub(crate) who: String,
    /// Report what would change; change nothing.
    pub(crate) dry_run: bool,
}

/// Replaces a table's definition in the catalog with that on its shards, if they agree. The notes describe
/// what changed.
pub(crate) async fn refresh(
    cluster: &Cluster,
    request: &RefreshParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    let mut tries = 1;
    loop {
        let catalog = cluster.catalog();
        match refresh_at(cluster, &catalog, request).await {
            // Read the table again, so that a stale definition is never stored.
            Err(MetaError::Rejected(Rejected::Epoch { now, .. })) if tries < TRIES_MAX => {
                tries += 1;
                let mut updates = cluster.meta.watch();
                let known = updates.wait_for(|c| c.epoch >= now);
                // On a timeout, the next attempt reports the conflict.
                let _ = tokio::time::timeout(CATALOG_WAIT, known).await;
            }
            Ok(done) if !request.dry_run => {
                let table = std::slice::from_ref(&request.table);
                let views = refresh_views(&cluster.meta, &cluster.shards, table, set_definitions);
                let failed = |why| refused(format!("cannot refresh the table's views: {why}"));
                return views.await.map(|()| done).map_err(failed);
            }
            done => return done,
        }
    }
}

async fn refresh_at(
    cluster: &Cluster,
    catalog: &Catalog,
    request: &RefreshParams,
) -> Result<(ChangeResult, Vec<String>), MetaError> {
    let name = &request.table;
    let Some(table) = catalog.tables.get(name) else {
        return Err(Rejected::Missing(format!("table {name}")).into());
    };
    let mut found: Vec<(&str, TableDefinition)> = Vec::new();
    for id in holders(catalog, &table.placement) {
        let shard = catalog.shard_name(id);
        found.push((shard, read(cluster, shard, name).await?));
    }
    let borrowed: Vec<_> = found.iter().map(|(shard, d)| (*shard, d)).collect();
    let new = definition_update(catalog, table, &borrowed)
        .map_err(|why| refused(format!("cannot refresh {name}: {why}")))?;
    let known = &table.definition;
    let what = difference(&new.definition, known, "the catalog");
    let what = what.unwrap_or_else(|| "nothing has changed".to_string());
    let epoch = catalog.epoch;
    if request.dry_run || new.definition == *known {
        return Ok((ChangeResult::Done { epoch }, vec![what]));
    }
    let premise = Precondition {
        epoch,
        holds: |now: &Catalog| is_current(&new, catalog, now),
        timeout: CATALOG_WAIT,
    };
    let tables = vec![new.clone()];
    let command = Command::SetDefinitions { tables };
    let changed = premise.propose(&*cluster.meta, &request.who, command);
    let epoch = changed.await?.epoch;
    Ok((ChangeResult::Done { epoch }, vec![what]))
}

async fn read(
    cluster: &Cluster,
    shard: &str,
    name: &TableName,
) -> Result<TableDefinition, MetaError> {
    let handle = cluster.shard_handle(shard)?;
    let read = async {
        let mut conn = connect(handle.privileged_login()).await?;
        schema::read::table(&mut conn, name).await
    };
    let read: Result<_, shard::ShardError> = read.await;
    let found = read.map_err(refused)?;
    let found = found.ok_or_else(|| refused(format!("there is no table {name} on {shard}")))?;
    Ok(found.definition)
}
