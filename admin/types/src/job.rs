//! Response type of `GET /v1/jobs`, and the requests that control a job.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An operator's request to an unfinished job of any type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobRequest {
    /// Start no further work. A DDL statement that is running on a shard completes.
    Pause,
    /// Continue in the background.
    Resume,
    /// End the job. Refused once a shard has applied a schema change, or after a cutover.
    Cancel,
    /// End a DDL job even if the shards are left with different schemas.
    ForceCancel,
}

/// A resharding, DDL or import job, finished or not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobView {
    /// Job id.
    pub job: u64,
    /// `backup`, `ddl`, `import`, `index`, `provision`, `reshard`, `stream` or `verify`.
    pub job_type: String,
    /// `running`, `paused` or `cancelling`; once the job has ended, `completed`, `failed`, `cancelled` or
    /// `rolled back`.
    pub state: String,
    /// The statement, or a description of the job.
    pub description: String,
    /// The user who started the job.
    pub user: String,
    /// Name of the proxy that owns the job; `None` if the job has ended or waits for a takeover.
    pub owner: Option<String>,
    /// Start time, in Unix milliseconds.
    pub started_at_ms: u64,
    /// End time, in Unix milliseconds; `None` while the job is unfinished.
    pub ended_at_ms: Option<u64>,
    /// Summary of the progress; empty once the job has ended.
    pub progress: String,
    /// The bytes that a backup or provisioning job has transferred, and the estimated total or else 0.
    #[serde(default)]
    pub bytes: Option<(u64, u64)>,
    /// The progress of each shard, or of each table of a resharding job.
    pub parts: Vec<JobPart>,
    /// The steps of a DDL job's plan.
    #[serde(default)]
    pub steps: Vec<JobStepView>,
    /// The last error; empty if there is none.
    pub last_error: String,
}

/// A step in the plan of a DDL job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobStepView {
    /// What the step does.
    pub description: String,
    /// `done`, `current` or `pending`; `rolling back` for the steps that a failed job takes back.
    pub state: String,
    /// True for the first step that cannot be taken back.
    pub is_point_of_no_return: bool,
}

/// The progress of a job on one shard or table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobPart {
    /// Shard or table name.
    pub name: String,
    /// Description of the progress.
    pub progress: String,
}
