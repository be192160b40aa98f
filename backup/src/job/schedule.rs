//! The schedule job: starts periodic backups, archives the binlogs, and deletes what has expired.

use super::context::{AUDIT_USER, JobContext};
use super::manifest_writer::{ARCHIVE, ManifestWriter};
use super::recorder::Recorder;
use crate::error::{BackupError, failed};
use crate::maintenance;
use crate::manifest::{ManifestKind, WINDOW_GAP_MS};
use crate::repository::Repository;
use crate::restore_points::{Retention, Timeline};
use catalog::backup::{BackupDestination, BackupJob, BackupSchedule, BackupTask};
use catalog::{Command, ShardId};
use meta_client::clock::now_ms;
use stats::UtcTimestamp;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior};

/// How long one manifest of the archive grows. It is rewritten for every restore point.
const MANIFEST_MS: u64 = 10 * 60_000;
/// The longest time between two readings of the repository, and between two attempts at a backup.
const REVIEW_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of recent manifests that are searched for a point to continue from.
const RESUME_MANIFESTS_MAX: usize = 8;
/// The age at which files of the archive without a manifest are deleted.
const ABANDONED_MS: u64 = 7 * DAY_MS;
const DAY_MS: u64 = 86_400_000;

struct ScheduleRun<'a> {
    cx: &'a JobContext,
    repository: &'a Repository,
    destination: &'a BackupDestination,
    schedule: &'a BackupSchedule,
    /// True while the archive cannot continue without a new backup.
    has_gap: Cell<bool>,
    /// Each shard's count of divergences at the last backup.
    divergences: RefCell<BTreeMap<ShardId, u32>>,
    /// The last errors of the archive, and of backups and retention.
    errors: RefCell<[String; 2]>,
}

/// Runs until the future is dropped.
pub(super) async fn run(
    cx: &JobContext,
    repository: &Repository,
    destination: &BackupDestination,
    schedule: &BackupSchedule,
) -> Result<(), BackupError> {
    cx.check_repository(repository).await?;
    let run = ScheduleRun {
        cx,
        repository,
        destination,
        schedule,
        has_gap: Cell::new(false),
        divergences: RefCell::default(),
        errors: RefCell::default(),
    };
    cx.progress.begin("waiting for the next backup");
    let never = tokio::select! {
        never = run.archive() => never,
        never = run.back_up_and_expire() => never,
    };
    match never {}
}

impl ScheduleRun<'_> {
    async fn report(&self, part: usize, result: &Result<(), BackupError>) {
        self.errors.borrow_mut()[part] = result
            .as_ref()
            .err()
            .map(ToString::to_string)
            .unwrap_or_default();
        let error = self
            .errors
            .borrow()
            .iter()
            .find(|error| !error.is_empty())
            .cloned();
        self.cx.report_error(&error.unwrap_or_default()).await;
    }

    async fn archive(&self) -> Infallible {
        let Some(interval_ms) = self.schedule.point_interval_ms else {
            return std::future::pending().await;
        };
        let mut ticks = tokio::time::interval(Duration::from_millis(interval_ms));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut recorder = Recorder::new(self.cx, self.schedule.options.method);
        let mut writer = None;
        let mut is_resumed = false;
        loop {
            ticks.tick().await;
            let result = async {
                if !std::mem::take(&mut is_resumed) && !self.resume(&mut recorder).await? {
                    self.cx.progress.begin("waiting for a backup");
                    return Ok(());
                }
                self.add_point(&mut recorder, &mut writer).await?;
                self.cx.progress.begin("archiving");
                is_resumed = true;
                Ok(())
            };
            let result = result.await;
            match &result {
                Err(BackupError::Gap(_)) => self.has_gap.set(true),
                _ if is_resumed => self.has_gap.set(false),
                _ => {}
            }
            self.report(0, &result).await;
        }
    }

    async fn add_point<'s>(
        &'s self,
        recorder: &mut Recorder<'_>,
        writer: &mut Option<ManifestWriter<'s>>,
    ) -> Result<(), BackupError> {
        // An idle cluster only extends its last point.
        let is_full = |writer: &ManifestWriter<'_>| {
            let last = writer.manifest.points.last();
            last.is_some_and(|last| last.time_ms.abs_diff(writer.manifest.started_ms) > MANIFEST_MS)
        };
        let writer = match writer.take().filter(|writer| !is_full(writer)) {
            Some(open) => writer.insert(open),
            None => {
                let mariadb = self.cx.shared.shards.flavor().mariadb;
                writer.insert(ManifestWriter::new(
                    self.repository,
                    ManifestKind::Archive,
                    mariadb,
                )?)
            }
        };
        crate::postgres::check_archivable(&self.cx.shared.catalog())?;
        let point = recorder.record(writer).await?;
        writer.publish(point).await
    }

    /// Finds the last usable point that the shards' binlogs continue. Returns false if there is no backup.
    async fn resume(&self, recorder: &mut Recorder<'_>) -> Result<bool, BackupError> {
        let list = self.repository.summaries().await?;
        let mut recent = Vec::new();
        for manifest in Timeline::new(list.iter(), |_| true).usable_manifests() {
            if recent.len() < RESUME_MANIFESTS_MAX && !recent.contains(&&manifest.name) {
                recent.push(&manifest.name);
            }
        }
        if recent.is_empty() {
            return Ok(false);
        }
        let cut = recorder.cut().await?;
        for name in recent {
            let manifest = self.repository.manifest(name).await?;
            if manifest
                .points
                .iter()
                .rev()
                .any(|point| recorder.resume(point, &cut))
            {
                return Ok(true);
            }
        }
        Err(BackupError::Gap(
            "the shards' binlogs continue no recent restore point".into(),
        ))
    }

    async fn back_up_and_expire(&self) -> Infallible {
        let every = Duration::from_secs(self.schedule.every_s);
        let review_interval = (every / 4).clamp(POLL_INTERVAL, REVIEW_INTERVAL);
        let mut next_review = Instant::now();
        let mut next_attempt = Instant::now();
        let mut last_backup_ms = None;
        let mut was_running = false;
        let mut is_own = false;
        let mut has_failed = false;
        loop {
            let is_running = self.cx.shared.catalog().backups.running_backup().is_some();
            let has_ended = std::mem::replace(&mut was_running, is_running) && !is_running;
            if has_ended || Instant::now() >= next_review {
                next_review = Instant::now() + review_interval;
                let reviewed = self.last_backup_ms().await;
                let has_new_backup = reviewed
                    .as_ref()
                    .is_ok_and(|now| Some(*now) != last_backup_ms);
                if has_new_backup {
                    // A gap that is seen from now on needs another backup.
                    self.has_gap.set(false);
                }
                has_failed = !has_new_backup && (has_failed || has_ended && is_own);
                is_own &= !has_ended;
                last_backup_ms = reviewed.as_ref().ok().copied();
                let mut result = reviewed.and(self.expire().await);
                if has_failed && result.is_ok() {
                    result = Err(failed(
                        "the last backup did not complete: see shardctl job list",
                    ));
                }
                self.report(1, &result).await;
            }
            let is_due = last_backup_ms.is_some_and(|last: Option<u64>| {
                // A backup from a clock that was ahead must not suspend the schedule until its time.
                let is_late = |ms: u64| now_ms().abs_diff(ms) / 1_000 >= self.schedule.every_s;
                self.has_gap.get()
                    || self.has_doubtful_backup()
                    || last.is_none_or(|ms| is_late(ms) && self.schedule.between.contains(now_ms()))
            });
            if is_due && !is_running && Instant::now() >= next_attempt {
                next_attempt = Instant::now() + every.min(RETRY_INTERVAL);
                was_running = true;
                is_own = true;
                self.report(1, &self.start_backup().await).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns when the last complete backup started.
    async fn last_backup_ms(&self) -> Result<Option<u64>, BackupError> {
        let list = self.repository.summaries().await?;
        let last = list.iter().rfind(|manifest| manifest.is_backup());
        let points = last.iter().flat_map(|manifest| &manifest.points);
        let parts = points.flat_map(|point| &point.shards);
        let counts = parts.filter_map(|(id, part)| Some((*id, part.base.as_ref()?.divergences)));
        self.divergences.replace(counts.collect());
        Ok(last.map(|manifest| manifest.started_ms))
    }

    /// Returns true if the last backup may be the copy of a server that has since been found to differ.
    fn has_doubtful_backup(&self) -> bool {
        let catalog = self.cx.shared.catalog();
        self.divergences.borrow().iter().any(|(id, count)| {
            let shard = catalog.shards.get(id);
            shard.is_some_and(|shard| shard.replication.divergences != *count)
        })
    }

    async fn start_backup(&self) -> Result<(), BackupError> {
        let lease = self.cx.lease;
        let options = self.schedule.options;
        let start = Command::StartBackupJob(BackupJob {
            destination: self.destination.clone(),
            task: BackupTask::Create {
                options,
                is_scheduled: true,
            },
            owner: lease.owner,
            paused: false,
        });
        let meta = &self.cx.shared.meta;
        meta.propose_as(AUDIT_USER, start.as_job_owner(lease.id, lease.owner), None)
            .await?;
        Ok(())
    }

    async fn expire(&self) -> Result<(), BackupError> {
        let every_ms = self.schedule.every_s.saturating_mul(1_000);
        let retention = Retention {
            now_ms: now_ms(),
            keep_ms: self.schedule.keep_s.saturating_mul(1_000),
            pause_max_ms: match self.schedule.point_interval_ms {
                Some(_) => WINDOW_GAP_MS,
                None if self.schedule.between == Default::default() => every_ms,
                None => every_ms.max(DAY_MS),
            },
        };
        maintenance::expire(self.repository, retention).await?;
        let day = UtcTimestamp(now_ms().saturating_sub(ABANDONED_MS))
            .date_and_time()
            .replace('-', "");
        let is_abandoned = |name: &&String| {
            name.strip_prefix(ARCHIVE)
                .is_some_and(|time| time < day.as_str())
        };
        for name in self
            .repository
            .incomplete()
            .await?
            .iter()
            .filter(is_abandoned)
        {
            self.repository.delete(name).await?;
        }
        Ok(())
    }
}
