//! The backup jobs of a proxy. They run on a thread of their own, because dumping rows takes CPU time that
//! health checks and calls between proxies must not wait for.

mod base_copy;
mod binlog_checks;
mod context;
mod cut;
mod logical_copy;
mod manifest_writer;
mod physical_copy;
mod postgres;
mod recorder;
mod schedule;
mod segment;

pub use context::{BackupConfig, BackupContext};

use crate::error::{BackupError, refused};
use crate::maintenance;
use crate::manifest::ManifestKind;
use crate::progress::TransferProgress;
use crate::repository::Repository;
use catalog::backup::{BackupJob, BackupOptions, BackupTask};
use catalog::{Command, JobLease};
use context::{AUDIT_USER, JobContext};
use futures_util::future::LocalBoxFuture;
use jobs::JobHandler;
use manifest_writer::ManifestWriter;
use recorder::Recorder;
use std::time::Duration;
use supervisor::Backoff;
use tokio::sync::{mpsc, oneshot};

/// Attempts of a job, enough to outlast a failover or a schema change.
const ATTEMPTS_MAX: u32 = 6;
/// The pause after the first failed attempt; it doubles.
const RETRY_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(16);
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Number of jobs that can wait for the thread to accept them.
const QUEUE_MAX: usize = 16;

/// A job for the thread. Dropping the sender reports its end, and closing the receiver cancels it.
type Request = (JobLease, oneshot::Sender<()>);

/// Runs backup jobs.
pub struct BackupHandler(mpsc::Sender<Request>);

impl BackupHandler {
    /// Starts the thread, which ends when the handler is dropped.
    pub fn start(context: BackupContext) -> std::io::Result<Self> {
        let (sender, mut requests) = mpsc::channel::<Request>(QUEUE_MAX);
        let serve = async move {
            while let Some((lease, done)) = requests.recv().await {
                tokio::task::spawn_local(run(context.clone(), lease, done));
            }
        };
        std::thread::Builder::new()
            .name("backup".into())
            .spawn(move || {
                let mut builder = tokio::runtime::Builder::new_current_thread();
                match builder.enable_all().build_local(Default::default()) {
                    Ok(runtime) => runtime.block_on(serve),
                    Err(error) => tracing::error!(%error, "cannot run backup jobs"),
                }
            })?;
        Ok(Self(sender))
    }
}

impl JobHandler for BackupHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let (done, ended) = oneshot::channel();
            if self.0.send((lease, done)).await.is_ok() {
                let _ = ended.await;
            }
        })
    }
}

async fn run(context: BackupContext, lease: JobLease, mut done: oneshot::Sender<()>) {
    let Some(job) = context.catalog().backups.jobs.get(&lease.id).cloned() else {
        return;
    };
    let bytes_per_second = match &job.task {
        BackupTask::Create { options, .. } => options.bytes_per_second,
        BackupTask::Verify {
            bytes_per_second, ..
        } => *bytes_per_second,
        BackupTask::Schedule(schedule) => schedule.options.bytes_per_second,
        BackupTask::Delete(_) => 0,
    };
    let cx = JobContext::new(context, lease, TransferProgress::new(bytes_per_second));
    let result = tokio::select! {
        result = with_retries(&cx, &job) => Some(result),
        () = report_progress(&cx) => None,
        () = done.closed() => None,
    };
    if let Some(name) = cx.unfinished.take() {
        // Otherwise the next backup removes these files.
        let _ = async {
            Repository::open(&job.destination)
                .await?
                .delete(&name)
                .await
        }
        .await;
    }
    let Some(result) = result else { return };
    let end = Command::EndBackupJob {
        job: lease.id,
        completed: result.is_ok(),
    };
    let end = cx
        .shared
        .meta
        .propose_as(AUDIT_USER, end.as_job_owner(lease.id, lease.owner), None);
    if let Err(error) = end.await {
        tracing::warn!(job = lease.id.0, %error, "cannot end a backup job");
    }
}

async fn report_progress(cx: &JobContext) {
    let mut reported = None;
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let progress = Some(cx.progress.get());
        if progress != reported && cx.report_progress(None).await.is_ok() {
            reported = progress;
        }
    }
}

async fn with_retries(cx: &JobContext, job: &BackupJob) -> Result<(), BackupError> {
    let mut backoff = Backoff::doubling(RETRY_DELAY, RETRY_DELAY_MAX);
    let mut number = 0;
    loop {
        let Err(error) = attempt(cx, job).await else {
            return Ok(());
        };
        cx.report_error(&error.to_string()).await;
        // A schedule waits for its storage; the alerts report that.
        let is_endless = matches!(job.task, BackupTask::Schedule(_));
        if !is_endless && (number + 1 == ATTEMPTS_MAX || matches!(error, BackupError::Refused(_))) {
            return Err(error);
        }
        backoff.pause().await;
        number = (number + 1).min(ATTEMPTS_MAX - 1);
    }
}

async fn attempt(cx: &JobContext, job: &BackupJob) -> Result<(), BackupError> {
    let repository = Repository::open(&job.destination).await?;
    match &job.task {
        BackupTask::Create {
            options,
            is_scheduled,
        } => {
            let kind = if *is_scheduled {
                ManifestKind::Scheduled
            } else {
                ManifestKind::Manual
            };
            create(cx, &repository, kind, *options).await
        }
        BackupTask::Verify { backup, .. } => {
            maintenance::verify(&repository, backup.as_deref(), &cx.progress).await
        }
        BackupTask::Delete(name) => repository.delete(name).await,
        BackupTask::Schedule(plan) => schedule::run(cx, &repository, &job.destination, plan).await,
    }
}

async fn create(
    cx: &JobContext,
    repository: &Repository,
    kind: ManifestKind,
    options: BackupOptions,
) -> Result<(), BackupError> {
    cx.check_repository(repository).await?;
    cx.progress.begin("starting");
    // One backup runs at a time, so these were interrupted.
    for name in repository
        .incomplete()
        .await?
        .iter()
        .filter(|name| name.starts_with(manifest_writer::BACKUP))
    {
        repository.delete(name).await?;
    }
    let mut writer = ManifestWriter::new(repository, kind, cx.shared.shards.flavor().mariadb)?;
    cx.unfinished.set(Some(writer.files.manifest.clone()));
    let mut recorder = Recorder::new(cx, options.method);
    let mut retries = Backoff::doubling(RETRY_DELAY, RETRY_DELAY_MAX).attempts(ATTEMPTS_MAX);
    let point = loop {
        // The recorder keeps its base copies, which another attempt of the job would repeat.
        let error = match recorder.record(&mut writer).await {
            Err(error @ BackupError::Failed(_)) => error,
            recorded => break recorded?,
        };
        cx.report_error(&error.to_string()).await;
        if !retries.wait().await {
            return refused(error);
        }
    };
    // Whether an interrupted write of the manifest has succeeded is unknown.
    cx.unfinished.set(None);
    writer.publish(point).await?;
    tracing::info!(name = writer.files.manifest, "completed a backup");
    Ok(())
}
