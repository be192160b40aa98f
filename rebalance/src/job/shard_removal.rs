//! Removes a drained shard from the cluster. The shard holds only copies of reference tables, which are no
//! longer written afterwards. So every proxy briefly buffers statements on those tables, and the remaining
//! sessions on the shard are killed before the catalog drops it.

use crate::ReshardError;
use crate::context::JobContext;
use crate::cutover::attempt::{AttemptOutcome, BufferedTables, run_attempt};
use crate::cutover::backoff::AttemptSchedule;
use crate::cutover::drain::{wait_for_claims, wait_for_epoch};
use crate::preflight::local_objects::{default_databases, find_local_objects};
use crate::server::connections::Servers;
use crate::server::fencing::{Fence, find_unfenceable, require_ended};
use crate::server::table_locks::try_lock;
use crate::state_machine::{CutoverMachine, Stage, should_end};
use catalog::reshard::named_locks;
use catalog::{Catalog, Reshard, ReshardPhase, ShardId, TableName};
use meta_client::clock::now_ms;
use shard::ServerConn;
use shard::account::kill_other_sessions;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;
use txn::in_doubt_listing;

/// Polling intervals for the job's state, and for conditions during an attempt.
const JOB_POLL: Duration = Duration::from_millis(200);
const WAIT_POLL: Duration = Duration::from_millis(10);
/// How long to wait for earlier statements before aborting an attempt; nothing is buffered meanwhile.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Transactions of this age are unlikely to end soon.
const STUCK: Duration = Duration::from_secs(2);

/// Runs until the shard is removed or the job is to end.
pub(crate) async fn remove_shards(cx: &JobContext) -> Result<(), ReshardError> {
    let mut attempts = AttemptSchedule::new();
    loop {
        let Some((catalog, reshard)) = cx.current() else {
            return Ok(());
        };
        if reshard.phase != ReshardPhase::Copying || should_end(&reshard, now_ms()) {
            return Ok(());
        }
        attempts.follow_limit(reshard.spec.limits.pause_ms_max);
        if let Some(reason) = bulk::pause_reason(&reshard.spec.limits) {
            cx.report.publish_stage(&reason).await;
        } else if cx.should_cut_over() && attempts.is_due() {
            cx.report
                .publish_stage("waiting for sessions that use the shard")
                .await;
            match attempt(cx, &catalog, &reshard, &mut attempts).await? {
                Ok(()) => return Ok(()),
                Err(error) => cx.report.publish_error(&error).await,
            }
            attempts.back_off();
        }
        tokio::time::sleep(JOB_POLL).await;
    }
}

/// Runs one removal attempt. The inner error says why it was aborted without changing anything.
async fn attempt(
    cx: &JobContext,
    catalog: &Catalog,
    reshard: &Reshard,
    attempts: &mut AttemptSchedule,
) -> Result<Result<(), ReshardError>, ReshardError> {
    let leaves = &reshard.spec.leaves;
    if let Err(error) = check_removable(cx, catalog, reshard).await {
        return Ok(Err(error));
    }
    let mut all = Vec::new();
    for shard in leaves {
        all.push(LeavingShard::open(&cx.servers, *shard).await?);
    }
    let pause = Duration::from_millis(reshard.spec.limits.pause_ms_max.into());
    let mut shards = ShardRemoval {
        cx,
        job: reshard,
        all,
        transactions_wait: attempts.transactions_wait(pause),
    };
    let (machine, task) = CutoverMachine::begin(cx.job(), reshard);
    match run_attempt(cx, machine, task, pause, &mut shards).await? {
        AttemptOutcome::Committed(waited) => {
            tracing::info!(job = cx.job().0, ?waited, "removed a shard");
            cx.report.record_cutover(waited);
            Ok(Ok(()))
        }
        AttemptOutcome::Aborted(error) => {
            if error.is_lock_conflict() {
                attempts.record_blocked(pause);
            }
            Ok(Err(error))
        }
    }
}

/// The shards that one attempt removes.
struct ShardRemoval<'j> {
    cx: &'j JobContext,
    job: &'j Reshard,
    all: Vec<LeavingShard>,
    transactions_wait: Duration,
}

impl BufferedTables for ShardRemoval<'_> {
    async fn run(&mut self, stage: Stage, until: Instant) -> Result<(), ReshardError> {
        // No table is renamed.
        let Stage::Drain(epoch) = stage else {
            return Ok(());
        };
        let cx = self.cx;
        let asked = &self.job.spec;
        let catalog = cx.meta.watch().borrow().clone();
        let tables: Vec<_> = asked.tables.iter().map(|t| t.name.clone()).collect();
        wait_for_epoch(&cx.servers, &cx.peers, tables.clone(), epoch, until).await?;
        let ended_by = until.min(Instant::now() + self.transactions_wait);
        wait_for_claims(&cx.servers, &cx.peers, epoch, until, ended_by).await?;
        for shard in &mut self.all {
            shard
                .end(
                    &cx.servers,
                    &catalog,
                    &tables,
                    until,
                    self.transactions_wait,
                )
                .await?;
        }
        if catalog
            .named_lock_shard()
            .is_some_and(|s| asked.leaves.contains(&s))
        {
            // A named lock requested from this shard in the meantime would be unknown to the shard that holds
            // them next.
            wait_for_epoch(
                &cx.servers,
                &cx.peers,
                named_locks().collect(),
                epoch,
                until,
            )
            .await?;
            for shard in &mut self.all {
                shard.end_sessions().await?;
            }
        }
        Ok(())
    }

    async fn abort(&mut self, _: bool) -> Result<(), ReshardError> {
        self.all.clear();
        Ok(())
    }
}

/// Checks that every proxy that could use the shards can be fenced, and that no transaction or object depends
/// on them.
async fn check_removable(
    cx: &JobContext,
    catalog: &Catalog,
    reshard: &Reshard,
) -> Result<(), ReshardError> {
    let leaves = &reshard.spec.leaves;
    if let Some(unfenceable) = find_unfenceable(&cx.servers, leaves, None).await? {
        return Err(ReshardError::new(unfenceable.why));
    }
    // After this wait, DDL that was running when the job started has finished, and no more can start.
    let of_databases = leaves.iter().flat_map(|s| default_databases(catalog, *s));
    let of_databases = of_databases.map(|d| TableName::new(d, "")).collect();
    let until = Instant::now() + STATEMENT_TIMEOUT;
    wait_for_epoch(&cx.servers, &cx.peers, of_databases, reshard.since, until).await?;
    for shard in leaves {
        if let Some(why) = unresolved_transaction(&cx.servers, catalog, *shard, STUCK).await {
            return Err(ReshardError::new(why));
        }
        if let Some(why) = find_local_objects(&cx.servers, catalog, *shard)
            .await?
            .first()
        {
            return Err(ReshardError::new(why));
        }
    }
    Ok(())
}

/// Describes why a distributed transaction of at least this age may still need the shard.
async fn unresolved_transaction(
    servers: &Servers,
    catalog: &Catalog,
    shard: ShardId,
    age: Duration,
) -> Option<String> {
    let mut all = in_doubt_listing::ShardConnections::new(&servers.shards, catalog);
    let found = in_doubt_listing::list(&mut all).await;
    if let Some((silent, why)) = found.unreachable.first() {
        return Some(format!("{}: {why}", servers.name(*silent)));
    }
    let old = |w: &&in_doubt_listing::InDoubtBranch| in_doubt_listing::age(w.xid.gid) >= age;
    let mut branches = found.branches.iter().filter(old);
    let needs = branches.find(|w| [w.xid.shard, w.xid.gid.coordinator()].contains(&shard))?;
    let gid = needs.xid.gid;
    let shard = servers.name(shard);
    Some(format!(
        "the unresolved transaction {gid} still needs {shard}"
    ))
}

/// A shard being removed, with the connections that are needed while statements are buffered.
struct LeavingShard {
    shard: ShardId,
    conn: ServerConn,
    fence: Fence,
}

impl LeavingShard {
    async fn open(servers: &Servers, shard: ShardId) -> Result<Self, ReshardError> {
        let mut conn = servers.connect(shard).await?;
        conn.run("SET SESSION lock_wait_timeout = 1").await?;
        let fence = Fence::open(servers, &[shard]).await?;
        Ok(Self { shard, conn, fence })
    }

    /// Ensures that no transaction needs the shard any more.
    async fn end(
        &mut self,
        servers: &Servers,
        catalog: &Catalog,
        tables: &[TableName],
        until: Instant,
        transactions_wait: Duration,
    ) -> Result<(), ReshardError> {
        self.fence.fence_deregistered(servers).await?;
        let is_view = |t: &TableName| catalog.tables.get(t).is_some_and(|t| t.is_view());
        let tables = tables.iter().filter(|t| !is_view(t));
        let tables: Vec<_> = tables.map(|t| format!("{} WRITE", t.quoted())).collect();
        if !tables.is_empty() {
            let unused_by = until.min(Instant::now() + transactions_wait);
            self.until_unused(servers, &tables.join(", "), unused_by)
                .await?;
        }
        self.end_sessions().await?;
        self.until_resolved(servers, catalog, until).await
    }

    async fn end_sessions(&mut self) -> Result<(), ReshardError> {
        if !self.fence.end_sessions().await? {
            require_ended(kill_other_sessions(&mut self.conn).await?)?;
        }
        Ok(())
    }

    /// Waits for the transactions that have used the tables on this shard: they may have written to them.
    async fn until_unused(
        &mut self,
        servers: &Servers,
        tables: &str,
        until: Instant,
    ) -> Result<(), ReshardError> {
        let sql = format!("LOCK TABLES {tables}");
        let mut retries = Backoff::fixed(WAIT_POLL).until(until);
        loop {
            match try_lock(servers, self.shard, &mut self.conn, &sql).await {
                Ok(()) => {
                    self.conn.run("UNLOCK TABLES").await?;
                    return Ok(());
                }
                Err(e) if !e.is_lock_conflict() => return Err(e),
                Err(_) if !retries.wait().await => {
                    let shard = &self.conn.shard;
                    return Err(ReshardError::in_use(format!(
                        "a transaction on {shard} still uses reference tables"
                    )));
                }
                Err(_) => {}
            }
        }
    }

    /// Waits until no distributed transaction depends on this shard for its outcome.
    async fn until_resolved(
        &self,
        servers: &Servers,
        catalog: &Catalog,
        until: Instant,
    ) -> Result<(), ReshardError> {
        let mut retries = Backoff::fixed(WAIT_POLL).until(until);
        while let Some(why) =
            unresolved_transaction(servers, catalog, self.shard, Duration::ZERO).await
        {
            if !retries.wait().await {
                return Err(ReshardError::new(why));
            }
        }
        Ok(())
    }
}
