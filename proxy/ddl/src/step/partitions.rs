//! The steps of a partition job (see [`catalog::partition_job`]).

use super::expiry::{ExpiringRows, expiry_engine};
use super::partition_rows::{
    connect_for_rows, has_affected_rows, is_written_by_trigger, retry_on_locks,
};
use crate::SHORT_WAIT;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::job::active_job::ActiveJob;
use crate::plan::shard_statement::DdlAccount;
use catalog::partition_job::{PartitionChange, PartitionCommand};
use catalog::{Command, ShardId, ShardProgress};
use errors::{DdlError, PartitionError};
use futures_util::future::try_join_all;
use schema::partition::plan::{affected_rows, child_tables};
use schema::partition::rows;

fn change_of(cx: &DdlContext<'_>, job: &ActiveJob) -> DdlResult<PartitionChange> {
    let catalog = cx.catalog();
    let task = catalog
        .jobs
        .get(&job.id)
        .and_then(|job| job.partition_job());
    Ok(PartitionChange::clone(
        &task.ok_or(DdlError::JobCancelled)?.change,
    ))
}

/// Checks that the rows of the job's first table may be deleted from the emptied partitions.
pub(super) async fn check(cx: &DdlContext<'_>, job: &ActiveJob) -> DdlResult {
    let change = change_of(cx, job)?;
    let catalog = cx.catalog();
    let table = cx.table(&job.plan.subject())?;
    for child in child_tables(&catalog, &table) {
        if has_affected_rows(cx, child, &change).await? {
            return Err(PartitionError::PartitionReferenced {
                table: table.name.to_string(),
                child: child.name.to_string(),
                remedy: "truncate the partition in that table first",
            }
            .into());
        }
    }
    for shard in affected_rows(&table, &change).keys() {
        if rows::is_system_versioned(&mut connect_for_rows(cx, *shard).await?, &table.name).await? {
            let why = "it is system-versioned, and would keep the rows as history".to_string();
            let table = table.name.to_string();
            return Err(PartitionError::UnsupportedPartitionChange { table, why }.into());
        }
    }
    Ok(())
}

async fn record(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    shards: &[ShardId],
    progress: ShardProgress,
) -> DdlResult {
    let command = |shard: &ShardId| Command::Progress {
        job: job.id,
        shard: *shard,
        progress: progress.clone(),
    };
    let commands = Command::JobSteps(shards.iter().map(command).collect());
    job.propose(cx, commands).await.map(drop)
}

/// Deletes the rows of the job's first table from the emptied partitions.
pub(super) async fn delete_rows(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    let table = cx.table(&job.plan.subject())?;
    let affected = affected_rows(&table, &change_of(cx, job)?);
    let shards = Vec::from_iter(affected.keys().copied());
    // Only the connection that holds this named lock deletes the job's rows on its shard.
    let lock = format!("partition job {} {}", cx.catalog().cluster, job.id.0);
    let connect = async |shard: &ShardId| {
        let mut conn = connect_for_rows(cx, *shard).await?;
        retry_on_locks(cx, async || {
            Ok(conn.get_lock(&lock, 1).await?.then_some(()))
        })
        .await?;
        Ok::<_, DdlFailure>(conn)
    };
    let mut conns = try_join_all(shards.iter().map(connect)).await?;
    // This proves that this proxy owns the job, after any former owner's connection has ended. So nothing is
    // deleted after a later owner has lifted the fence.
    let deleting = ShardProgress::Sent {
        last: "deleting rows".to_string(),
        before: None,
    };
    record(cx, job, &shards, deleting).await?;
    let engine = expiry_engine(cx, job.id, shards.clone());
    let each = affected
        .iter()
        .zip(&mut conns)
        .map(|((shard, condition), conn)| {
            let rows = ExpiringRows {
                job: job.id,
                table: &table,
                shard: *shard,
                condition,
            };
            rows.delete(cx, &engine, conn)
        });
    if let Err(failure) = cx
        .interruptible(try_join_all(each))
        .await
        .and_then(|done| done)
    {
        // The server would otherwise complete a DELETE after a cancellation has lifted the fence.
        for (shard, conn) in shards.iter().zip(&conns) {
            if let Ok(login) = cx.login(*shard, DdlAccount::Management) {
                // A later attempt waits for the connection's named lock instead.
                let _ = tokio::time::timeout(SHORT_WAIT, shard::kill_query(&login, conn.thread_id))
                    .await;
            }
        }
        return Err(failure);
    }
    record(cx, job, &shards, ShardProgress::Done).await
}

/// Publishes the new partitions, unless a table has rows that they would not find.
pub(super) async fn publish(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    let change = change_of(cx, job)?;
    let objects = job.plan.scope.objects.clone();
    let is_drop = !change.emptied.is_empty();
    let mut user = None;
    // A trigger may write a table after its search, but not once its own table was found empty.
    let again = objects
        .iter()
        .filter(|table| is_written_by_trigger(cx, table));
    let tables = objects.iter().skip(usize::from(is_drop)).chain(again);
    for table in Vec::from_iter(tables.filter_map(|name| cx.find(name))) {
        if !table.is_view() && has_affected_rows(cx, &table, &change).await? {
            user = Some(table.name.clone());
            break;
        }
    }
    match user.or(cx.latest_catalog().other_group_member(&objects)) {
        Some(other) if is_drop => {
            let table = job.plan.subject();
            cx.report().warn(format!(
                "The rows of {table} were deleted, but the partitions remain, because {other} in the same \
                 table group still uses them; run the statement for that table too"
            ));
            Ok(())
        }
        Some(other) => Err(DdlFailure::PartitionsInUse(other)),
        None => job
            .propose(cx, Command::Partition(PartitionCommand::Publish(job.id)))
            .await
            .map(drop),
    }
}

pub(super) async fn finish(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    // A proxy with the old partitions would not read the rows that the fence still keeps out.
    cx.await_epoch(cx.catalog().epoch, &[]).await?;
    let epoch = job
        .propose(cx, Command::Partition(PartitionCommand::Finish(job.id)))
        .await?
        .epoch;
    cx.await_propagation(epoch).await;
    job.lock.release(cx).await;
    Ok(())
}
