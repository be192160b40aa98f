//! Starts backup jobs, and reads the cluster's backup repository.

use crate::Cluster;
use crate::refusal::refused;
use admin_types::backup::BackupCommand;
use admin_types::report::{Finding, Severity};
use backup::manifest::WINDOW_GAP_MS;
use backup::overview::BackupOverview;
use backup::{BackupError, Repository, maintenance};
use catalog::backup::{BackupDestination, BackupJob, BackupMethod, BackupSchedule, BackupTask};
use catalog::{Catalog, Change, Command};
use meta_client::MetaError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Timeout for reading a repository, whose storage may hang.
const READ_TIMEOUT: Duration = Duration::from_secs(25);

/// How long the repository may delay the other alerts, or an inspection.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The default for the maximum age of the last restore point, in seconds.
pub(crate) const RESTORE_POINT_S: u64 = 120;

/// The default for the maximum age of the last backup without a schedule, in days.
pub(crate) const BACKUP_DAYS: u64 = 7;

const DAY_MS: u64 = 86_400_000;

/// The open repository, which caches what it has read.
#[derive(Default)]
pub struct RepositoryCache(Mutex<Option<(BackupDestination, Arc<Repository>)>>);

impl RepositoryCache {
    async fn open(&self, destination: &BackupDestination) -> Result<Arc<Repository>, BackupError> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = lock().clone().filter(|(known, _)| known == destination);
        if let Some((_, repository)) = known {
            return Ok(repository);
        }
        let repository = Arc::new(Repository::open(destination).await?);
        *lock() = Some((destination.clone(), repository.clone()));
        Ok(repository)
    }
}

/// Reads the repository of the schedule, or else of the last backup.
pub(crate) async fn overview(cluster: &Cluster) -> Result<BackupOverview, MetaError> {
    let catalog = cluster.catalog();
    let Some(destination) = &catalog.backups.destination else {
        return Ok(BackupOverview::default());
    };
    let read = async { BackupOverview::read(&*cluster.repository.open(destination).await?).await };
    let late = |_| refused(format!("{} does not respond", destination.location));
    let overview = tokio::time::timeout(READ_TIMEOUT, read)
        .await
        .map_err(late)?
        .map_err(refused)?;
    Ok(BackupOverview {
        schedule: catalog
            .backups
            .schedule()
            .map(|(_, schedule)| schedule.clone()),
        ..overview
    })
}

/// Returns the alert name and the text of each way in which the schedule fails. `restore_point_s` is the
/// maximum age of the last restore point; 0 for none.
pub(crate) async fn problems(
    cluster: &Cluster,
    restore_point_s: u64,
    now_ms: u64,
) -> Vec<(&'static str, String)> {
    let catalog = cluster.catalog();
    let Some((job, schedule)) = catalog.backups.schedule() else {
        return Vec::new();
    };
    let overview = match tokio::time::timeout(CHECK_TIMEOUT, overview(cluster)).await {
        Ok(Ok(overview)) => overview,
        Ok(Err(error)) => return vec![("BackupUnreadable", error.to_string())],
        Err(_) => return vec![("BackupUnreadable", "the storage is not responding".into())],
    };
    let last_backup = overview.backups.last().map(|backup| backup.point_ms);
    // A window from a clock that was ahead would hide the age of the others.
    let mut windows = overview.windows.iter();
    let last_window = windows.rfind(|window| window.from_ms <= now_ms + WINDOW_GAP_MS);
    let last_point = last_window.map(|window| window.to_ms);
    let backup_limit_s = schedule.every_s.saturating_add(schedule.every_s / 2);
    let point_limit_s = restore_point_s * u64::from(schedule.point_interval_ms.is_some());
    let check = |(name, what, last_ms, limit_s): (_, _, Option<u64>, u64)| {
        let state = match last_ms.map(|ms| now_ms.saturating_sub(ms) / 1_000) {
            Some(age_s) if limit_s > 0 && age_s > limit_s => {
                format!("the last {what} is {} old", stats::formatting::span(age_s))
            }
            None if limit_s > 0 && catalog.backups.running_backup().is_none() => {
                format!("there is no {what}")
            }
            _ => return None,
        };
        Some((name, format!("{state}: see shardctl job show {}", job.0)))
    };
    let limits = [
        ("BackupOld", "backup", last_backup, backup_limit_s),
        (
            "RestorePointOld",
            "restore point",
            last_point,
            point_limit_s,
        ),
    ];
    limits.into_iter().filter_map(check).collect()
}

/// Reports a cluster that has tables, but neither a schedule nor a backup from the last `days`; 0 for never.
pub(crate) async fn missing(cluster: &Cluster, days: u64, now_ms: u64) -> Option<Finding> {
    let catalog = cluster.catalog();
    if days == 0 || catalog.tables.is_empty() || catalog.backups.schedule().is_some() {
        return None;
    }
    let read = tokio::time::timeout(CHECK_TIMEOUT, overview(cluster)).await;
    let overview = match read.unwrap_or_else(|_| Err(refused("the storage is not responding"))) {
        Ok(overview) => overview,
        Err(error) => {
            let text = format!("cannot tell whether the cluster has a backup: {error}");
            let advice = "make the backup location readable from every proxy";
            return Some(Finding::new(Severity::Unknown, "backups", text, advice));
        }
    };
    let last = overview.backups.last();
    let text = match last.map(|backup| now_ms.saturating_sub(backup.point_ms) / DAY_MS) {
        Some(age_days) if age_days < days => return None,
        Some(age_days) => format!("the last backup is {age_days} days old, and none is scheduled"),
        None => "the cluster has no backup".to_string(),
    };
    let advice = "run shardctl backup schedule --to DIRECTORY";
    Some(Finding::new(Severity::Warning, "backups", text, advice))
}

/// Reports a missing backup or a failing schedule. No finding is critical, because each has its own alert.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let now_ms = meta_client::clock::now_ms();
    if let Some(finding) = missing(cluster, BACKUP_DAYS, now_ms).await {
        return vec![finding];
    }
    let problems = problems(cluster, RESTORE_POINT_S, now_ms).await;
    let advice = "recent data may not be restorable; compare shardctl backup list";
    let finding = |(_, text)| Finding::new(Severity::Warning, "backups", text, advice);
    problems.into_iter().map(finding).collect()
}

/// Completes a destination from the cluster's.
fn resolve(
    catalog: &Catalog,
    given: Option<BackupDestination>,
) -> Result<BackupDestination, MetaError> {
    match (given, catalog.backups.destination.clone()) {
        (Some(given), Some(known))
            if given.location == known.location && given.key_file.is_none() =>
        {
            Ok(known)
        }
        (given, known) => given.or(known).ok_or_else(|| {
            refused(
                "the cluster has no backup location yet: run shardctl backup create --to DIRECTORY",
            )
        }),
    }
}

/// Checks a command against its repository, which it creates unless this is a dry run. The job belongs to
/// this proxy, which is known to reach the repository.
pub(crate) async fn start(
    cluster: &Cluster,
    command: BackupCommand,
    dry_run: bool,
) -> Result<Change, MetaError> {
    let catalog = cluster.catalog();
    let force = matches!(command, BackupCommand::DeleteBackup { force: true, .. });
    let (given, task) = match command {
        BackupCommand::CreateBackup {
            destination,
            options,
        } => (
            destination,
            BackupTask::Create {
                options,
                is_scheduled: false,
            },
        ),
        BackupCommand::ScheduleBackups {
            destination,
            schedule,
        } => (destination, BackupTask::Schedule(schedule)),
        BackupCommand::VerifyBackups {
            backup,
            bytes_per_second,
        } => (
            None,
            BackupTask::Verify {
                backup,
                bytes_per_second,
            },
        ),
        BackupCommand::DeleteBackup { backup, .. } => (None, BackupTask::Delete(backup)),
    };
    let job = BackupJob {
        destination: resolve(&catalog, given)?,
        task,
        owner: (cluster.incarnation)(),
        paused: false,
    };
    let command = Command::StartBackupJob(job.clone());
    catalog.apply(&command)?;
    let checked = check_task(cluster, &job, TaskCheck { force, dry_run });
    let late = |_| refused(format!("{} does not respond", job.destination.location));
    tokio::time::timeout(READ_TIMEOUT, checked)
        .await
        .map_err(late)?
        .map_err(refused)?;
    Ok(Change::Catalog(command))
}

/// How a backup task is checked against its repository.
struct TaskCheck {
    /// Allows a deletion that would otherwise be refused.
    force: bool,
    /// Leaves a missing repository uncreated.
    dry_run: bool,
}

/// Fails if the job could not succeed.
async fn check_task(
    cluster: &Cluster,
    job: &BackupJob,
    check: TaskCheck,
) -> Result<(), backup::BackupError> {
    let catalog = cluster.catalog();
    if matches!(&job.task, BackupTask::Schedule(schedule) if schedule.point_interval_ms.is_some()) {
        backup::postgres::check_archivable(&catalog)?;
    }
    match &job.task {
        BackupTask::Create { options, .. }
        | BackupTask::Schedule(BackupSchedule { options, .. }) => {
            if options.method == BackupMethod::Physical {
                cluster.backup_config.physical_command()?;
            }
            Repository::prepare(&job.destination, &catalog.cluster, check.dry_run).await
        }
        BackupTask::Verify { .. } => Ok(()),
        BackupTask::Delete(name) => {
            maintenance::check_deletable(
                &*cluster.repository.open(&job.destination).await?,
                name,
                check.force,
            )
            .await
        }
    }
}
