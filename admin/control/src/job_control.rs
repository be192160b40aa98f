//! Translates `shardctl job pause`, `resume` and `cancel` into the catalog command for the job's type.

use admin_types::job::JobRequest;
use catalog::reshard::{ReshardLimits, ReshardStep};
use catalog::{Catalog, Command, Job, JobId, JobTransition, Rejected, Reshard};

/// Returns the command that applies `request` to an unfinished job of any type.
pub(crate) fn command(
    catalog: &Catalog,
    id: JobId,
    request: JobRequest,
) -> Result<Command, Rejected> {
    if let Some(job) = catalog.jobs.get(&id) {
        let transition = transition(catalog, job, request)?;
        return Ok(Command::Job {
            job: id,
            transition,
        });
    }
    if catalog.provisioning_job(id).is_some()
        || catalog.verification_job(id).is_some()
        || catalog.backups.jobs.contains_key(&id)
    {
        let transition = match request {
            JobRequest::Pause => JobTransition::Pause,
            JobRequest::Resume => JobTransition::Resume,
            JobRequest::Cancel | JobRequest::ForceCancel => JobTransition::Cancel { force: false },
        };
        return Ok(Command::Job {
            job: id,
            transition,
        });
    }
    let missing = || {
        Rejected::Invalid(format!(
            "job {} has ended or does not exist; see shardctl job list",
            id.0
        ))
    };
    let step = reshard_step(catalog.reshards.get(&id).ok_or_else(missing)?, request);
    Ok(Command::Reshard {
        job: id,
        driver: 0,
        step,
    })
}

fn transition(
    catalog: &Catalog,
    job: &Job,
    request: JobRequest,
) -> Result<JobTransition, Rejected> {
    let applied = job.changed_shards(false);
    Ok(match request {
        JobRequest::Pause => JobTransition::Pause,
        JobRequest::Resume => JobTransition::Resume,
        JobRequest::Cancel if job.is_irreversible() => {
            let names: Vec<_> = applied.iter().map(|s| catalog.shard_name(*s)).collect();
            return Err(Rejected::Invalid(format!(
                "job {} is already applied on {}, so cancelling it would leave the shards with different \
                 schemas: let it finish, or pass --force",
                job.id.0,
                names.join(", ")
            )));
        }
        JobRequest::Cancel => JobTransition::Cancel { force: false },
        JobRequest::ForceCancel => JobTransition::Cancel { force: true },
    })
}

fn reshard_step(reshard: &Reshard, request: JobRequest) -> ReshardStep {
    match request {
        JobRequest::Pause | JobRequest::Resume => ReshardStep::SetLimits(ReshardLimits {
            paused: request == JobRequest::Pause,
            ..reshard.spec.limits.clone()
        }),
        JobRequest::Cancel | JobRequest::ForceCancel => ReshardStep::Cancel,
    }
}
