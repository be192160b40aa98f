//! Cutover dry run: checks the precondition of each cutover step on the live cluster without changing
//! anything.

use crate::ReshardError;
use crate::cutover::operations::lock_tables;
use crate::model::copy_plan::CopyPlan;
use crate::preflight::job_checks::server_obstacles;
use crate::progress::STAGE_READY;
use crate::server::connections::Servers;
use crate::server::fencing::find_unfenceable;
use crate::server::table_locks::wait_briefly;
use catalog::{Catalog, JobId, ShardId};
use meta_client::MetaService;
use peers::{BarrierTarget, Peers};
use shard::ShardDirectory;
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for running statements.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// The results of a cutover dry run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DryRunReport {
    /// The checks that passed.
    pub passed: Vec<String>,
    /// Conditions that would delay the cutover or make it fail.
    pub obstacles: Vec<String>,
}

impl DryRunReport {
    fn note(&mut self, check: &str, error: Option<String>) {
        match error {
            None => self.passed.push(check.to_string()),
            Some(why) => self.obstacles.push(why),
        }
    }
}

/// Checks whether a job could cut over, or roll back, now. Fails if the job does not exist or a check
/// cannot run.
pub async fn dry_run_cutover(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    peers: &Peers,
    job: JobId,
) -> Result<DryRunReport, ReshardError> {
    let state = meta.state().await?;
    let catalog = &state.catalog;
    let known = catalog.reshards.get(&job);
    let known =
        known.ok_or_else(|| ReshardError::new(format!("there is no resharding job {}", job.0)))?;
    let plan = CopyPlan::of(catalog, job, known).map_err(ReshardError::new)?;
    let servers = Servers {
        shards,
        meta: meta.clone(),
        job,
        driver: 0,
    };
    let mut out = DryRunReport::default();
    let progress = state.reshards.get(&job).cloned().unwrap_or_default();
    let is_ready = progress.stage == STAGE_READY;
    let far = || format!("the job is not ready: {}", progress.stage);
    let all = "every row is copied and verified";
    if !known.phase.is_cut_over() {
        out.note(all, (!is_ready).then(far));
    }
    let wanted = BarrierTarget {
        epoch: catalog.epoch,
        tables: Vec::new(),
        except: None,
    };
    let reached = peers
        .wait_for_epoch(&wanted, peers.timeouts(STATEMENT_TIMEOUT))
        .await;
    out.note("every proxy responds", reached.err().map(|e| e.to_string()));
    let unfenceable = find_unfenceable(&servers, &plan.affected_shards(), None).await?;
    out.note("every proxy can be fenced", unfenceable.map(|b| b.why));
    let found = server_obstacles(&servers, catalog, &plan, known).await?;
    out.obstacles.extend(found);
    if known.phase.is_cut_over() {
        // A rollback may be urgent, and the dashboard requires its dry run to pass.
        return Ok(out);
    }
    let mut in_use = None;
    for shard in plan.buffered.keys().copied() {
        in_use = in_use.or(in_use_on(&servers, catalog, &plan, shard).await?);
    }
    out.note("no transaction uses the tables", in_use);
    Ok(out)
}

/// Checks whether an open transaction has used the tables on a shard, by locking and immediately unlocking
/// them.
async fn in_use_on(
    servers: &Servers,
    catalog: &Catalog,
    plan: &CopyPlan,
    shard: ShardId,
) -> Result<Option<String>, ReshardError> {
    let mut conn = servers.connect(shard).await?;
    wait_briefly(&mut conn).await?;
    match lock_tables(servers, plan, shard, &mut conn).await {
        Ok(()) => {
            conn.run("UNLOCK TABLES").await?;
            Ok(None)
        }
        Err(e) if e.is_lock_conflict() => Ok(Some(format!(
            "a transaction on {} uses the tables: the cutover would wait for it",
            catalog.shard_name(shard)
        ))),
        Err(e) => Err(e),
    }
}
