//! The job that compares a replica's rows with its primary's, as a pass of the bulk engine.
//!
//! It only reads, so the replica goes on applying and acknowledging. See `docs/decisions/bulk-engine.md`.

mod comparison;
mod server_pair;

use crate::topology::Topology;
use bulk::{BulkEngine, BulkPart, BulkPass, ClusterShards, PartId, PartSize};
use catalog::replication::{VerificationCommand, VerificationJob, VerificationOutcome};
use catalog::{Change, Command, JobLease, Table};
use comparison::{ComparisonError, TableComparison};
use futures_util::future::LocalBoxFuture;
use jobs::{JobError, JobHandler};
use meta_client::{MetaError, MetaService};
use server_pair::ServerPair;
use shard::ShardDirectory;
use std::sync::Arc;

/// The user under which the job's changes appear in the audit log.
const AUDIT_USER: &str = "job runner";
/// Attempts before the job is paused: about an hour of an outage.
const ATTEMPTS_MAX: u32 = 240;
/// How many tables an error names.
const TABLES_SHOWN: usize = 3;

/// Runs the jobs of `shardctl instance verify`.
#[derive(Clone)]
pub struct VerificationHandler {
    shards: ClusterShards,
    topology: Arc<Topology>,
}

impl VerificationHandler {
    /// `directory` has this process's logins.
    pub fn new(
        meta: Arc<dyn MetaService>,
        directory: Arc<ShardDirectory>,
        topology: Arc<Topology>,
    ) -> Self {
        let shards = ClusterShards { meta, directory };
        Self { shards, topology }
    }
}

impl JobHandler for VerificationHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let Self { shards, topology } = self.clone();
        Box::pin(bulk::thread::run(async move || {
            let attempt = async || attempt(&shards, &topology, lease).await;
            jobs::retry_job(&*shards.meta, lease, ATTEMPTS_MAX, attempt).await;
        }))
    }
}

/// How a job ends.
struct Verdict {
    outcome: VerificationOutcome,
    /// Empty if the rows are equal.
    error: String,
}

impl Verdict {
    fn incomplete(error: String) -> Self {
        let outcome = VerificationOutcome::Incomplete;
        Self { outcome, error }
    }
}

async fn attempt(
    shards: &ClusterShards,
    topology: &Topology,
    lease: JobLease,
) -> Result<(), JobError> {
    let catalog = shards.catalog();
    let Some(job) = catalog.verification_job(lease.id) else {
        return Ok(());
    };
    let tables = catalog.tables.values().filter(|table| {
        !table.is_view()
            && catalog
                .shards_defining(&table.placement)
                .contains(&job.shard.id)
    });
    let replica = job.replica;
    let Verdict { outcome, error } = if replica.is_active() {
        tokio::select! {
            verdict = compare(shards, &job, tables.map(|table| &**table)) => verdict?,
            () = topology.until_unreachable(job.shard.id, replica.id) => {
                return Err(JobError::Transient(format!("instance {} does not respond", replica.name)));
            }
        }
    } else {
        Verdict::incomplete(format!(
            "instance {} is {}",
            replica.name,
            replica.state.name()
        ))
    };
    let transient = |error: MetaError| JobError::Transient(error.to_string());
    let report = Change::ReportJobError {
        job: lease.id,
        error,
    };
    shards
        .meta
        .submit(AUDIT_USER, report, None)
        .await
        .map_err(transient)?;
    let end = Command::Verification(VerificationCommand::End {
        job: lease.id,
        outcome,
    });
    let end = end.as_job_owner(lease.id, lease.owner);
    let ended = shards.meta.propose_as(AUDIT_USER, end, None).await;
    ended.map(drop).map_err(transient)
}

/// Compares the tables one after the other, up to the first difference.
async fn compare(
    shards: &ClusterShards,
    job: &VerificationJob<'_>,
    tables: impl Iterator<Item = &Table>,
) -> Result<Verdict, JobError> {
    let shard = job.shard.id;
    let engine = BulkEngine::start(shards.clone(), vec![shard]).reporting_to(Some(job.lease.id));
    let part = |table: &Table| BulkPart {
        id: PartId::of(BulkPass::ReplicaComparison, table.id),
        shard,
        job: Some(job.lease.id),
        size: PartSize::LikeTable(table.name.clone()),
    };
    let tables = Vec::from_iter(tables);
    for table in &tables {
        engine.expect(&part(table));
    }
    let mut servers = ServerPair::new(shards, job);
    let mut undecided = Vec::new();
    for table in tables {
        let mut comparison = TableComparison::new(&mut servers, table);
        match engine.run_part(&part(table), &mut comparison).await {
            Ok(_) if comparison.is_undecided() => undecided.push(table.name.to_string()),
            Ok(_) => {}
            Err(ComparisonError::Differs(what)) => {
                let name = &job.replica.name;
                let error = format!(
                    "instance {name} is no failover candidate any more, because {what}; check that the \
                     primary has the right rows, then run shardctl instance rebuild {name}"
                );
                let outcome = VerificationOutcome::Differs(what);
                return Ok(Verdict { outcome, error });
            }
            Err(error) => return Err(JobError::Transient(format!("{}: {error}", table.name))),
        }
    }
    if undecided.is_empty() {
        let outcome = VerificationOutcome::Equal;
        return Ok(Verdict {
            outcome,
            error: String::new(),
        });
    }
    let more = undecided.split_off(undecided.len().min(TABLES_SHOWN)).len();
    undecided.extend((more > 0).then(|| format!("{more} more tables")));
    Ok(Verdict::incomplete(format!(
        "could not compare all rows of {}, which kept changing or stayed locked; all others are equal. Try \
         again under less load, or give them a primary key that resharding supports",
        undecided.join(", ")
    )))
}
