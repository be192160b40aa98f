//! History of jobs: who started each job, when it started and ended, and its outcome.

use crate::command::Command;
use crate::job::{JobId, JobState, JobType};
use crate::model::Catalog;
use crate::replication::ProvisioningJob;
use crate::reshard::{Reshard, ReshardProgress};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use utoipa::ToSchema;

/// Maximum number of finished jobs of each type in the history.
const HISTORY_MAX: usize = 500;
/// Maximum length of a description or an error in the history, in characters.
const TEXT_CHARS_MAX: usize = 1_000;

/// The outcome of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobOutcome {
    /// The job was carried out.
    Completed,
    /// A resharding job cut over and was then rolled back.
    RolledBack,
    /// The job was cancelled.
    Cancelled,
    /// The job ended with an error and left nothing changed.
    Failed,
}

impl JobOutcome {
    /// Returns the outcome as text.
    pub fn name(self) -> &'static str {
        match self {
            JobOutcome::Completed => "completed",
            JobOutcome::RolledBack => "rolled back",
            JobOutcome::Cancelled => "cancelled",
            JobOutcome::Failed => "failed",
        }
    }
}

/// The history entry of a job. Times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobRecord {
    /// Job id.
    #[schema(value_type = u64)]
    pub job: JobId,
    /// Job type.
    #[schema(value_type = String)]
    pub job_type: JobType,
    /// Description of the job.
    pub text: String,
    /// The user who started the job.
    pub who: String,
    /// Start time.
    pub started_at_ms: u64,
    /// Time of the first cutover of a resharding job.
    pub cutover_at_ms: Option<u64>,
    /// End time and outcome; `None` while the job is running.
    pub ended: Option<(u64, JobOutcome)>,
    /// Number of rows copied.
    pub rows: u64,
    /// How long statements were buffered during the cutover, in milliseconds.
    pub pause_ms: Option<u64>,
    /// The last error of a DDL, import, rebuild or provisioning job; empty if there was none.
    pub error: String,
    /// The MySQL code and SQLSTATE of the error that has ended an online rebuild.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_code: Option<(u16, String)>,
}

/// A command that has been applied to the catalog.
pub(crate) struct AppliedCommand<'a> {
    pub command: &'a Command,
    pub before: &'a Catalog,
    pub now: &'a Catalog,
    /// The user who submitted the command.
    pub who: &'a str,
    pub at_ms: u64,
}

impl JobRecord {
    fn new(job: JobId, job_type: JobType, text: &str, change: &AppliedCommand<'_>) -> Self {
        Self {
            job,
            job_type,
            text: shortened(text),
            who: change.who.to_string(),
            started_at_ms: change.at_ms,
            cutover_at_ms: None,
            ended: None,
            rows: 0,
            pause_ms: None,
            error: String::new(),
            error_code: None,
        }
    }

    fn record_cutover(&mut self, now: &Reshard, at_ms: u64) {
        if now.phase.is_cut_over() && self.cutover_at_ms.is_none() {
            self.cutover_at_ms = Some(at_ms);
        }
    }

    fn record_progress(&mut self, progress: &ReshardProgress) {
        // The counters restart when the direction is reversed for the rollback window.
        let rows = progress.tables.iter().map(|t| t.copied).sum();
        self.rows = self.rows.max(rows);
        self.pause_ms = progress.pause_ms.or(self.pause_ms);
    }
}

/// Recent jobs, including unfinished ones, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobHistory(VecDeque<JobRecord>);

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

impl JobHistory {
    /// Returns all records, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &JobRecord> {
        self.0.iter()
    }

    /// Returns the records of one type of job, oldest first.
    pub fn of_type(&self, job_type: JobType) -> impl DoubleEndedIterator<Item = &JobRecord> {
        self.iter().filter(move |r| r.job_type == job_type)
    }

    fn record_mut(&mut self, job: JobId) -> Option<&mut JobRecord> {
        self.0.iter_mut().rev().find(|r| r.job == job)
    }

    pub(crate) fn record_error(&mut self, job: JobId, error: &str) {
        // A former owner may report its own failure after the job has completed.
        let is_completed = |r: &JobRecord| matches!(r.ended, Some((_, JobOutcome::Completed)));
        if let Some(record) = self.record_mut(job).filter(|r| !is_completed(r)) {
            record.error = shortened(error);
        }
    }

    /// Records the DDL and import jobs that a change started or ended.
    pub(crate) fn record_jobs(&mut self, change: &AppliedCommand<'_>) {
        let AppliedCommand { before, now, .. } = change;
        let completes = change.command.finishes_job();
        for lease in now
            .job_leases()
            .filter(|l| !before.jobs.contains_key(&l.id))
        {
            if let Some(job) = now.jobs.get(&lease.id) {
                let text = job.statement_text();
                self.push(JobRecord::new(job.id, lease.job_type, &text, change));
            }
        }
        for job in before
            .jobs
            .values()
            .filter(|j| !now.jobs.contains_key(&j.id))
        {
            let outcome = match job.state {
                _ if completes => JobOutcome::Completed,
                JobState::Paused | JobState::Cancelling { .. } => JobOutcome::Cancelled,
                JobState::Foreground | JobState::Background => JobOutcome::Failed,
            };
            if let Some(record) = self.record_mut(job.id) {
                // A cutover ends the index jobs of its tables.
                let is_replaced = job.is_index_job() && !completes && record.error.is_empty();
                let outcome = if is_replaced {
                    JobOutcome::Cancelled
                } else {
                    outcome
                };
                record.ended = Some((change.at_ms, outcome));
                if completes {
                    record.error.clear();
                }
            }
        }
    }

    /// Records the provisioning jobs that a change started or ended.
    pub(crate) fn record_provisioning(&mut self, change: &AppliedCommand<'_>) {
        let AppliedCommand { before, now, .. } = change;
        for ProvisioningJob {
            lease,
            shard,
            target: instance,
        } in now.provisioning_jobs()
        {
            if before.provisioning_job(lease.id).is_none() {
                let text = format!("copy shard {} to instance {}", shard.name, instance.name);
                self.push(JobRecord::new(lease.id, lease.job_type, &text, change));
            }
        }
        for ProvisioningJob {
            lease,
            shard,
            target: instance,
        } in before.provisioning_jobs()
        {
            let has_ended = now.provisioning_job(lease.id).is_none();
            let Some(record) = self.record_mut(lease.id).filter(|_| has_ended) else {
                continue;
            };
            let instance = now
                .shards
                .get(&shard.id)
                .and_then(|s| s.instance(instance.id));
            if instance.is_some_and(|i| i.is_active()) {
                record.ended = Some((change.at_ms, JobOutcome::Completed));
                record.error.clear();
            } else {
                record.ended = Some((change.at_ms, JobOutcome::Cancelled));
            }
        }
    }

    /// Records the backup jobs that a change started or ended.
    pub(crate) fn record_backups(&mut self, change: &AppliedCommand<'_>) {
        let before = &change.before.backups.jobs;
        let now = &change.now.backups.jobs;
        for (id, job) in now.iter().filter(|(id, _)| !before.contains_key(id)) {
            self.push(JobRecord::new(*id, JobType::Backup, &job.text(), change));
        }
        for id in before.keys().filter(|id| !now.contains_key(id)) {
            self.record_end(*id, change);
        }
    }

    /// Records the comparisons of replicas that a change started or ended.
    pub(crate) fn record_verifications(&mut self, change: &AppliedCommand<'_>) {
        let AppliedCommand { before, now, .. } = change;
        for job in now.verification_jobs() {
            if before.verification_job(job.lease.id).is_none() {
                let text = format!("compare instance {} with its primary", job.replica.name);
                self.push(JobRecord::new(job.lease.id, JobType::Verify, &text, change));
            }
        }
        for job in before.verification_jobs() {
            if now.verification_job(job.lease.id).is_none() {
                self.record_end(job.lease.id, change);
            }
        }
    }

    /// Records the end of a job that only its owner can complete or fail.
    fn record_end(&mut self, job: JobId, change: &AppliedCommand<'_>) {
        let outcome = match change.command {
            command if command.finishes_job() => JobOutcome::Completed,
            Command::AsJobOwner { .. } => JobOutcome::Failed,
            _ => JobOutcome::Cancelled,
        };
        if let Some(record) = self.record_mut(job) {
            record.ended = Some((change.at_ms, outcome));
            if outcome == JobOutcome::Completed {
                record.error.clear();
            }
        }
    }

    /// Marks the unfinished jobs that `catalog` does not have as cancelled.
    pub(crate) fn cancel_missing(&mut self, catalog: &Catalog, at_ms: u64) {
        for record in self.0.iter_mut().filter(|r| r.ended.is_none()) {
            if catalog.job_leases().all(|lease| lease.id != record.job) {
                record.ended = Some((at_ms, JobOutcome::Cancelled));
            }
        }
    }

    /// Records the resharding jobs that a change started, advanced or ended.
    pub(crate) fn record_reshards(
        &mut self,
        change: &AppliedCommand<'_>,
        progress: &BTreeMap<JobId, ReshardProgress>,
    ) {
        let AppliedCommand { before, now, .. } = change;
        for (id, reshard) in &now.reshards {
            if !before.reshards.contains_key(id) {
                let text = &reshard.spec.text;
                self.push(JobRecord::new(*id, JobType::Reshard, text, change));
            }
            if let Some(record) = self.record_mut(*id) {
                record.record_cutover(reshard, change.at_ms);
            }
        }
        for (id, last) in &before.reshards {
            let Some(record) = self.record_mut(*id) else {
                continue;
            };
            if let Some(progress) = progress.get(id) {
                record.record_progress(progress);
            }
            if let Some(failure) = &last.failure {
                record.error = shortened(&failure.message);
                record.error_code = Some((failure.code, failure.sqlstate.clone()));
            }
            let outcome = match (last.phase.is_cut_over(), record.cutover_at_ms) {
                (true, _) => JobOutcome::Completed,
                _ if last.failure.is_some() => JobOutcome::Failed,
                (false, Some(_)) => JobOutcome::RolledBack,
                (false, None) => JobOutcome::Cancelled,
            };
            record.ended = (!now.reshards.contains_key(id)).then_some((change.at_ms, outcome));
        }
    }

    /// Adds a record. The limit is per type, so that a large schema does not evict the resharding history.
    fn push(&mut self, record: JobRecord) {
        let is_evictable = |r: &JobRecord| r.job_type == record.job_type && r.ended.is_some();
        if self.0.iter().filter(|r| is_evictable(r)).count() >= HISTORY_MAX
            && let Some(oldest) = self.0.iter().position(is_evictable)
        {
            self.0.remove(oldest);
        }
        self.0.push_back(record);
    }
}
