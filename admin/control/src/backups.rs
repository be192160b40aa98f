//! Starts backup jobs, and reads the cluster's backup repository.

use crate::Cluster;
use admin_types::backup::BackupCommand;
use backup::overview::BackupOverview;
use backup::{BackupError, Repository, maintenance};
use catalog::backup::{BackupDestination, BackupJob, BackupTask};
use catalog::{Catalog, Change, Command, Rejected};
use meta_client::MetaError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Timeout for reading a repository, whose storage may hang.
const READ_TIMEOUT: Duration = Duration::from_secs(25);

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

fn invalid(error: impl ToString) -> MetaError {
    Rejected::Invalid(error.to_string()).into()
}

/// Reads the repository of the schedule, or else of the last backup.
pub(crate) async fn overview(cluster: &Cluster) -> Result<BackupOverview, MetaError> {
    let catalog = cluster.catalog();
    let Some(destination) = &catalog.backups.destination else {
        return Ok(BackupOverview::default());
    };
    let read = async { BackupOverview::read(&*cluster.repository.open(destination).await?).await };
    let late = |_| invalid(format!("{} does not respond", destination.location));
    let overview = tokio::time::timeout(READ_TIMEOUT, read)
        .await
        .map_err(late)?
        .map_err(invalid)?;
    Ok(BackupOverview {
        schedule: catalog
            .backups
            .schedule()
            .map(|(_, schedule)| schedule.clone()),
        ..overview
    })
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
            invalid(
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
    let (given, task, force) = match command {
        BackupCommand::CreateBackup {
            destination,
            options,
        } => (
            destination,
            BackupTask::Create {
                options,
                is_scheduled: false,
            },
            false,
        ),
        BackupCommand::ScheduleBackups {
            destination,
            schedule,
        } => (destination, BackupTask::Schedule(schedule), false),
        BackupCommand::VerifyBackups {
            backup,
            bytes_per_second,
        } => (
            None,
            BackupTask::Verify {
                backup,
                bytes_per_second,
            },
            false,
        ),
        BackupCommand::DeleteBackup { backup, force } => (None, BackupTask::Delete(backup), force),
    };
    let job = BackupJob {
        destination: resolve(&catalog, given)?,
        task,
        owner: (cluster.incarnation)(),
        paused: false,
    };
    let command = Command::StartBackupJob(job.clone());
    catalog.apply(&command)?;
    let checked = async {
        match &job.task {
            BackupTask::Create { .. } | BackupTask::Schedule(_) => {
                Repository::prepare(&job.destination, &catalog.cluster, dry_run).await
            }
            BackupTask::Verify { .. } => Ok(()),
            BackupTask::Delete(name) => {
                maintenance::check_deletable(
                    &*cluster.repository.open(&job.destination).await?,
                    name,
                    force,
                )
                .await
            }
        }
    };
    let late = |_| invalid(format!("{} does not respond", job.destination.location));
    tokio::time::timeout(READ_TIMEOUT, checked)
        .await
        .map_err(late)?
        .map_err(invalid)?;
    Ok(Change::Catalog(command))
}
