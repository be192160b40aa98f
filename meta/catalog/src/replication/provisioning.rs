//! The job that copies a shard's data to an instance. Its record is [`InstanceState::Provisioning`].

use super::invalid;
use crate::shard::{Instance, InstanceState, Shard};
use crate::{Catalog, JobId, JobLease, JobState, JobTransition, JobType, Rejected};
use serde::{Deserialize, Serialize};

/// The progress of a job other than resharding, for display.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyProgress {
    /// What the job is doing.
    pub stage: String,
    /// Bytes copied in the current attempt.
    pub done_bytes: u64,
    /// Estimated bytes to copy; 0 if unknown.
    pub total_bytes: u64,
}

impl Instance {
    /// Returns the lease of the job that provisions the instance, if there is one.
    pub fn provisioning_lease(&self) -> Option<JobLease> {
        let InstanceState::Provisioning {
            job, owner, paused, ..
        } = self.state
        else {
            return None;
        };
        Some(JobLease {
            id: job,
            job_type: JobType::Provision,
            owner,
            state: if paused {
                JobState::Paused
            } else {
                JobState::Background
            },
        })
    }
}

/// An unfinished job that copies a shard's data to a replica.
#[derive(Debug)]
pub struct ProvisioningJob<'c> {
    /// The job's id, owner and state.
    pub lease: JobLease,
    /// The shard that is copied.
    pub shard: &'c Shard,
    /// The instance that receives the copy.
    pub target: &'c Instance,
}

impl ProvisioningJob<'_> {
    /// Returns true if no other replica and no backup may be copied.
    pub fn needs_primary(&self) -> bool {
        matches!(
            self.target.state,
            InstanceState::Provisioning {
                needs_primary: true,
                ..
            }
        )
    }
}

impl Catalog {
    /// Returns the unfinished provisioning jobs, each with its shard and instance.
    pub fn provisioning_jobs(&self) -> impl Iterator<Item = ProvisioningJob<'_>> {
        self.shards.values().flat_map(|shard| {
            let replicas = shard.replicas().iter();
            replicas.filter_map(move |replica| {
                Some(ProvisioningJob {
                    lease: replica.provisioning_lease()?,
                    shard,
                    target: replica,
                })
            })
        })
    }

    /// Looks up an unfinished provisioning job.
    pub fn provisioning_job(&self, id: JobId) -> Option<ProvisioningJob<'_>> {
        self.provisioning_jobs().find(|job| job.lease.id == id)
    }

    /// Returns true for an unfinished job that reports a [`CopyProgress`].
    pub(crate) fn has_copy_job(&self, id: JobId) -> bool {
        self.provisioning_job(id).is_some()
            || self.backups.jobs.contains_key(&id)
            || self.verification_job(id).is_some()
            || self.jobs.contains_key(&id)
    }

    pub(crate) fn transition_provisioning(
        &mut self,
        lease: JobLease,
        transition: JobTransition,
    ) -> Result<(), Rejected> {
        let job = lease.id;
        let was_paused = lease.state == JobState::Paused;
        let (owner, paused) = match transition {
            JobTransition::TakeOver { by, .. } => (by, was_paused),
            JobTransition::GiveUp { .. } | JobTransition::Pause => (lease.owner, true),
            JobTransition::Resume => (lease.owner, false),
            // A partial copy has no errant transactions, so a quarantine would be lifted.
            JobTransition::Cancel { .. } => {
                return self.set_provisioning_state(job, InstanceState::Leaving);
            }
            JobTransition::Attach { .. } => {
                return invalid(format!("job {} has no statement", job.0));
            }
        };
        let needs_primary = self
            .provisioning_job(job)
            .is_some_and(|job| job.needs_primary());
        let state = InstanceState::Provisioning {
            job,
            owner,
            paused,
            needs_primary,
        };
        self.set_provisioning_state(job, state)
    }

    /// Changes the state of the instance that `job` provisions.
    pub(crate) fn set_provisioning_state(
        &mut self,
        job: JobId,
        state: InstanceState,
    ) -> Result<(), Rejected> {
        let found = self
            .provisioning_job(job)
            .map(|found| (found.shard.id, found.target.id));
        let (shard, id) = found.ok_or_else(|| Rejected::Missing(format!("job {}", job.0)))?;
        let shard = self.shard_mut(shard)?;
        if !matches!(state, InstanceState::Provisioning { .. }) {
            shard.replication.version += 1;
        }
        if state == InstanceState::Leaving && !shard.is_managed() {
            shard.remove_instance(id);
        } else {
            shard.instance_mut(id)?.state = state;
        }
        Ok(())
    }
}
