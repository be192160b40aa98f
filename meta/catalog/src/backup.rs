//! Backup jobs. The backups themselves are described only in their repository, which outlives the cluster.

use crate::command::Rejected;
use crate::day_window::DayWindow;
use crate::job::{JobId, JobLease, JobState, JobTransition, JobType};
use crate::model::Catalog;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The longest interval between restore points, in milliseconds.
pub const POINT_INTERVAL_MS_MAX: u64 = 30_000;
const POINT_INTERVAL_MS_MIN: u64 = 200;

/// Where backups are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupDestination {
    /// An absolute directory that all proxies share, or `s3://bucket/prefix`.
    pub location: String,
    /// The file with the encryption key, on every proxy; `None` if the backups are not encrypted.
    #[serde(default)]
    pub key_file: Option<String>,
}

/// How a shard is copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupMethod {
    /// SQL statements, read from a snapshot.
    #[default]
    Logical,
    /// Data files, from the proxy's `backup.physical_command`.
    Physical,
}

impl BackupMethod {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            BackupMethod::Logical => "logical",
            BackupMethod::Physical => "physical",
        }
    }
}

/// The options of a full backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BackupOptions {
    /// How shards are copied.
    pub method: BackupMethod,
    /// Maximum bytes read per second from all shards together; 0 for no limit.
    pub bytes_per_second: u64,
}

/// Periodic full backups, binlog archiving and retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupSchedule {
    /// Seconds between full backups.
    pub every_s: u64,
    /// The daily window in which periodic backups start.
    #[serde(default)]
    #[schema(value_type = String)]
    pub between: DayWindow,
    /// Seconds for which restore points are kept.
    pub keep_s: u64,
    /// Milliseconds between restore points; `None` if binlogs are not archived.
    pub point_interval_ms: Option<u64>,
    /// The options of each backup.
    #[serde(default)]
    pub options: BackupOptions,
}

/// What a backup job does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupTask {
    /// Takes a full backup.
    Create {
        /// The backup's options.
        options: BackupOptions,
        /// True if the schedule started it; retention deletes only such backups.
        is_scheduled: bool,
    },
    /// Reads stored files and compares their checksums.
    Verify {
        /// The backup's name; `None` for the whole repository.
        backup: Option<String>,
        /// Maximum bytes read per second; 0 for no limit.
        bytes_per_second: u64,
    },
    /// Deletes the backup with this name.
    Delete(String),
    /// Follows a schedule until it is replaced or cancelled.
    Schedule(BackupSchedule),
}

/// An unfinished backup job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupJob {
    /// The repository.
    pub destination: BackupDestination,
    /// What the job does.
    pub task: BackupTask,
    /// The incarnation that runs the job; 0 if none does.
    pub owner: u64,
    /// True if the job waits for an operator to resume it.
    pub paused: bool,
}

impl BackupJob {
    /// Describes the job for the job history and the audit log.
    pub fn text(&self) -> String {
        let location = &self.destination.location;
        match &self.task {
            BackupTask::Create { .. } => format!("back up the cluster to {location}"),
            BackupTask::Verify { backup, .. } => {
                format!(
                    "verify {} in {location}",
                    backup.as_deref().unwrap_or("all backups")
                )
            }
            BackupTask::Delete(backup) => format!("delete {backup} in {location}"),
            BackupTask::Schedule(_) => format!("run the backup schedule for {location}"),
        }
    }
}

/// The catalog's part of backup and restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupState {
    /// The destination of commands that name none: the schedule's, or else that of the last backup.
    pub destination: Option<BackupDestination>,
    /// Unfinished jobs.
    pub jobs: BTreeMap<JobId, BackupJob>,
    /// The time of the restore point that this catalog came from, in Unix milliseconds.
    pub restored_ms: Option<u64>,
}

impl BackupState {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the schedule and its job.
    pub fn schedule(&self) -> Option<(JobId, &BackupSchedule)> {
        self.jobs.iter().find_map(|(id, job)| match &job.task {
            BackupTask::Schedule(schedule) => Some((*id, schedule)),
            _ => None,
        })
    }

    /// Returns the job that is taking a full backup.
    pub fn running_backup(&self) -> Option<JobId> {
        let mut jobs = self.jobs.iter();
        let found = jobs.find(|(_, job)| matches!(job.task, BackupTask::Create { .. }));
        found.map(|(id, _)| *id)
    }

    pub(crate) fn leases(&self) -> impl Iterator<Item = JobLease> {
        self.jobs.iter().map(|(id, job)| JobLease {
            id: *id,
            job_type: JobType::Backup,
            owner: job.owner,
            state: if job.paused {
                JobState::Paused
            } else {
                JobState::Background
            },
        })
    }

    pub(crate) fn transition(
        &mut self,
        id: JobId,
        transition: JobTransition,
    ) -> Result<(), Rejected> {
        let job = self.jobs.get_mut(&id);
        let job = job.ok_or_else(|| Rejected::Missing(format!("job {}", id.0)))?;
        match transition {
            JobTransition::TakeOver { by, .. } => job.owner = by,
            JobTransition::GiveUp { .. } | JobTransition::Pause => job.paused = true,
            JobTransition::Resume => job.paused = false,
            JobTransition::Cancel { .. } => drop(self.jobs.remove(&id)),
            JobTransition::Attach { .. } => {
                return Err(Rejected::Invalid(format!("job {} has no statement", id.0)));
            }
        }
        Ok(())
    }
}

impl Catalog {
    /// Adds a job. A schedule replaces the previous one.
    pub(crate) fn start_backup_job(&mut self, job: &BackupJob) -> Result<(), Rejected> {
        let state = &mut self.backups;
        let scheduled = state.schedule().map(|(id, _)| id);
        match (&job.task, state.running_backup()) {
            (BackupTask::Create { .. }, Some(JobId(id))) => {
                return Err(Rejected::Invalid(format!(
                    "job {id} is already taking a backup: wait for it, or run shardctl job cancel {id}"
                )));
            }
            (BackupTask::Create { .. }, None) if scheduled.is_none() => {
                state.destination = Some(job.destination.clone());
            }
            (BackupTask::Schedule(schedule), _) => {
                schedule.check()?;
                state.jobs.retain(|id, _| Some(*id) != scheduled);
                state.destination = Some(job.destination.clone());
            }
            _ => {}
        }
        self.last_id += 1;
        state.jobs.insert(JobId(self.last_id), job.clone());
        Ok(())
    }
}

impl BackupSchedule {
    fn check(&self) -> Result<(), Rejected> {
        let intervals = POINT_INTERVAL_MS_MIN..=POINT_INTERVAL_MS_MAX;
        let why = if self.every_s == 0 || self.keep_s == 0 {
            "the time between backups and the retention must be at least 1 s"
        } else if self
            .point_interval_ms
            .is_some_and(|ms| !intervals.contains(&ms))
        {
            "the interval between restore points must be between 200 ms and 30 s"
        } else {
            return Ok(());
        };
        Err(Rejected::Invalid(why.to_string()))
    }
}
