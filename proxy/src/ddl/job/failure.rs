//! What becomes of a DDL job whose statement fails: it is paused, or goes on in the job runner.

use super::ownership::message;
use super::progress::is_transient;
use crate::session::ExecError;
use crate::session::client_state::ClientState;
use crate::worker::Worker;
use catalog::{Catalog, Command, JobLease, JobTransition};
use errors::{Cause, DdlError, ErrorClass};
use jobs::JobError;
use meta_client::{MetaError, MetaService};
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervisor::Backoff;

const HANDOVER_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns true if a statement has failed for a reason that passes by itself.
pub(crate) fn may_succeed_later(worker: &Worker, client: &ClientState, error: &ExecError) -> bool {
    match error {
        ExecError::Error(error) => {
            let is_exchange = matches!(error.cause(), Cause::Ddl(DdlError::ExchangeInDoubt { .. }));
            error.class() == ErrorClass::Unavailable && !is_exchange && !client.ddl.was_rejected
        }
        ExecError::Server(err) => is_transient(err),
        ExecError::Gone => worker.shared.registry.is_draining(),
    }
}

/// Returns the error for the client of a failed statement. While the change stream is on, a paused job may
/// hold writes, so a job that only an outage has stopped goes on without its client.
pub(crate) fn client_error(worker: &Worker, client: &ClientState, error: ExecError) -> ExecError {
    let catalog = worker.shared.catalog();
    let ddl = &client.ddl;
    let is_decided = match &error {
        ExecError::Error(error) => matches!(
            error.cause(),
            Cause::Ddl(DdlError::JobInterrupted { .. } | DdlError::JobPartiallyApplied { .. })
        ),
        ExecError::Server(_) => false,
        ExecError::Gone => true,
    };
    let continues = catalog.is_streaming()
        && !is_decided
        && ddl
            .origin
            .as_ref()
            .is_some_and(|origin| origin.is_automatic)
        && may_succeed_later(worker, client, &error);
    let Some(lease) = ddl
        .lease
        .filter(|lease| continues && is_current(&catalog, *lease))
    else {
        return error;
    };
    let progress = message(&error);
    let job = lease.id.0;
    DdlError::JobInterrupted { job, progress }.into()
}

fn is_current(catalog: &Catalog, lease: JobLease) -> bool {
    catalog.job_leases().any(|current| current == lease)
}

/// Gives a job to the job runner. It outlasts an outage of the metadata service, because nobody takes a job
/// from a proxy that is alive.
async fn hand_over(meta: &dyn MetaService, lease: JobLease) -> Result<(), MetaError> {
    let job = lease.id;
    let transition = JobTransition::Resume;
    let resume = Command::Job { job, transition }.as_job_owner(job, lease.owner);
    let mut backoff = Backoff::fixed(HANDOVER_RETRY_DELAY);
    loop {
        match meta.propose(resume.clone(), None).await {
            Err(MetaError::Unavailable(_) | MetaError::Unknown(_)) => backoff.pause().await,
            result => return result.map(drop),
        }
        let catalog = meta.watch().borrow().clone();
        if !is_current(&catalog, lease) {
            return Ok(());
        }
    }
}

/// Records that a client's statement has failed, and pauses the job that it leaves behind: the client knows
/// of the failure and decides. The job of a proxy that shuts down is left to another proxy instead, and one
/// that an outage has interrupted to the job runner.
pub(crate) fn record_client_failure(worker: &Worker, client: &ClientState, error: &ExecError) {
    let ddl = &client.ddl;
    let shared = &worker.shared;
    let is_shutdown = shared.registry.closing.load(Ordering::Acquire);
    let Some(lease) = ddl
        .lease
        .filter(|_| ddl.background_job.is_none() && !is_shutdown)
    else {
        return;
    };
    let is_interrupted =
        |cause: &Cause| matches!(cause, Cause::Ddl(DdlError::JobInterrupted { .. }));
    let continues = matches!(error, ExecError::Error(e) if is_interrupted(e.cause()));
    let meta = shared.meta.clone();
    let error = JobError::Permanent(message(error));
    // The client's error must not wait for the metadata service, whose outage may be its cause.
    tokio::task::spawn_local(async move {
        if !continues || hand_over(&*meta, lease).await.is_err() {
            jobs::record_failure(&*meta, lease, &error).await;
        }
    });
}
