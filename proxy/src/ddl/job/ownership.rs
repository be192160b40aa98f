//! Ownership of DDL jobs: what a job records so that another proxy can continue it, how a session claims a
//! job, and how a job is cancelled.

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::ddl::lock::ddl_lock;
use crate::exec::Run;
use crate::exec::transaction::cross_shard_write::common_time;
use crate::registry::{Kill, SessionInfo};
use crate::session::client_state::ClientState;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::{Catalog, Command, JobId, JobLease, JobOrigin, JobState, JobTransition, JobType};
use errors::DdlError;
use jobs::JobError;
use meta_client::{MetaError, Precondition};
use router::analyze::create_select::is_filling;
use sql::ddl::Ddl;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// What cancelling a job does with the index tables that abandoning it would leave over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeftoverIndexTables {
    /// Leaves them, since the job may continue.
    Keep,
    /// Drops them.
    Discard,
}

/// Describes a statement and its session for the jobs that it starts. `is_repeatable` is false if repeating
/// the statement after a takeover could discard what applications have written in the meantime.
pub(crate) fn origin(
    client: &ClientState,
    ddl: &Ddl,
    run: Run<'_>,
    is_repeatable: bool,
) -> JobOrigin {
    let mut settings = client.settings.plain.values().clone();
    // ADD COLUMN ... DEFAULT NOW() must write the same time on the remaining shards.
    settings.extend(common_time(client).map(|time| ("timestamp".to_string(), time)));
    // A query may depend on user variables and temporary tables, and its sources keep changing.
    let has_query = matches!(ddl, Ddl::CreateTable(t) if t.query.is_some());
    let is_stored_program = matches!(ddl, Ddl::Routine(_));
    let needs_session = has_query || (run.plan.flags.reads_user_variables && !is_stored_program);
    JobOrigin {
        user: client.user.key.clone(),
        statement: (!needs_session).then(|| String::from_utf8_lossy(run.text).into_owned()),
        settings,
        is_automatic: !needs_session && is_repeatable,
    }
}

/// Returns the message of a statement's error.
pub(crate) fn message(error: &ExecError) -> String {
    match error {
        ExecError::Error(error) => error.to_string(),
        ExecError::Server(err) => err.message.clone(),
        ExecError::Gone => "the session was closed".to_string(),
    }
}

/// Interrupts a session's statement, like KILL QUERY, when an operator cancels its job.
pub(crate) struct CancelWatch(JoinHandle<()>);

impl CancelWatch {
    /// Watches the job until the value is dropped.
    pub(crate) fn start(worker: &Worker, job: JobId, session: Arc<SessionInfo>) -> Self {
        let mut catalogs = worker.shared.meta.watch();
        Self(tokio::task::spawn_local(async move {
            let is_cancelled = |catalog: &Arc<Catalog>| {
                let state = catalog.jobs.get(&job).map(|job| job.state);
                matches!(state, Some(JobState::Cancelling { .. }))
            };
            if catalogs.wait_for(is_cancelled).await.is_ok() {
                session.kill(Kill::Query);
            }
        }))
    }
}

impl Drop for CancelWatch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl DdlExecutor<'_> {
    /// Returns what a new job with this statement records about its origin.
    pub(super) fn job_origin(&self, statement: &str) -> Arc<JobOrigin> {
        let mut origin = self
            .client
            .ddl
            .origin
            .as_deref()
            .cloned()
            .unwrap_or_default();
        // Each object of a DROP has its own job. The earlier ones may have been created again since.
        if self.client.ddl.is_drop {
            origin.statement = origin.statement.map(|_| statement.to_string());
        }
        Arc::new(origin)
    }

    /// Fails if this is a session of the job runner, and its job is not `found`, the job that the statement
    /// would resume. That job has ended then, and the statement must not be applied a second time.
    pub(super) fn check_background_job(&self, found: Option<JobId>) -> Result<(), ExecError> {
        let ddl = &self.client.ddl;
        if ddl
            .background_job
            .is_some_and(|job| found != Some(job) && ddl.changed.is_empty())
        {
            return Err(DdlError::JobCancelled.into());
        }
        Ok(())
    }

    /// Removes what a job has created, if it is an incomplete table or only unique keys, and ends the job.
    /// Returns false if the job still exists.
    pub(crate) async fn take_back_job(&mut self, id: JobId) -> bool {
        let catalog = self.worker.catalog();
        match catalog.jobs.get(&id).filter(|job| !is_filling(job)) {
            Some(job) => self
                .cancel_index_build(job, LeftoverIndexTables::Discard)
                .await
                .unwrap_or(false),
            None => self.cancel_create_select(id).await,
        }
    }

    /// Makes this session the one that runs an existing job, as the incarnation `owner`.
    pub(super) async fn attach(&mut self, job: JobId, owner: u64) -> Result<(), ExecError> {
        // The job runner has taken the job over already.
        if self.client.ddl.background_job != Some(job) {
            let transition = JobTransition::Attach { owner };
            self.propose(Command::Job { job, transition }).await?;
        }
        Ok(())
    }

    /// Notes in the session that its statement runs the job, and starts to watch for a cancellation.
    pub(super) fn watch_job(&mut self, id: JobId, owner: u64) -> CancelWatch {
        self.client.ddl.lease = Some(JobLease {
            id,
            job_type: JobType::Ddl,
            owner,
            state: JobState::Foreground,
        });
        CancelWatch::start(&self.worker, id, self.client.info.clone())
    }
}

/// Ends a job that is being cancelled, once no session runs it any more.
pub(crate) async fn cancel(session: &mut Session, lease: JobLease) -> Result<(), JobError> {
    let transient = |error: ExecError| JobError::Transient(message(&error));
    let is_idle = ddl_lock::check_not_running(session, lease.id).await;
    is_idle.map_err(transient)?;
    let catalog = session.worker.shared.meta.confirmed_catalog().await;
    let catalog = catalog.map_err(|e| transient(e.into()))?;
    let Some(job) = catalog.jobs.get(&lease.id) else {
        return Ok(());
    };
    let force = lease.state == JobState::Cancelling { force: true };
    let changed = job.changed_shards(true);
    let mut executor = DdlExecutor::of(session);
    let leftovers = if force {
        LeftoverIndexTables::Discard
    } else {
        LeftoverIndexTables::Keep
    };
    match Box::pin(executor.cancel_index_build(job, leftovers)).await {
        Ok(true) => return Ok(()),
        Err(error) if !force => return Err(transient(error)),
        _ => {}
    }
    if is_filling(job) {
        if Box::pin(executor.cancel_create_select(job.id)).await {
            return Ok(());
        }
        if !force {
            let why = "cannot drop the incomplete table on all shards yet";
            return Err(JobError::Transient(why.to_string()));
        }
    } else if !force && !changed.is_empty() {
        let id = job.id.0;
        let complete = match job.origin.statement {
            Some(_) => format!("with shardctl job resume {id}"),
            None => "by running it again".to_string(),
        };
        let names: Vec<_> = changed.iter().map(|s| catalog.shard_name(*s)).collect();
        return Err(JobError::Permanent(format!(
            "the statement was or may have been applied on {}: complete it {complete}, \
             or leave the shards as they are with shardctl job cancel {id} --force",
            names.join(", "),
        )));
    }
    check_abandonable(&catalog, job.id).map_err(|why| JobError::Permanent(why.to_string()))?;
    let abandoned = abandon(&executor.worker, &catalog, lease).await;
    abandoned.map_err(|e| transient(e.into()))
}

/// Fails if abandoning the job could leave changes to rows or their format that consumers never receive.
pub(crate) fn check_abandonable(catalog: &Catalog, id: JobId) -> Result<(), DdlError> {
    let Some(job) = catalog.jobs.get(&id).filter(|_| catalog.is_streaming()) else {
        return Ok(());
    };
    let affects_rows = job
        .streamed()
        .is_some_and(|streamed| !streamed.held.is_empty());
    if affects_rows && !job.changed_shards(true).is_empty() {
        return Err(DdlError::CancelWhileStreaming { job: id.0 });
    }
    Ok(())
}

/// Abandons a job. Fails if it has changed since `catalog`, so that no late progress is overlooked.
async fn abandon(worker: &Worker, catalog: &Catalog, lease: JobLease) -> Result<(), MetaError> {
    let precondition = Precondition {
        epoch: catalog.epoch,
        holds: |now: &Catalog| now.jobs.get(&lease.id) == catalog.jobs.get(&lease.id),
        timeout: DDL_TIMEOUT,
    };
    let command = Command::AbandonJob { job: lease.id }.as_job_owner(lease.id, lease.owner);
    precondition
        .propose(&*worker.shared.meta, "proxy", command)
        .await
        .map(drop)
}

/// Ends a job that the job runner has failed to resume for good, if no shard can have applied it.
pub(crate) async fn abandon_if_unapplied(worker: &Worker, lease: JobLease) {
    let shared = &worker.shared;
    let catalog = shared.catalog();
    if catalog
        .jobs
        .get(&lease.id)
        .is_some_and(|job| job.changed_shards(true).is_empty())
    {
        // If this fails, the job is paused instead.
        let _ = abandon(worker, &catalog, lease).await;
    }
}
