//! Gives the catalog and the change stream a job's change, and ends the job.

use super::catalog_refresh::{refresh_definitions, refresh_views};
use super::change_stream::{propose_with, replace_streamed};
use super::entry::{NewEntry, entry};
use super::{databases, partitions};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use crate::machine::JobProgress;
use crate::plan::Step;
use crate::plan::catalog_change::CatalogChange;
use crate::plan::write_hold::child_tables;
use catalog::job::{DdlPhase, Effect, StreamedDdl};
use catalog::{Command, ShardId, Table, TableName};
use futures_util::future::try_join_all;
use router::plan::ddl::text::SchemaObject;

/// The phase of a job whose table has its final definition in the catalog.
pub(super) const INDEXING: DdlPhase = DdlPhase::Indexing {
    added_keys: Vec::new(),
};

async fn effect_of(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult<Effect> {
    if let CatalogChange::Fixed(effect) = &job.plan.change {
        return Ok(effect.clone());
    }
    let NewEntry {
        table,
        index_tables,
    } = entry(cx, job).await?;
    Ok(Effect::put_indexed_table(&table, &index_tables))
}

/// Returns the command that follows renamed columns in the unenforced foreign keys of other tables.
fn renamed_references(cx: &DdlContext<'_>, job: &ActiveJob) -> Option<Command> {
    let CatalogChange::AlteredTable(altered) = &job.plan.change else {
        return None;
    };
    let table = job.plan.subject();
    let renames = altered.foreign_keys.as_ref()?.renames.clone();
    let is_referenced = cx
        .catalog()
        .unenforced_keys()
        .any(|(_, key)| key.table == table);
    (is_referenced && !renames.is_empty())
        .then_some(Command::RenameReferencedColumns { table, renames })
}

/// Stores a table and its new index tables in the catalog while the job goes on, and waits until all writers
/// use them.
pub(super) async fn put_table(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    phase: DdlPhase,
    table: &Table,
    index_tables: &[Table],
) -> DdlResult {
    let effect = Effect::put_indexed_table(table, index_tables);
    Box::pin(refresh_views(cx, job, &effect)).await?;
    let id = job.id;
    let epoch = job
        .propose(
            cx,
            Command::AdvanceJob {
                job: id,
                phase,
                effect,
            },
        )
        .await?
        .epoch;
    cx.await_epoch(epoch, &job.plan.scope.objects).await
}

/// Publishes the change, and ends the job's hold unless the rows must follow.
pub(super) async fn publish(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    after: &JobProgress,
) -> DdlResult {
    let effect = effect_of(cx, job).await?;
    Box::pin(refresh_views(cx, job, &effect)).await?;
    let phase = match job.plan.change {
        CatalogChange::AlteredTable(_) => INDEXING,
        _ => DdlPhase::Applying,
    };
    let mut commands = vec![Command::AdvanceJob {
        job: job.id,
        phase,
        effect,
    }];
    commands.extend(renamed_references(cx, job));
    job.progress.clone_from(after);
    let statement = job.streamed.statement.clone();
    let mut left = StreamedDdl::default();
    if job.plan.steps.contains(&Step::RepublishRows) {
        left.held.clone_from(&job.streamed.held);
    }
    let epoch = replace_streamed(cx, job, left, commands, statement)
        .await?
        .epoch;
    // The step is complete in the catalog, so it must not fail any more. The next one waits for the proxies
    // again if it has to.
    if let Err(failure) = cx.await_epoch(epoch, &job.plan.scope.objects).await {
        tracing::warn!(job = job.id.0, %failure, "a statement may still use the former definition");
    }
    Ok(())
}

/// Ends the job.
pub(super) async fn finish(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    after: &JobProgress,
) -> DdlResult {
    let plan = job.plan.clone();
    if plan.change == CatalogChange::Partitions {
        return partitions::finish(cx, job).await;
    }
    let is_altered = matches!(plan.change, CatalogChange::AlteredTable(_));
    let is_published = plan.steps.contains(&Step::Publish);
    let effect = if is_published && !is_altered {
        Effect::Nothing
    } else {
        effect_of(cx, job).await?
    };
    if is_altered {
        detach_lost_indexes(cx, job).await?;
    }
    let references = renamed_references(cx, job).filter(|_| !is_published);
    end_job(cx, job, after, effect.clone(), references).await?;
    // The server also renames the columns and the generated names in foreign keys.
    let changed = match &effect {
        Effect::Rename(pairs) => Vec::from_iter(pairs.iter().map(|(_, to)| to.clone())),
        _ if is_altered => vec![plan.subject()],
        _ => Vec::new(),
    };
    let mut stale = child_tables(&cx.catalog(), &changed);
    stale.extend(changed.into_iter().filter(|_| !is_altered));
    refresh_definitions(cx, &stale).await;
    if let Effect::DropDatabase(name) = &effect {
        databases::revoke(cx, job, name).await;
    }
    Ok(())
}

/// An index table is dropped once the job has ended, so no writer may be using it by then.
async fn detach_lost_indexes(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    let table = entry(cx, job).await?.table;
    let is_lost = |name: TableName| table.index_tables().all(|kept| kept != name);
    let loses_index = cx
        .find(&table.name)
        .is_some_and(|old| old.index_tables().any(is_lost));
    if loses_index && !cx.requester.is_under_locks {
        put_table(cx, job, INDEXING, &table, &[]).await?;
    }
    Ok(())
}

async fn end_job(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    after: &JobProgress,
    effect: Effect,
    other: Option<Command>,
) -> DdlResult {
    Box::pin(refresh_views(cx, job, &effect)).await?;
    let before = cx.catalog();
    let objects = job.plan.scope.objects.clone();
    // Undo triggers name the indexes of foreign keys, and a new index can replace one of those.
    let has_keys = |name: &TableName| {
        before
            .tables
            .get(name)
            .is_some_and(|t| !t.definition.foreign_keys.is_empty())
    };
    let keeps_undo_logs = job
        .stage(cx)
        .is_some_and(|stage| stage.unbuffered() == catalog::job::AlterStage::Online)
        && !objects.iter().any(has_keys)
        && child_tables(&before, &objects).is_empty();
    if !keeps_undo_logs {
        cx.report().outdated_undo_logs.extend_from_slice(&objects);
    }
    let mut commands = Vec::from_iter(other);
    commands.push(Command::FinishJob {
        job: job.id,
        effect,
    });
    job.progress.clone_from(after);
    let statement = job.streamed.statement.clone();
    let epoch = propose_with(cx, job, commands, statement).await?.epoch;
    if let Some(finished) = before.jobs.get(&job.id) {
        cx.host.mark_schema_change(finished);
    }
    cx.await_propagation(epoch).await;
    cx.report().changed.extend(objects);
    job.lock.release(cx).await;
    Ok(())
}

/// Ends the job of a CREATE OR REPLACE VIEW by dropping the view.
pub(super) async fn drop_unusable_view(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    after: &JobProgress,
) -> DdlResult {
    let name = job.plan.subject();
    let sql = SchemaObject::View.drop_if_exists(&name.quoted());
    let drop_on =
        async |shard: &ShardId| cx.connect_privileged(*shard).await?.run_logged(&sql).await;
    try_join_all(job.plan.scope.shards.iter().map(drop_on)).await?;
    if let Some(statement) = &mut job.streamed.statement {
        statement.text = sql;
    }
    let mut done = after.clone();
    done.shards
        .iter_mut()
        .for_each(|(_, progress)| *progress = catalog::ShardProgress::Done);
    end_job(cx, job, &done, Effect::DropTables(vec![name]), None).await
}
