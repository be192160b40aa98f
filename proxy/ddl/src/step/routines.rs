//! The steps for triggers, and for the routines that the catalog has, which exist on every shard.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use crate::machine::JobAttempt;
use catalog::routine::{RoutineId, StoredRoutine};
use catalog::{Command, ShardId, TableName};
use errors::DdlError;
use futures_util::future::try_join_all;
use schema::routine::{RoutineSync, lock};

/// Takes the routine lock, which a first attempt's statement holds already.
async fn lock_routines(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    if job.attempt != JobAttempt::First && job.routine_lock.is_none() {
        job.routine_lock = Some(lock(cx.host.directory(), &cx.catalog()).await?);
    }
    Ok(())
}

/// Marks a routine as changing, and waits for its running calls.
pub(super) async fn suspend(cx: &DdlContext<'_>, job: &mut ActiveJob, id: &RoutineId) -> DdlResult {
    lock_routines(cx, job).await?;
    let changing = StoredRoutine {
        id: id.clone(),
        definition: None,
    };
    let epoch = job
        .propose(cx, Command::PutRoutines(vec![changing]))
        .await?
        .epoch;
    cx.await_epoch(epoch, &[id.barrier_name()]).await
}

/// Copies a routine, or its absence, from the job's shard to the other shards and to the catalog.
pub(super) async fn copy(cx: &DdlContext<'_>, job: &mut ActiveJob, id: &RoutineId) -> DdlResult {
    lock_routines(cx, job).await?;
    let catalog = cx.catalog();
    let source = *job
        .plan
        .scope
        .shards
        .first()
        .ok_or_else(router::plan::no_shards)?;
    let mut sync = RoutineSync::new(cx.host.directory(), &catalog);
    sync.add_routines(source, vec![id.clone()]).await?;
    check_blockers(&sync, id)?;
    let routines = sync.routines();
    let command = if routines.is_empty() {
        sync.uninstall(id).await?;
        Command::DropRoutine(id.clone())
    } else {
        sync.install().await?;
        Command::PutRoutines(routines)
    };
    job.propose(cx, command).await.map(drop)
}

/// Installs the routines that were found, adds them to the catalog, and waits for their unrouted calls. The
/// caller holds the routine lock.
pub(crate) async fn install(cx: &DdlContext<'_>, sync: &mut RoutineSync<'_>) -> DdlResult {
    let routines = sync.routines();
    if routines.is_empty() {
        return Ok(());
    }
    sync.install().await?;
    let names: Vec<_> = routines.iter().map(|r| r.id.name.clone()).collect();
    let epoch = cx.propose(Command::PutRoutines(routines)).await?.epoch;
    cx.await_epoch(epoch, &names).await
}

pub(crate) fn check_blockers(sync: &RoutineSync<'_>, id: &RoutineId) -> Result<(), DdlError> {
    if sync.blockers.is_empty() {
        return Ok(());
    }
    Err(DdlError::RoutineDependents {
        routine: id.to_string(),
        objects: sync.blockers.iter().collect(),
    })
}

/// The table from which a trigger is dropped.
#[derive(Clone, Copy)]
pub(crate) enum TriggerHost<'a> {
    Table(&'a TableName),
    /// The table of this trigger, which is not in the catalog.
    TableOf(&'a TableName),
}

pub(super) async fn reload_triggers_of_job(cx: &DdlContext<'_>, job: &ActiveJob) -> DdlResult {
    reload_triggers(
        cx,
        &job.plan.scope.shards,
        TriggerHost::Table(&job.plan.subject()),
    )
    .await
}

/// Runs [`shard::ServerConn::reload_triggers`] on each shard.
pub(crate) async fn reload_triggers(
    cx: &DdlContext<'_>,
    shards: &[ShardId],
    host: TriggerHost<'_>,
) -> DdlResult {
    if !cx.flavor().mariadb {
        return Ok(());
    }
    let reload = async |shard: &ShardId| {
        let mut conn = cx.connect_for_definitions(*shard).await?;
        match host {
            TriggerHost::Table(table) => conn.reload_triggers(table).await,
            TriggerHost::TableOf(trigger) => conn.reload_triggers_beside(trigger).await,
        }
    };
    cx.interruptible(try_join_all(shards.iter().map(reload)))
        .await??;
    Ok(())
}
