//! Runs the plan of each kind of statement against a model of the shards, the catalog and the change stream,
//! with seeded faults. Every job must end with all of them old, or all of them new.

use crate::driver::{JobEnvironment, drive};
use crate::failure::{DdlFailure, DdlResult};
use crate::machine::{Checksums, DdlMachine, Ending, JobAttempt, JobProgress};
use crate::plan::shard_statement::{AppliedEvidence, ShardStatement};
use crate::plan::tests::examples;
use crate::plan::{SchemaPlan, Step};
use catalog::{Rejected, ShardId};
use errors::number::{
    ER_DATA_TOO_LONG, ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_QUERY_INTERRUPTED,
    ER_TABLE_EXISTS_ERROR,
};
use errors::{AvailabilityError, DdlError};
use fastrand::Rng;
use futures_util::FutureExt;
use meta_client::MetaError;
use shard::ShardError;
use std::collections::BTreeMap;

const SEEDS: u64 = 2_000;
const FAULTS_MAX: u32 = 5;
/// Each fault ends at most one attempt.
const ATTEMPTS_MAX: u32 = FAULTS_MAX + 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LockTimeout,
    Deadlock,
    Kill,
    LostRequest,
    LostResponse,
    CrashBefore,
    CrashAfter,
}

const FAULTS: [Fault; 7] = [
    Fault::LockTimeout,
    Fault::Deadlock,
    Fault::Kill,
    Fault::LostRequest,
    Fault::LostResponse,
    Fault::CrashBefore,
    Fault::CrashAfter,
];

/// Who executes a request.
#[derive(Debug, Clone, Copy)]
enum Peer {
    Shard,
    Meta,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum StoredJob {
    Running(JobProgress),
    Finished,
    Abandoned,
}

/// A statement that these shards reject, because of its text or their rows.
struct Invalidity {
    step: usize,
    shards: Vec<ShardId>,
}

struct Cluster<'p> {
    plan: &'p SchemaPlan,
    random: Rng,
    faults_left: u32,
    invalidity: Option<Invalidity>,
    job: StoredJob,
    observed: JobProgress,
    /// How often the statement of each step is in effect on each shard.
    applied: BTreeMap<(usize, ShardId), u32>,
    /// How often the catalog and the change stream have received the change.
    publications: u32,
}

fn server_error(code: u16) -> DdlFailure {
    let err = shard::packet_of(code, "HY000", "simulated".to_string());
    let shard = "simulated".to_string();
    ShardError::Server { shard, err }.into()
}

fn lost(peer: Peer) -> DdlFailure {
    match peer {
        Peer::Shard => ShardError::from(AvailabilityError::Disconnected).into(),
        Peer::Meta => MetaError::Unknown("simulated".to_string()).into(),
    }
}

/// Chooses a failure of the kind that a plan claims to handle.
fn choose_invalidity(plan: &SchemaPlan, random: &mut Rng) -> Option<Invalidity> {
    let steps = plan
        .steps
        .iter()
        .enumerate()
        .take(plan.point_of_no_return() + 1);
    let statements = Vec::from_iter(steps.filter_map(|(at, step)| Some((at, step.statement()?))));
    let (step, statement) = random.choice(statements).filter(|_| random.u8(..3) == 0)?;
    let is_validated = plan
        .steps
        .iter()
        .any(|step| matches!(step, Step::Validate(_)));
    let shards = if is_validated || statement.inverse.is_some() {
        Vec::from_iter(random.choice(statement.shards()))
    } else {
        statement.shards()
    };
    Some(Invalidity { step, shards })
}

impl<'p> Cluster<'p> {
    fn new(plan: &'p SchemaPlan, seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        Self {
            plan,
            faults_left: random.u32(..=FAULTS_MAX),
            invalidity: choose_invalidity(plan, &mut random),
            random,
            job: StoredJob::Running(JobProgress::at_start(plan)),
            observed: JobProgress::at_start(plan),
            applied: BTreeMap::new(),
            publications: 0,
        }
    }

    fn fault(&mut self) -> Option<Fault> {
        if self.faults_left == 0 || self.random.u8(..5) != 0 {
            return None;
        }
        self.faults_left -= 1;
        self.random.choice(FAULTS)
    }

    /// Executes a request, unless a fault gets in its way. It never returns if the proxy crashes.
    async fn request(
        &mut self,
        peer: Peer,
        execute: impl FnOnce(&mut Self) -> DdlResult,
    ) -> DdlResult {
        match self.fault() {
            None => execute(self),
            Some(Fault::LockTimeout) => Err(server_error(ER_LOCK_WAIT_TIMEOUT)),
            Some(Fault::Deadlock) => Err(server_error(ER_LOCK_DEADLOCK)),
            Some(Fault::Kill) => Err(server_error(ER_QUERY_INTERRUPTED)),
            Some(Fault::LostRequest) => Err(lost(peer)),
            Some(Fault::LostResponse) => execute(self).and(Err(lost(peer))).map_err(|_| lost(peer)),
            Some(Fault::CrashBefore) => std::future::pending().await,
            Some(Fault::CrashAfter) => {
                let _ = execute(self);
                std::future::pending().await
            }
        }
    }

    fn store(&mut self, progress: &JobProgress) -> DdlResult {
        let StoredJob::Running(stored) = &mut self.job else {
            return Err(Rejected::Missing("the job".to_string()).into());
        };
        if !stored
            .position
            .may_move_to(&progress.position, self.plan.point_of_no_return())
        {
            return Err(Rejected::Invalid("the job has moved on".to_string()).into());
        }
        stored.clone_from(progress);
        Ok(())
    }

    fn index_of(&self, statement: &ShardStatement) -> usize {
        let is_it = |step: &Step| {
            step.statement()
                .is_some_and(|own| std::ptr::eq(own, statement))
        };
        self.plan.steps.iter().position(is_it).unwrap()
    }

    fn apply(&mut self, statement: &ShardStatement, shard: ShardId) -> DdlResult {
        let step = self.index_of(statement);
        let invalidity = self.invalidity.as_ref();
        if invalidity.is_some_and(|invalid| invalid.step == step && invalid.shards.contains(&shard))
        {
            return Err(server_error(ER_DATA_TOO_LONG));
        }
        let count = self.applied.entry((step, shard)).or_default();
        match statement.evidence {
            AppliedEvidence::Error if *count > 0 => {
                return Err(server_error(ER_TABLE_EXISTS_ERROR));
            }
            AppliedEvidence::Definition(_) => *count += 1,
            _ => *count = 1,
        }
        Ok(())
    }

    fn publish(&mut self, after: &JobProgress) -> DdlResult {
        self.store(after)?;
        self.publications += 1;
        Ok(())
    }

    fn finish(&mut self, after: &JobProgress) -> DdlResult {
        self.store(after)?;
        self.publications += u32::from(!self.plan.steps.contains(&Step::Publish));
        self.job = StoredJob::Finished;
        Ok(())
    }

    /// Makes one attempt from the stored progress. Returns `None` if the proxy crashes.
    fn attempt(&mut self, attempt: JobAttempt, progress: JobProgress) -> Option<Ending> {
        let mut machine = DdlMachine::new(self.plan, progress, attempt);
        if attempt != JobAttempt::First && self.fault() == Some(Fault::Kill) {
            machine.cancel(DdlError::JobCancelled.into());
        }
        let ending = drive(&mut machine, self).now_or_never()?;
        if !matches!(ending, Ending::AwaitsRows) {
            return Some(ending);
        }
        let mut machine = DdlMachine::new(self.plan, machine.progress().clone(), attempt);
        machine.set_filled();
        drive(&mut machine, self).now_or_never()
    }

    /// Runs the job until it has ended, and returns what is wrong then.
    fn run(&mut self) -> Result<(), String> {
        let mut attempt = JobAttempt::First;
        for _ in 0..ATTEMPTS_MAX {
            let StoredJob::Running(progress) = self.job.clone() else {
                break;
            };
            match (self.attempt(attempt, progress), &self.job) {
                (Some(Ending::Completed), StoredJob::Finished)
                | (Some(Ending::RolledBack(_)), StoredJob::Abandoned) => {}
                (Some(ending @ (Ending::Completed | Ending::RolledBack(_))), job) => {
                    return Err(format!("the client is told {ending:?} of {job:?}"));
                }
                (Some(Ending::Stuck(failure)), _) if self.plan.is_automatic() => {
                    return Err(format!("the job needs a person: {failure}"));
                }
                _ => {}
            }
            attempt = if self.random.bool() {
                JobAttempt::Background
            } else {
                JobAttempt::Repeated
            };
        }
        let expected = match &self.job {
            StoredJob::Running(progress) => {
                return Err(format!("the job does not end: {progress:?}"));
            }
            StoredJob::Finished => 1,
            StoredJob::Abandoned => 0,
        };
        let statements = self.plan.steps.iter().filter_map(Step::statement);
        let mut places = statements.flat_map(|s| {
            s.shards()
                .into_iter()
                .map(|shard| (self.index_of(s), shard))
        });
        let is_uniform = places.all(|place| self.applied.get(&place).unwrap_or(&0) == &expected);
        if is_uniform && self.publications == expected {
            return Ok(());
        }
        Err(format!(
            "{:?}, published {} times, with {:?}",
            self.job, self.publications, self.applied
        ))
    }
}

impl JobEnvironment for Cluster<'_> {
    fn observe(&mut self, machine: &DdlMachine<'_>) {
        self.observed.clone_from(machine.progress());
    }

    async fn record(&mut self, progress: &JobProgress) -> DdlResult {
        self.request(Peer::Meta, |cluster| cluster.store(progress))
            .await
    }

    async fn perform(&mut self, step: &Step, after: &JobProgress) -> DdlResult {
        match step {
            Step::Publish => {
                self.request(Peer::Meta, |cluster| cluster.publish(after))
                    .await
            }
            Step::Finish => {
                self.request(Peer::Meta, |cluster| cluster.finish(after))
                    .await
            }
            Step::Validate(validation) => {
                let mut invalid = self.invalidity.iter().flat_map(|invalid| &invalid.shards);
                let is_valid = !invalid.any(|shard| validation.shards.contains(shard));
                let result = is_valid
                    .then_some(())
                    .ok_or_else(|| server_error(ER_DATA_TOO_LONG));
                self.request(Peer::Shard, |_| result).await
            }
            // Any proposal of a step also records the progress so far.
            _ if self.random.bool() => self.record(&self.observed.clone()).await,
            _ => self.request(Peer::Shard, |_| Ok(())).await,
        }
    }

    async fn prepare(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> DdlResult<Checksums> {
        self.request(Peer::Shard, |_| Ok(())).await?;
        if !matches!(statement.evidence, AppliedEvidence::Definition(_)) {
            return Ok(Checksums::new());
        }
        let step = self.index_of(statement);
        let checksum = |shard: &ShardId| {
            (
                *shard,
                self.applied.get(&(step, *shard)).copied().unwrap_or(0),
            )
        };
        Ok(shards.iter().map(checksum).collect())
    }

    async fn send(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> Vec<(ShardId, DdlResult)> {
        let mut responses = Vec::new();
        for shard in shards {
            let response = self.request(Peer::Shard, |cluster| cluster.apply(statement, *shard));
            responses.push((*shard, response.await));
        }
        responses
    }

    async fn undo(&mut self, step: &Step, shards: &[ShardId]) -> DdlResult {
        assert!(step.has_inverse(), "{step:?}");
        let Some(index) = step.statement().map(|statement| self.index_of(statement)) else {
            return self.request(Peer::Shard, |_| Ok(())).await;
        };
        for shard in shards {
            let take_back = |cluster: &mut Self| {
                cluster.applied.remove(&(index, *shard));
                Ok(())
            };
            self.request(Peer::Shard, take_back).await?;
        }
        Ok(())
    }

    async fn abandon(&mut self) -> DdlResult {
        let abandon = |cluster: &mut Self| {
            if !matches!(cluster.job, StoredJob::Running(_)) {
                return Err(Rejected::Missing("the job".to_string()).into());
            }
            cluster.job = StoredJob::Abandoned;
            Ok(())
        };
        self.request(Peer::Meta, abandon).await
    }

    async fn wait(&mut self) -> bool {
        self.random.bool()
    }
}

#[test]
fn every_job_ends_all_old_or_all_new() {
    for (statement, plan) in examples() {
        let mut finished = 0;
        for seed in 0..SEEDS {
            let mut cluster = Cluster::new(&plan, seed);
            assert_eq!(cluster.run(), Ok(()), "{statement}, seed {seed}");
            finished += u64::from(cluster.job == StoredJob::Finished);
        }
        assert!(
            (1..SEEDS).contains(&finished),
            "{statement}: {finished} jobs have finished"
        );
    }
}
