//! The cutover operations on the servers. While statements are buffered, the serving tables are renamed away,
//! and the shadow tables receive the final changes and take their names. [`crate::state_machine`] decides the
//! order.
//!
//! A table that is in use cannot be renamed, so no open transaction loses its writes, and a statement that
//! bypasses the proxies finds no table to write to.

pub(crate) mod row_move_cutover;

use crate::ReshardError;
use crate::backfill::checkpoint::Checkpoint;
use crate::backfill::copy_stream::{
    SharedState, StreamState, StreamStates, mismatches_of, pause_streams,
};
use crate::backfill::row_diff::Mismatch;
use crate::cutover::auto_increment::Counters;
use crate::cutover::drain::{wait_for_claims, wait_for_epoch};
use crate::cutover::fenced_rename::FencedRename;
use crate::cutover::overrun::pause_advice;
use crate::cutover::rename_hooks::{RenameHook, incoming, outgoing};
use crate::cutover::{auto_increment, shadow_keys, undo_capture};
use crate::ddl::foreign_keys;
use crate::model::copy_plan::CopyPlan;
use crate::model::moving_table::MovingTable;
use crate::server::connections::{Role, Servers};
use crate::server::external_claim;
use crate::server::fencing::Fence;
use crate::server::table_locks::{no_wait, try_lock, wait_briefly};
use crate::verify::Verifier;
use catalog::{ShardId, TableName};
use futures_util::future::join_all;
use peers::Peers;
use shard::{BinlogPosition, ServerConn};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

/// From this many tables, the time of a rename is its work rather than a wait for locks.
const MANY_TABLES: usize = 50;
/// Pause before retrying a table that is in use.
const IN_USE_PAUSE: Duration = Duration::from_millis(3);
/// How long an attempt may spend reducing the lag before it starts buffering statements.
const REDUCE_LAG_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval for the progress of the copy streams.
const CATCH_UP_POLL: Duration = Duration::from_millis(1);

/// The connections and state of one cutover attempt.
pub(crate) struct Cutover<'r> {
    pub servers: &'r Servers,
    pub peers: &'r Peers,
    pub plan: &'r CopyPlan,
    pub shared: &'r SharedState,
    pub streams: &'r StreamStates,
    conns: BTreeMap<ShardId, ServerConn>,
    /// Connections to unaffected shards that have the tables: a transaction there may continue on an affected
    /// shard.
    others: BTreeMap<ShardId, ServerConn>,
    fence: Fence,
    /// The `AUTO_INCREMENT` counters of the renamed-away tables, by their former names.
    counters: Counters,
}

/// Runs an operation on all connections concurrently and waits for every result.
async fn run_on_all<'c, T, A>(
    conns: &'c mut BTreeMap<ShardId, ServerConn>,
    ask: impl Fn(ShardId, &'c mut ServerConn) -> A,
) -> Vec<(ShardId, Result<T, ReshardError>)>
where
    A: Future<Output = Result<T, ReshardError>>,
{
    let asked = conns.iter_mut().map(|(shard, conn)| {
        let result = ask(*shard, conn);
        let shard = *shard;
        async move { (shard, result.await) }
    });
    join_all(asked).await
}

/// Returns the results by shard, or the first error.
fn collect_results<T>(
    results: Vec<(ShardId, Result<T, ReshardError>)>,
) -> Result<BTreeMap<ShardId, T>, ReshardError> {
    let results = results.into_iter();
    results.map(|(shard, a)| a.map(|a| (shard, a))).collect()
}

/// Locks the buffered tables that a shard has.
pub(crate) async fn lock_tables(
    servers: &Servers,
    plan: &CopyPlan,
    shard: ShardId,
    conn: &mut ServerConn,
) -> Result<(), ReshardError> {
    match plan.locks_on(shard) {
        Some(lock) => try_lock(servers, shard, conn, &lock).await,
        None => Ok(()),
    }
}

pub(crate) fn has_foreign_keys(plan: &CopyPlan) -> bool {
    !plan.staying.is_empty() || plan.tables.iter().any(MovingTable::has_foreign_keys)
}

impl<'r> Cutover<'r> {
    /// Opens every connection that is needed while statements are buffered.
    pub(crate) async fn open(
        servers: &'r Servers,
        peers: &'r Peers,
        plan: &'r CopyPlan,
        shared: &'r SharedState,
        streams: &'r StreamStates,
    ) -> Result<Self, ReshardError> {
        let mut conns = BTreeMap::new();
        let mut others = BTreeMap::new();
        for shard in plan.affected_shards() {
            let mut conn = servers.open(shard, Role::Cutover).await?;
            if conn.is_external {
                external_claim::acquire(servers, &mut conn).await?;
            }
            if has_foreign_keys(plan) {
                conn.run(foreign_keys::SETTINGS).await?;
            } else {
                wait_briefly(&mut conn).await?
            }
            conns.insert(shard, conn);
        }
        for shard in plan.buffered.keys().filter(|s| !conns.contains_key(s)) {
            let mut conn = servers.open(*shard, Role::Cutover).await?;
            wait_briefly(&mut conn).await?;
            others.insert(*shard, conn);
        }
        let fence = Fence::open(servers, &plan.affected_shards()).await?;
        Ok(Self {
            servers,
            peers,
            plan,
            shared,
            streams,
            conns,
            others,
            fence,
            counters: Counters::new(),
        })
    }

    /// Waits until the tables, which are buffered as of `epoch`, are no longer in use.
    pub(crate) async fn drain(
        &mut self,
        epoch: u64,
        until: Instant,
        transactions_wait: Duration,
    ) -> Result<(), ReshardError> {
        let buffered = self.plan.buffered();
        wait_for_epoch(self.servers, self.peers, buffered, epoch, until).await?;
        let unused_by = until.min(Instant::now() + transactions_wait);
        wait_for_claims(self.servers, self.peers, epoch, until, unused_by).await?;
        self.wait_until_unused(unused_by).await?;
        let plan = self.plan;
        if !plan.method.is_table_swap() {
            // The serving tables stay, and keep their undo triggers.
            return Ok(());
        }
        let ended = run_on_all(&mut self.conns, |_, conn| {
            undo_capture::stop_capture(conn, plan, until)
        });
        collect_results(ended.await).map(drop)
    }

    pub(crate) async fn fence(&mut self) -> Result<(), ReshardError> {
        self.fence.fence_deregistered(self.servers).await
    }

    /// Applies the remaining changes, which are final once the tables are renamed away. Fails if a previously
    /// mismatched row still differs.
    pub(crate) async fn apply_final_changes(
        &mut self,
        until: Instant,
        verifier: &mut Verifier,
        mismatches: &BTreeSet<Mismatch>,
    ) -> Result<(), ReshardError> {
        let applied = |stream: &StreamState| stream.applied.borrow().clone();
        self.catch_up(until, applied).await?;
        let mut mismatches = mismatches.clone();
        mismatches.extend(mismatches_of(self.streams));
        match verifier.recheck(&mismatches).await?.first() {
            Some((n, row)) => Err(ReshardError::new(
                self.shared.tables[*n].mismatch_message(row),
            )),
            None => Ok(()),
        }
    }

    /// Waits until no open transaction has used the tables, by briefly locking all of them at once.
    async fn wait_until_unused(&mut self, until: Instant) -> Result<(), ReshardError> {
        let servers = self.servers;
        let plan = self.plan;
        loop {
            let began = Instant::now();
            let lock = |shard, conn| lock_tables(servers, plan, shard, conn);
            let mut locked = run_on_all(&mut self.conns, lock).await;
            locked.extend(run_on_all(&mut self.others, lock).await);
            for conns in [&mut self.conns, &mut self.others] {
                let unlocked = run_on_all(conns, |_, conn| async move {
                    Ok(conn.run("UNLOCK TABLES").await?)
                });
                collect_results(unlocked.await)?;
            }
            let is_in_use = |r: &Result<(), ReshardError>| {
                r.as_ref().is_err_and(ReshardError::is_lock_conflict)
            };
            let in_use = locked.iter().find(|(_, r)| is_in_use(r));
            let in_use = in_use.map(|(shard, _)| *shard);
            let others = locked.into_iter().filter(|(_, r)| !is_in_use(r));
            collect_results(others.collect())?;
            let Some(shard) = in_use else { return Ok(()) };
            // If the server waited for the lock, another round would take just as long.
            let last_start = until - began.elapsed();
            if !Backoff::fixed(IN_USE_PAUSE).until(last_start).wait().await {
                let shard = self.servers.name(shard);
                return Err(ReshardError::in_use(format!(
                    "a transaction on {shard} still uses the tables"
                )));
            }
        }
    }

    /// Runs `RENAME TABLE` with these pairs on all shards concurrently, retrying where a table is briefly in
    /// use.
    async fn rename(
        &mut self,
        until: Instant,
        pairs: impl Fn(ShardId) -> Vec<(TableName, TableName)>,
    ) -> Result<(), ReshardError> {
        let renamed = run_on_all(&mut self.conns, |shard, conn| {
            let pairs = pairs(shard);
            async move {
                let now = no_wait(conn);
                let pairs = pairs.iter();
                let pairs = pairs.map(|(a, b)| format!("{}{now} TO {}", a.quoted(), b.quoted()));
                let pairs: Vec<_> = pairs.collect();
                if pairs.is_empty() {
                    return Ok(());
                }
                let sql = format!("RENAME TABLE {}", pairs.join(", "));
                let mut retries = Backoff::fixed(IN_USE_PAUSE).until(until);
                loop {
                    match conn.run(&sql).await.map_err(ReshardError::from) {
                        Ok(_) => return Ok(()),
                        Err(e) if e.is_lock_conflict() && retries.wait().await => {}
                        Err(e) => return Err(e),
                    }
                }
            }
        });
        collect_results(renamed.await).map(drop)
    }

    async fn run_hook(&mut self, hook: RenameHook) -> Result<(), ReshardError> {
        let plan = self.plan;
        let servers = self.servers;
        let done = run_on_all(&mut self.conns, |shard, conn| {
            hook.run(servers, plan, shard, conn)
        });
        collect_results(done.await).map(drop)
    }

    async fn log_positions(
        &mut self,
    ) -> Result<BTreeMap<ShardId, Option<BinlogPosition>>, ReshardError> {
        let asked = run_on_all(&mut self.conns, |_, conn| async move {
            Ok(conn.binlog_position().await?)
        });
        collect_results(asked.await)
    }

    pub(crate) async fn rename_away(&mut self, until: Instant) -> Result<(), ReshardError> {
        let plan = self.plan;
        let shared = self.shared;
        let _paused = pause_streams(self.streams).await;
        let here = |shard| {
            let away = |t| FencedRename::of_serving(t, shard).map_or(t.away.clone(), |f| f.transit);
            outgoing(plan, shard)
                .map(|t| (t.name.clone(), away(t)))
                .collect()
        };
        self.run_hook(RenameHook::BeforeAway).await?;
        let began = Instant::now();
        self.rename(until, here).await?;
        shared.is_renamed_away.set(true);
        self.check_time_for_rename_in(began.elapsed(), until)?;
        self.run_hook(RenameHook::AfterAway).await
    }

    /// Gives up early if many tables cannot also be renamed in: that takes about as long as renaming them
    /// `away` did, cannot be cut short, and would only delay the revert.
    fn check_time_for_rename_in(&self, away: Duration, until: Instant) -> Result<(), ReshardError> {
        let tables = self.plan.tables.iter();
        let renamed_in =
            tables.filter(|t| t.targets.iter().any(|to| !self.servers.is_external(*to)));
        if renamed_in.count() < MANY_TABLES || Instant::now() + away * 3 / 4 < until {
            return Ok(());
        }
        Err(ReshardError::new(format!(
            "the cutover would take longer than statements may be buffered: it spent {} ms renaming the \
             serving tables; {}",
            away.as_millis(),
            pause_advice(self.servers.job, away * 4)
        )))
    }

    /// Does all that is possible before statements are buffered. Fails if the rest cannot fit into `pause`.
    pub(crate) async fn prepare(&mut self, pause: Duration) -> Result<(), ReshardError> {
        if self.plan.method.is_table_swap() {
            let plan = self.plan;
            let streams = self.streams;
            let added = run_on_all(&mut self.conns, |shard, conn| {
                shadow_keys::add(conn, plan, shard, streams)
            });
            collect_results(added.await)?;
            let _paused = pause_streams(streams).await;
            self.raise_counters(|table| &table.name).await?;
        } else {
            self.prepare_row_move(pause).await?;
        }
        self.reduce_lag(pause).await
    }

    /// Copies changes until the remaining backlog needs only a small part of `pause`. No statements are
    /// buffered yet. Prepared transactions are ignored, because under load there are always some.
    async fn reduce_lag(&mut self, pause: Duration) -> Result<(), ReshardError> {
        let until = Instant::now() + REDUCE_LAG_TIMEOUT;
        loop {
            let began = Instant::now();
            let seen = |stream: &StreamState| stream.seen.borrow().clone();
            let caught_up = self.catch_up(until + pause / 2, seen).await;
            let took = began.elapsed();
            let is_late = Instant::now() > until;
            if is_late && took * 2 >= pause {
                let cause = match caught_up {
                    Ok(()) => "rows change faster than they are copied".to_string(),
                    Err(error) => error.to_string(),
                };
                let advice = pause_advice(self.servers.job, took * 4);
                return Err(ReshardError::new(format!(
                    "{cause}: the cutover would spend {} ms or more on the catch-up; {advice}",
                    took.as_millis()
                )));
            }
            caught_up?;
            if is_late || took * 10 < pause {
                return Ok(());
            }
        }
    }

    /// Fails if a shard's primary has changed: the binlog being read, or the rows that were verified, belong
    /// to the former one.
    pub(crate) async fn check_servers(&mut self) -> Result<(), ReshardError> {
        let primaries = &self.shared.primaries;
        let checked = run_on_all(&mut self.conns, |shard, conn| primaries.check(shard, conn));
        collect_results(checked.await).map(drop)
    }

    /// Waits until the shadow tables have every change made so far; `reached` gives a stream's position.
    async fn catch_up(
        &mut self,
        until: Instant,
        reached: impl Fn(&StreamState) -> BinlogPosition,
    ) -> Result<(), ReshardError> {
        let mut last = self.log_positions().await?;
        self.check_servers().await?;
        let mut retries = Backoff::fixed(CATCH_UP_POLL).until(until);
        for (shard, stream) in self.streams {
            let last = last.remove(shard).flatten();
            let last = last.ok_or_else(|| ReshardError::new("the binary log is disabled"))?;
            while reached(stream) < last {
                if let Some(error) = stream.failed.borrow().clone() {
                    return Err(error);
                }
                if !retries.wait().await {
                    return Err(ReshardError::new(
                        "the final changes were not copied in time",
                    ));
                }
            }
        }
        Ok(())
    }

    /// Raises the counters of the shadow tables to those of the serving tables, whose current name is
    /// `serving`. Returns the counters of the latter.
    async fn raise_counters(
        &mut self,
        serving: fn(&MovingTable) -> &TableName,
    ) -> Result<Counters, ReshardError> {
        let tables = &self.plan.tables;
        let known = run_on_all(&mut self.conns, |shard, conn| {
            let held = tables.iter().filter(move |t| t.holders.contains(&shard));
            let received = tables.iter().filter(move |t| t.targets.contains(&shard));
            let names = held.map(serving).chain(received.map(|t| &t.shadow));
            auto_increment::read(conn, names.collect())
        });
        let known = collect_results(known.await)?;
        let mut largest = Counters::new();
        for table in tables {
            let each = known.values().filter_map(|known| known.get(serving(table)));
            largest.extend(each.max().map(|next| (table.name.clone(), *next)));
        }
        let none = Counters::new();
        let raised = run_on_all(&mut self.conns, |shard, conn| {
            let known = known.get(&shard).unwrap_or(&none);
            auto_increment::raise(conn, shard, tables, known, &largest)
        });
        collect_results(raised.await)?;
        Ok(largest)
    }

    /// Renames the shadow tables into place and checkpoints the binlog positions at which the reverse
    /// catch-up starts.
    pub(crate) async fn rename_in(&mut self, until: Instant) -> Result<(), ReshardError> {
        let servers = self.servers;
        let plan = self.plan;
        let _paused = pause_streams(self.streams).await;
        let here = |shard| {
            let got = incoming(plan, shard, servers.is_external(shard));
            let shadow =
                |t| FencedRename::of_shadow(t, shard).map_or(t.shadow.clone(), |f| f.transit);
            got.map(|t| (shadow(t), t.name.clone())).collect()
        };
        self.counters = self.raise_counters(|table| &table.away).await?;
        self.run_hook(RenameHook::BeforeIn).await?;
        self.rename(until, here).await?;
        self.run_hook(RenameHook::AfterIn).await?;
        self.start_reverse_catch_up().await
    }

    async fn start_reverse_catch_up(&mut self) -> Result<(), ReshardError> {
        let back = Checkpoint {
            serving: self.plan.serving.other(),
            ..self.shared.checkpoint
        };
        let shared = self.shared;
        let ends = run_on_all(&mut self.conns, |_, conn| async move {
            Ok(conn.binlog_end().await?)
        });
        let ends = &collect_results(ends.await)?;
        let begun = run_on_all(&mut self.conns, |shard, conn| async move {
            for (server, end) in ends {
                let source = shared.checkpoint_source(*server);
                if let Some(end) = end.as_ref().filter(|_| source.store == shard) {
                    back.set_start_point(conn, &source, end, &shared.primaries)
                        .await?;
                }
            }
            Ok(())
        });
        collect_results(begun.await).map(drop)
    }

    /// Returns the next unused id of a table whose ids come from the metadata service after the cutover.
    pub(crate) async fn next_id(
        &mut self,
        name: &TableName,
        column: &str,
    ) -> Result<u64, ReshardError> {
        let Some(table) = self.plan.tables.iter().find(|t| t.name == *name) else {
            return Ok(1);
        };
        let column = sql::ident::quote_name(column);
        let sql = format!(
            "SELECT COALESCE(MAX({column}), 0) + 1 FROM {}",
            table.name.quoted()
        );
        let mut next = self.counters.get(name).copied().unwrap_or(0).max(1);
        for shard in &table.targets {
            if let Some(conn) = self.conns.get_mut(shard) {
                next = next.max(conn.run(&sql).await?.number().unwrap_or(1));
            }
        }
        Ok(next)
    }
}
