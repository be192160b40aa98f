//! Creates, fills and detaches the global indexes of a job's table. Index jobs drop the detached ones, and
//! build what a statement leaves incomplete; see [`catalog::index_job`].

use super::entry::{NewEntry, entry};
use super::publication::{INDEXING, put_table};
use super::undo_logs;
use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::job::active_job::ActiveJob;
use crate::statement::sharding_rule::invalid_rule;
use crate::statement::warnings::note_index_costs;
use catalog::global_index::{GlobalIndex, IndexState};
use catalog::job::DdlPhase;
use catalog::{Catalog, ShardId, Table, TableDefinition, TableName};
use errors::{DdlError, RuleObstacle, WriteError};
use futures_util::future::{join_all, try_join_all};
use rebalance::global_index::{IndexError, backfill};
use router::plan::ddl::text::SchemaObject;
use schema::global_index::{NewIndex, plan_job_indexes, tables_of_job};
use shard::{ServerConn, ShardError};
use std::sync::Arc;
use txn::undo::driver::init_session;
use txn::undo::policy::is_set_up_ahead;
use txn::undo::setup::enable_undo_log;

/// Creates the index tables that `table` lacks, and adds their indexes to it in this state. Returns their
/// catalog entries.
pub(super) async fn create_index_tables(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    table: &mut Table,
    state: IndexState,
) -> DdlResult<Vec<Table>> {
    let catalog = cx.catalog();
    // Writers use the index of an existing table at once, and would block the creation of its triggers.
    let needs_undo_log = catalog.tables.contains_key(&table.name)
        && state == IndexState::Building
        && is_set_up_ahead(&catalog, cx.flavor());
    let create_on = async |mut new: NewIndex, shard: ShardId| {
        let mut conn = cx.connect_privileged(shard).await?;
        new.create(&mut conn).await?;
        if needs_undo_log {
            init_session(&mut conn).await?;
            // If the setup lock is busy, the first writer does this instead.
            enable_undo_log(
                &mut conn,
                &new.table.name,
                cx.host.undo_log_retention(),
                &|_| false,
            )
            .await?;
        }
        Ok::<_, ShardError>(new)
    };
    let mut created = Vec::new();
    for new in
        plan_job_indexes(&catalog, table, job.id).map_err(|why| invalid_rule(&table.name, why))?
    {
        let each = cx
            .shards_of(&new.table)
            .into_iter()
            .map(|shard| create_on(new.clone(), shard));
        let new = try_join_all(each).await?.pop().unwrap_or(new);
        let indexes = &mut Arc::make_mut(&mut table.options).global_indexes;
        indexes.push(GlobalIndex { state, ..new.index });
        created.push(new.table);
    }
    Ok(created)
}

/// Drops the hidden tables that a job has created and not entered in the catalog. No client sees a leftover,
/// and `shardctl inspect` reports it, so errors are only logged.
pub(crate) async fn discard_tables(cx: &DdlContext<'_>, job: &ActiveJob) {
    let catalog = cx.catalog();
    let database = &job.plan.subject().database;
    let discard_on = async |conn: Result<ServerConn, ShardError>| {
        let mut conn = conn?;
        let names = tables_of_job(&mut conn, database, job.id).await?;
        for name in names
            .iter()
            .filter(|name| !catalog.tables.contains_key(*name))
        {
            conn.run(&SchemaObject::Table.drop_if_exists(&name.quoted()))
                .await?;
        }
        Ok::<_, ShardError>(())
    };
    let all = async {
        let connections = job.connect_fenced(cx, &catalog.shard_ids()).await;
        let each = join_all(connections.ok()?.into_iter().map(discard_on)).await;
        each.iter().all(Result::is_ok).then_some(())
    };
    let done = tokio::time::timeout(SHORT_WAIT / 2, all).await;
    if done != Ok(Some(())) {
        tracing::warn!(job = job.id.0, "cannot drop the hidden tables of a DDL job");
    }
}

/// Drops some global indexes of a table, given by the names of their tables.
pub(super) async fn detach(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    name: &TableName,
    indexes: &[String],
) -> DdlResult {
    let table = cx
        .table(name)?
        .without_indexes(|index| indexes.contains(&index.table));
    put_table(cx, job, DdlPhase::Applying, &table, &[]).await
}

/// Gives every row of `table` its entries. `shown` is the table's name in an error.
pub(super) async fn fill(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    catalog: &Arc<Catalog>,
    table: &TableName,
    shown: &TableName,
) -> DdlResult {
    let table = catalog.tables.get(table).ok_or(DdlError::JobCancelled)?;
    let host = cx.host;
    let filling = backfill(
        host.meta().clone(),
        host.directory().clone(),
        catalog,
        table,
        job.id,
    );
    cx.interruptible(filling)
        .await?
        .map_err(|error| match error {
            IndexError::Transient(why) => {
                DdlFailure::Step(format!("building global indexes: {why}"))
            }
            IndexError::Duplicate { value, key } if cx.flavor().mariadb => {
                WriteError::DuplicateEntry { value, key }.into()
            }
            IndexError::Duplicate { value, key } => {
                let key = format!("{}.{key}", shown.table);
                WriteError::DuplicateEntry { value, key }.into()
            }
            IndexError::Unindexable(why) => {
                let table = shown.to_string();
                let why = RuleObstacle::Rule { why };
                DdlError::UnsupportedUniqueKey { table, why }.into()
            }
        })
}

/// Publishes the table with its missing indexes, and fills them while applications write. Only if that
/// `is_proof` of the keys can it fail for good.
pub(super) async fn build(cx: &DdlContext<'_>, job: &mut ActiveJob, is_proof: bool) -> DdlResult {
    match Box::pin(try_build(cx, job)).await {
        Err(failure) if !is_proof && failure.kind() == FailureKind::Rejected => {
            // Writers then search all shards, which keeps the keys unique.
            job.entry = None;
            let table = job.plan.subject();
            cx.report().warn(format!(
                "A global index of {table} is incomplete: {failure}; run shardctl index rebuild {table}"
            ));
            Ok(())
        }
        built => built,
    }
}

async fn try_build(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    let mut table = entry(cx, job).await?.table;
    if !table.has_incomplete_index() {
        return Ok(());
    }
    let before = cx.catalog();
    let created = create_index_tables(cx, job, &mut table, IndexState::Building).await?;
    job.entry = None;
    put_table(cx, job, INDEXING, &table, &created).await?;
    cx.host
        .restore_undo_logs(&before, &job.plan.scope.objects)
        .await;
    job.stop_buffering(cx).await?;
    fill(cx, job, &cx.catalog(), &table.name, &table.name).await?;
    for index in &mut Arc::make_mut(&mut table.options).global_indexes {
        index.state = IndexState::Public;
    }
    let old = cx.initial_catalog.tables.get(&table.name);
    let is_new = |name: &str| old.is_none_or(|old| old.indexed_keys().all(|key| key.name != name));
    note_index_costs(cx, &table, is_new);
    job.entry = Some(NewEntry::of(table));
    Ok(())
}

/// Gives the catalog the table's former definition, so that writers stop using the new keys before the shards
/// lose them.
pub(super) async fn withdraw(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    before: &Arc<TableDefinition>,
) -> DdlResult {
    let table = cx.catalog().without_outdated_options(Table {
        definition: before.clone(),
        ..Table::clone(&*cx.table(&job.plan.subject())?)
    });
    put_table(cx, job, DdlPhase::Applying, &table, &[]).await?;
    discard_tables(cx, job).await;
    undo_logs::disable(cx, job, false).await
}
