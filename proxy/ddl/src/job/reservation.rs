//! Reserves objects for a statement while it is planned, and starts its job.

use super::active_job::ActiveJob;
use super::ddl_lock::{DdlConflict, DdlLock, conflict_with, restart, wait_for_conflict};
use super::rollback_window::{WindowsToClose, close_window};
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::machine::JobAttempt;
use crate::plan::{DdlPlanner, JobScope, SchemaPlan};
use catalog::job::{PlannedDdl, StoredPlan};
use catalog::{
    Catalog, Command, JobId, JobOrigin, NewJob, NewJobKind, Rejected, ShardId, TableName,
};
use errors::DdlError;
use meta_client::MetaError;
use std::sync::Arc;
use tokio::time::Instant;

/// The DDL lock on objects that no job has, and that have not changed since the statement was checked.
pub(crate) struct Reservation {
    pub scope: JobScope,
    /// The catalog with which the statement is planned.
    pub catalog: Arc<Catalog>,
    pub lock: DdlLock,
    is_under_locks: bool,
}

/// Returns true if an object differs between two catalogs.
fn has_changed(before: &Catalog, now: &Catalog, object: &TableName) -> bool {
    if object.table.is_empty() {
        before.databases.get(&object.database) != now.databases.get(&object.database)
    } else {
        before.tables.get(object) != now.tables.get(object)
    }
}

/// Fails if a job has the objects. If a session is running it, the statement waits and restarts.
pub(crate) async fn check_free(cx: &DdlContext<'_>, objects: &[TableName]) -> DdlResult {
    let is_free = cx.catalog().check_unlocked(objects);
    if let Err(Rejected::Busy(job, ..)) = &is_free {
        let conflict = conflict_with(cx, JobId(*job), None).await;
        cx.report().conflict = conflict;
    }
    Ok(is_free?)
}

impl Reservation {
    /// Takes the DDL lock. If the statement must first wait or restart, fails and reports the conflict.
    pub(crate) async fn take(
        cx: &DdlContext<'_>,
        objects: Vec<TableName>,
        shards: &[ShardId],
    ) -> DdlResult<Self> {
        let shards = cx.catalog().with_dialect_shard(shards);
        let first = shards.first().copied();
        // A statement that has changed other objects cannot restart, and waits in place.
        let lock = if cx.report().changed.is_empty() {
            let taken = DdlLock::try_acquire(cx, &objects, first).await?;
            taken.map_err(|conflict| restart(cx, conflict, &objects))?
        } else {
            DdlLock::acquire(cx, &objects, first, cx.lock_wait_timeout()).await?
        };
        let mut reservation = Self {
            scope: JobScope { objects, shards },
            catalog: cx.latest_catalog(),
            lock,
            is_under_locks: cx.requester.is_under_locks,
        };
        let deadline = Instant::now() + cx.lock_wait_timeout();
        while let Err(obstacle) = reservation
            .catalog
            .check_unlocked(&reservation.scope.objects)
        {
            reservation.wait_for(cx, obstacle, deadline).await?;
            reservation.catalog = cx.latest_catalog();
        }
        let own = cx.report().changed.clone();
        let objects = &reservation.scope.objects;
        let mut others = objects.iter().filter(|object| !own.contains(object));
        if others.any(|object| has_changed(&cx.initial_catalog, &reservation.catalog, object)) {
            return Err(restart(cx, DdlConflict::Changed, objects));
        }
        Ok(reservation)
    }

    /// Waits for a job that is in the way, if the statement can no longer restart. Fails otherwise.
    async fn wait_for(
        &self,
        cx: &DdlContext<'_>,
        obstacle: Rejected,
        deadline: Instant,
    ) -> DdlResult {
        let can_restart = cx.report().changed.is_empty();
        match &obstacle {
            Rejected::Busy(job, ..) => {
                let own = self
                    .scope
                    .shards
                    .first()
                    .map(|s| (&self.scope.objects[..], *s));
                match conflict_with(cx, JobId(*job), own).await {
                    Some(conflict) if !can_restart => {
                        return wait_for_conflict(cx, &conflict, deadline).await;
                    }
                    conflict => cx.report().conflict = conflict,
                }
            }
            Rejected::Resharding(job, ..)
                if !can_restart
                    && close_window(cx, JobId(*job), WindowsToClose::OfRebuilds).await? =>
            {
                return Ok(());
            }
            _ => {}
        }
        Err(obstacle.into())
    }

    pub(crate) fn planner(&self) -> DdlPlanner<'_> {
        DdlPlanner {
            catalog: &self.catalog,
            is_under_locks: self.is_under_locks,
        }
    }

    /// Returns the request for a job of these objects. `statement` is `None` if only this session can run it.
    pub(crate) fn new_job(
        &self,
        cx: &DdlContext<'_>,
        kind: NewJobKind,
        statement: Option<&str>,
        is_automatic: bool,
    ) -> NewJob {
        let requester = &cx.requester;
        let mut settings = requester.plain_settings.values().clone();
        // ADD COLUMN ... DEFAULT NOW() must write the same time on the remaining shards.
        settings.extend(
            requester
                .clock
                .clone()
                .map(|time| ("timestamp".to_string(), time)),
        );
        NewJob {
            database: requester.database.clone(),
            objects: self.scope.objects.clone(),
            shards: self.scope.shards.clone(),
            kind,
            owner: cx.host.incarnation(),
            origin: Arc::new(JobOrigin {
                user: requester.user_key.clone(),
                statement: statement.map(str::to_string),
                settings,
                is_automatic: is_automatic && statement.is_some(),
            }),
        }
    }

    /// Runs a plan as a job, or only explains it in a dry run.
    pub(crate) async fn run(
        mut self,
        cx: &DdlContext<'_>,
        statement: &str,
        plan: &SchemaPlan,
    ) -> DdlResult {
        if cx.requester.is_dry_run {
            cx.report()
                .explanation
                .extend(plan.explanation(&self.catalog));
            self.lock.release(cx).await;
            return Ok(());
        }
        let needs_session = cx.requester.reads_user_variables;
        let mut job = self.start(cx, statement, plan, needs_session).await?;
        job.run_for_client(cx).await.map(drop)
    }

    /// Stores a plan in the catalog as a new job.
    pub(crate) async fn start(
        self,
        cx: &DdlContext<'_>,
        statement: &str,
        plan: &SchemaPlan,
        needs_session: bool,
    ) -> DdlResult<ActiveJob> {
        let definition = serde_json::to_string(plan);
        let definition = definition.map_err(|error| DdlFailure::Step(error.to_string()))?;
        let kind = NewJobKind::Planned(PlannedDdl {
            statement: statement.to_string(),
            related: plan.related.clone(),
            plan: Arc::new(StoredPlan {
                descriptions: plan.descriptions(&self.catalog),
                point_of_no_return: plan.point_of_no_return(),
                holds_writes: plan.hold.is_essential,
                definition,
            }),
        });
        let statement = (!needs_session).then_some(statement);
        let job = self.new_job(cx, kind, statement, plan.is_automatic());
        self.start_with(cx, Command::StartJob(job)).await
    }

    /// Proposes a command that starts a job on the reserved objects.
    pub(crate) async fn start_with(
        self,
        cx: &DdlContext<'_>,
        command: Command,
    ) -> DdlResult<ActiveJob> {
        let objects = &self.scope.objects;
        let deadline = Instant::now() + cx.lock_wait_timeout();
        let catalog = loop {
            match cx.propose(command.clone()).await {
                Err(DdlFailure::Meta(MetaError::Rejected(obstacle))) => {
                    self.wait_for(cx, obstacle, deadline).await?
                }
                proposed => break proposed?,
            }
        };
        // The catalog may have advanced since, so identify the job by its objects, not by its id.
        let job = catalog.jobs.values().find(|job| job.objects == *objects);
        let job = job.and_then(|job| ActiveJob::new(&catalog, job, JobAttempt::First, self.lock));
        let mut job = job.ok_or(DdlError::JobCancelled)?;
        // Jobs on other sets of objects have other DDL locks, and index jobs have none.
        let is_stale = objects
            .iter()
            .any(|o| has_changed(&self.catalog, &catalog, o))
            && job.plan.change != crate::plan::catalog_change::CatalogChange::Partitions;
        if is_stale || catalog.is_streaming() && !self.catalog.is_streaming() {
            job.abandon(cx).await?;
            return Err(restart(cx, DdlConflict::Changed, objects));
        }
        Ok(job)
    }
}
