//! A session without a client, in which the job runner resumes or cancels a DDL job.
//!
//! A job is resumed exactly as a client would do it: by repeating its statement, here with the user, database
//! and settings that the job has recorded. The session is listed in SHOW PROCESSLIST and can be killed.

use super::query::run_statement;
use crate::ddl::job::failure::may_succeed_later;
use crate::ddl::job::ownership::{self, CancelWatch, message};
use crate::ddl::job::partitions;
use crate::input_budget::BufferShare;
use crate::registry::SessionInfo;
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, LoggedIn, Session};
use crate::users::LoginUser;
use crate::worker::Worker;
use crate::worker_request::JobAttempt;
use catalog::{Job, JobLease, JobState};
use jobs::JobError;
use shard::{NetStream, Settings};
use sql::Lexed;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// utf8mb4_general_ci. The job's recorded settings replace it.
const LOGIN_COLLATION: u16 = 45;

/// Makes one attempt in the background. The attempt continues if the runner stops waiting for it.
pub(crate) fn spawn(worker: Rc<Worker>, request: JobAttempt) {
    tokio::task::spawn_local(async move {
        let JobAttempt { lease, job, reply } = request;
        let _ = reply.send(Box::pin(attempt(worker, lease, &job)).await);
    });
}

async fn attempt(worker: Rc<Worker>, lease: JobLease, job: &Job) -> Result<(), JobError> {
    let shared = worker.shared.clone();
    let Some(entry) = shared
        .registry
        .enter(format!("job {}", job.id.0), worker.index)
    else {
        return Err(JobError::Transient(
            "the proxy has too many connections".into(),
        ));
    };
    worker.set_catalog(shared.catalog());
    let name = &job.origin.user;
    if lease.state != JobState::Background || job.partition_job().is_some() {
        // Neither cancelling nor a partition job needs privileges of the job's user, who may be dropped.
        let mut user = LoginUser::default();
        user.name.clone_from(name);
        let mut session = open(worker, entry.info.clone(), Arc::new(user), None).await;
        if lease.state != JobState::Background {
            return ownership::cancel(&mut session, lease).await;
        }
        let done = Box::pin(partitions::resume(&mut session, job)).await;
        let done = done.map_err(|error| job_error(&session.worker, &session.client, &error));
        return end_attempt(&session.worker, &session.client, lease, done).await;
    }
    let Some(user) = shared.users.find(name, &worker.catalog()) else {
        let why = format!("user {name} does not exist; run the statement again as another user");
        return Err(JobError::Permanent(why));
    };
    let mut session = open(worker, entry.info.clone(), user, job.database.clone()).await;
    // The job's session may have activated any of the user's roles.
    let roles = session
        .worker
        .catalog()
        .users
        .get(name)
        .map(|user| user.roles.keys().cloned().collect());
    session.client.access.set_roles(roles.unwrap_or_default());
    session.client.access.must_change_password.set(false);
    session.client.account_epoch = None;
    session.client.refresh_account(&session.worker).await;
    let done = resume(&mut session, job).await;
    end_attempt(&session.worker, &session.client, lease, done).await
}

/// Ends a job that has failed for good and changed nothing, and records the error of a job that has ended.
async fn end_attempt(
    worker: &Worker,
    client: &ClientState,
    lease: JobLease,
    done: Result<(), JobError>,
) -> Result<(), JobError> {
    let shared = &worker.shared;
    if let Err(error) = &done {
        if matches!(error, JobError::Permanent(_)) && client.ddl.lease.is_some() {
            ownership::abandon_if_unapplied(worker, lease).await;
        }
        // The job runner no longer waits for a job that has ended.
        if !shared.catalog().jobs.contains_key(&lease.id) {
            jobs::record_failure(&*shared.meta, lease, error).await;
        }
    }
    done
}

async fn open(
    worker: Rc<Worker>,
    info: Arc<SessionInfo>,
    user: Arc<LoginUser>,
    database: Option<String>,
) -> Session {
    let share = BufferShare::of(worker.shared.buffers.clone());
    let no_wait = Duration::from_secs(1);
    let mut io = ClientIo::new(NetStream::Detached, share, no_wait, no_wait);
    io.capabilities = wire::caps::CLIENT_PROTOCOL_41;
    let login = LoggedIn {
        user,
        database,
        collation: LOGIN_COLLATION,
        trace: None,
    };
    let mut session = Session::new(worker, io, info, login);
    session.client.refresh_account(&session.worker).await;
    session
}

async fn resume(session: &mut Session, job: &Job) -> Result<(), JobError> {
    let Some(text) = job.origin.statement.as_deref().map(str::as_bytes) else {
        let why = "the statement depends on its session; run it again, or cancel the job";
        return Err(JobError::Permanent(why.to_string()));
    };
    let settings = Settings::from_values(job.origin.settings.clone());
    session.client.settings.put(&session.worker, settings);
    session.client.ddl.background_job = Some(job.id);
    // Also covers the wait for the DDL lock.
    let _cancel = CancelWatch::start(&session.worker, job.id, session.client.info.clone());
    let lexed = Lexed::new(
        text,
        session.client.settings.mode,
        session.worker.flavor.get(),
    );
    let mut lexed = lexed.map_err(|e| JobError::Permanent(e.to_string()))?;
    let done = run_statement(session, text, &mut lexed, 0).await;
    let result = done
        .as_ref()
        .map(drop)
        .map_err(|error| job_error(&session.worker, &session.client, error));
    let _ = session.end_statement(done).await;
    result
}

fn job_error(worker: &Worker, client: &ClientState, error: &ExecError) -> JobError {
    if may_succeed_later(worker, client, error) {
        JobError::Transient(message(error))
    } else {
        JobError::Permanent(message(error))
    }
}
