//! Refreshes table definitions in the catalog from the shards: on an admin command, or during the drift check
//! for tables created by an earlier version.

use crate::Cluster;
use crate::connection::connect;
use crate::refusal::refused;
use crate::shard_tables::{ShardTables, holders};
use admin_types::report::{Finding, Severity};
use catalog::{
    Catalog, Change, ChangeResult, Command, DefinitionUpdate, Rejected, ShardId, Table,
    TableDefinition, TableName,
};
use meta_client::{MetaError, Precondition};
use schema::{definition_update, difference, is_current};
use std::collections::BTreeMap;
use std::time::Duration;

/// Tables per catalog change; keeps a change well below the maximum message size.
const TABLES_PER_CHANGE: usize = 200;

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
    let what = match difference(&new.definition, known, "the catalog") {
        _ if !known.has_column_types() => "the catalog had only the column names".to_string(),
        Some(what) => what,
        None => "nothing has changed".to_string(),
    };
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
    let handle = cluster.shards.shard_or_external(shard);
    let handle = handle.ok_or_else(|| refused(format!("no account for shard {shard}")))?;
    let read = async {
        let mut conn = connect(handle.privileged_login()).await?;
        schema::read::table(&mut conn, name).await
    };
    let read: Result<_, shard::ShardError> = read.await;
    let found = read.map_err(|e| refused(e.to_string()))?;
    let found = found.ok_or_else(|| refused(format!("there is no table {name} on {shard}")))?;
    Ok(found.definition)
}

/// Completes the definitions of tables for which the catalog has only column names. Returns the new
/// definitions, and findings for tables that cannot be refreshed. Tables on unread shards are left for the
/// next run.
pub(crate) fn complete_definitions(
    catalog: &Catalog,
    shards: &BTreeMap<ShardId, ShardTables>,
) -> (Vec<DefinitionUpdate>, Vec<Finding>) {
    let (mut out, mut findings) = (Vec::new(), Vec::new());
    let tables = catalog.tables.values();
    for table in tables.filter(|t| !t.definition.has_column_types()) {
        let found = |id: ShardId| {
            let database = shards.get(&id)?.get(&table.name.database)?;
            let info = database.get(&table.name.table)?;
            Some((catalog.shard_name(id), &info.definition))
        };
        let holders = holders(catalog, &table.placement);
        let Some(found) = holders.into_iter().map(found).collect::<Option<Vec<_>>>() else {
            continue;
        };
        match definition_update(catalog, table, &found) {
            Ok(new) => out.push(new),
            Err(why) => findings.push(refresh_failed(table, why)),
        }
    }
    (out, findings)
}

fn refresh_failed(table: &Table, why: String) -> Finding {
    let subject = format!("table {}", table.name);
    let text = format!("cannot refresh the table definition: {why}");
    let advice = "the catalog has only the column names until the shards agree";
    Finding::new(Severity::Critical, subject, text, advice)
}

/// Submits new definitions in batches. If another proxy submits them first, the rest is left to the next
/// drift check.
pub(crate) async fn submit_definitions(
    cluster: &Cluster,
    epoch: u64,
    tables: Vec<DefinitionUpdate>,
) {
    let mut epoch = epoch;
    for batch in tables.chunks(TABLES_PER_CHANGE) {
        let tables = batch.to_vec();
        let change = Change::Catalog(Command::SetDefinitions { tables });
        match cluster
            .meta
            .submit("drift check", change, Some(epoch))
            .await
        {
            Ok(ChangeResult::Done { epoch: now }) => epoch = now,
            Ok(_) | Err(MetaError::Rejected(Rejected::Epoch { .. })) => return,
            Err(error) => {
                tracing::warn!(%error, "cannot store the refreshed table definitions yet");
                return;
            }
        }
    }
    if !tables.is_empty() {
        let count = tables.len();
        tracing::info!(
            count,
            "read the definitions of legacy tables from their shards"
        );
    }
}
