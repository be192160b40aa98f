//! Refreshes the catalog's definitions of tables that a statement changes indirectly: through the parent
//! table of a foreign key, or as views of a table.

use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::job::active_job::ActiveJob;
use catalog::job::Effect;
use catalog::{Catalog, Command, DefinitionUpdate, Rejected, Table, TableName, TableRecord};
use meta_client::{MetaError, Precondition};
use schema::is_current;

/// The maximum number of attempts while other sessions change the same tables.
const TRIES_MAX: u32 = 5;

/// Reloads the column types of the views over the tables that `effect` is about to create, change or rename.
pub(super) async fn refresh_views(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    effect: &Effect,
) -> DdlResult {
    let has_new_columns = |new: &&TableRecord| {
        let known = cx.find(&new.name);
        known.is_none_or(|old| old.definition.columns != new.definition.columns)
    };
    let changed = |tables: &[TableRecord]| {
        Vec::from_iter(
            tables
                .iter()
                .filter(has_new_columns)
                .map(|t| t.name.clone()),
        )
    };
    let tables = match effect {
        Effect::PutTable(table) => changed(std::slice::from_ref(&**table)),
        Effect::PutTables(tables) => changed(tables),
        Effect::Rename(pairs) => pairs.iter().map(|(_, to)| to.clone()).collect(),
        _ => return Ok(()),
    };
    let phase = job.phase(cx);
    // Unlike SetDefinitions, this also changes a view whose other tables are being resharded.
    let command = |views: &[Table]| {
        job.as_owner(Command::AdvanceJob {
            job: job.id,
            phase: phase.clone(),
            effect: Effect::PutTables(views.iter().map(TableRecord::from).collect()),
        })
    };
    let host = cx.host;
    let refreshed =
        rebalance::ddl::views::refresh_views(host.meta(), host.directory(), &tables, command);
    let failure = |why| DdlFailure::Step(format!("reading the columns of dependent views: {why}"));
    refreshed.await.map_err(failure)
}

/// Reloads table definitions from the shards into the catalog. The DDL has already been applied, so a failure
/// is only a warning.
pub(crate) async fn refresh_definitions(cx: &DdlContext<'_>, names: &[TableName]) {
    if let Err(why) = try_refresh_definitions(cx, names).await {
        tracing::warn!(why, "cannot refresh a table definition in the catalog");
        cx.report().warn(format!(
            "the DDL was applied, but the catalog is outdated; run `shardctl table refresh`: {why}"
        ));
    }
}

async fn try_refresh_definitions(cx: &DdlContext<'_>, names: &[TableName]) -> Result<(), String> {
    for _ in 0..TRIES_MAX {
        let catalog = cx.catalog();
        let mut tables = Vec::new();
        let mut read = Ok(());
        for name in names {
            match definition_update(cx, &catalog, name).await {
                Ok(new) => tables.extend(new),
                Err(why) => read = Err(format!("{name}: {why}")),
            }
        }
        if tables.is_empty() {
            return read;
        }
        let precondition = Precondition {
            epoch: catalog.epoch,
            holds: |now: &Catalog| tables.iter().all(|t| is_current(t, &catalog, now)),
            timeout: SHORT_WAIT,
        };
        let tables = tables.clone();
        let command = Command::SetDefinitions { tables };
        match precondition
            .propose(&**cx.host.meta(), &cx.requester.user_name, command)
            .await
        {
            Ok(now) => {
                cx.host.set_catalog(now);
                return read;
            }
            Err(MetaError::Rejected(Rejected::Epoch { now, .. })) => {
                let mut updates = cx.host.meta().watch();
                let arrived = async { updates.wait_for(|c| c.epoch >= now).await.is_ok() };
                let _ = tokio::time::timeout(SHORT_WAIT, arrived).await;
                cx.latest_catalog();
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Err("other sessions keep changing the table".to_string())
}

/// Reads a table's definition from its shard; `None` if the catalog is already up to date.
async fn definition_update(
    cx: &DdlContext<'_>,
    catalog: &Catalog,
    name: &TableName,
) -> Result<Option<DefinitionUpdate>, String> {
    let Some(table) = catalog.tables.get(name) else {
        return Ok(None);
    };
    let Some(shard) = cx.shards_of(table).first().copied() else {
        return Ok(None);
    };
    let read = cx.read_definition(shard, name).await;
    let found = read.map_err(|_| "its shard does not respond".to_string())?;
    let new = schema::definition_update(catalog, table, &[(catalog.shard_name(shard), &found)]);
    let new = new.map_err(|e| e.to_string())?;
    Ok((new.definition != table.definition).then_some(new))
}
