//! The job that compares a replica's rows with its primary's, and what it has found.

use super::invalid;
use crate::shard::{Instance, InstanceState, Shard};
use crate::{Catalog, JobId, JobLease, JobState, JobTransition, JobType, Rejected};
use serde::{Deserialize, Serialize};

/// The comparisons of one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaVerification {
    /// When the last one began, in Unix milliseconds; 0 if none has.
    pub started_ms: u64,
    /// Where the rows differ. It lasts until a rebuild, or a comparison that finds them equal.
    pub difference: Option<String>,
    running: Option<RunningVerification>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct RunningVerification {
    job: JobId,
    /// The incarnation that runs the job; 0 if none does.
    owner: u64,
    paused: bool,
}

impl ReplicaVerification {
    /// Ends the job and drops its finding, when the instance gets other data or becomes the primary.
    pub(super) fn forget_data(&mut self) {
        self.difference = None;
        self.running = None;
    }
}

/// What a comparison has found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerificationOutcome {
    /// All rows are equal.
    Equal,
    /// Rows differ, as described.
    Differs(String),
    /// Not all rows could be compared.
    Incomplete,
}

/// Starts or ends a comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerificationCommand {
    /// Starts a job, whose id is the new catalog's `last_id`.
    Start {
        /// The replica's name, or its `host:port`.
        instance: String,
        /// The time, in Unix milliseconds.
        at_ms: u64,
    },
    /// Ends a job.
    End {
        /// Job id.
        job: JobId,
        /// What it has found.
        outcome: VerificationOutcome,
    },
}

impl VerificationCommand {
    /// Describes the command for the audit log.
    pub(crate) fn audit_text(&self) -> Option<String> {
        match self {
            Self::Start { instance, .. } => Some(format!("started verifying instance {instance}")),
            Self::End {
                job,
                outcome: VerificationOutcome::Differs(what),
            } => Some(format!("job {} found that {what}", job.0)),
            Self::End { .. } => None,
        }
    }
}

/// An unfinished comparison.
#[derive(Debug)]
pub struct VerificationJob<'c> {
    /// The job's id, owner and state.
    pub lease: JobLease,
    /// The replica's shard.
    pub shard: &'c Shard,
    /// The replica.
    pub replica: &'c Instance,
}

impl Instance {
    /// Returns true if the instance's data is known or suspected to differ from what its GTIDs say.
    pub(super) fn has_other_data(&self) -> bool {
        self.verification.difference.is_some()
            || matches!(self.state, InstanceState::Diverged { .. })
    }
}

impl Catalog {
    /// Returns the unfinished comparisons.
    pub fn verification_jobs(&self) -> impl Iterator<Item = VerificationJob<'_>> {
        self.shards.values().flat_map(|shard| {
            shard.replicas().iter().filter_map(move |replica| {
                let running = replica.verification.running?;
                let lease = JobLease {
                    id: running.job,
                    job_type: JobType::Verify,
                    owner: running.owner,
                    state: if running.paused {
                        JobState::Paused
                    } else {
                        JobState::Background
                    },
                };
                Some(VerificationJob {
                    lease,
                    shard,
                    replica,
                })
            })
        })
    }

    /// Looks up an unfinished comparison.
    pub fn verification_job(&self, id: JobId) -> Option<VerificationJob<'_>> {
        self.verification_jobs().find(|job| job.lease.id == id)
    }

    pub(crate) fn change_verification(
        &mut self,
        command: &VerificationCommand,
    ) -> Result<(), Rejected> {
        match command {
            VerificationCommand::Start { instance, at_ms } => {
                self.start_verification(instance, *at_ms)
            }
            VerificationCommand::End { job, outcome } => self.end_verification(*job, outcome),
        }
    }

    fn start_verification(&mut self, name: &str, at_ms: u64) -> Result<(), Rejected> {
        let (shard, id) = self.find_instance(name)?;
        let job = JobId(self.last_id + 1);
        let shard = self.shard_mut(shard)?;
        if id == shard.primary().id {
            return invalid(format!(
                "{name} is the primary of shard {}; name one of its replicas (shardctl instance list)",
                shard.name
            ));
        }
        let replica = shard.instance_mut(id)?;
        if !replica.is_active() {
            let state = replica.state.name();
            return invalid(format!(
                "{name} is {state}, and only a replica that replicates can be verified"
            ));
        }
        if let Some(running) = replica.verification.running {
            return invalid(format!("job {} is already verifying {name}", running.job.0));
        }
        replica.verification.started_ms = at_ms;
        replica.verification.running = Some(RunningVerification {
            job,
            owner: 0,
            paused: false,
        });
        self.last_id = job.0;
        Ok(())
    }

    fn end_verification(
        &mut self,
        job: JobId,
        outcome: &VerificationOutcome,
    ) -> Result<(), Rejected> {
        let found = self
            .verification_job(job)
            .map(|job| (job.shard.id, job.replica.id));
        let (shard, id) = found.ok_or_else(|| Rejected::Missing(format!("job {}", job.0)))?;
        let shard = self.shard_mut(shard)?;
        let verification = &mut shard.instance_mut(id)?.verification;
        verification.running = None;
        let difference = match outcome {
            VerificationOutcome::Equal => None,
            VerificationOutcome::Differs(what) => Some(what.clone()),
            VerificationOutcome::Incomplete => return Ok(()),
        };
        let is_news = difference.is_some() != verification.difference.is_some();
        verification.difference = difference;
        if is_news {
            // A difference ends by a repair that no binlog has, so its end outdates the backups too.
            shard.count_divergence();
            // A promotion that was decided before must not happen.
            shard.replication.version += 1;
        }
        Ok(())
    }

    pub(crate) fn transition_verification(
        &mut self,
        job: JobId,
        transition: JobTransition,
    ) -> Result<(), Rejected> {
        let instances = self
            .shards
            .values_mut()
            .flat_map(|shard| &mut shard.instances);
        let mut all = instances.filter_map(|instance| instance.verification.running.as_mut());
        let running = all.find(|running| running.job == job);
        let running = running.ok_or_else(|| Rejected::Missing(format!("job {}", job.0)))?;
        match transition {
            JobTransition::TakeOver { by, .. } => running.owner = by,
            JobTransition::GiveUp { .. } | JobTransition::Pause => running.paused = true,
            JobTransition::Resume => running.paused = false,
            JobTransition::Cancel { .. } => {
                return self.end_verification(job, &VerificationOutcome::Incomplete);
            }
            JobTransition::Attach { .. } => {
                return invalid(format!("job {} has no statement", job.0));
            }
        }
        Ok(())
    }
}
