//! Cleanup after a commit in mode `compensating`. The commit is signalled on each participant at once, for
//! writers that wait for its global row locks. Its lock records and undo log are purged shortly afterwards,
//! in batches.

use super::driver::connect;
use super::purge_turn::{BATCH_SIZE, Backlog, Batch, purge_recent};
use super::resume_points::ResumePoints;
use super::setup::has_undo_tables;
use super::{lock_bypass, lock_records, log_purge, retention};
use crate::Gid;
use catalog::{Capability, ShardId, TableName};
use futures_util::StreamExt;
use futures_util::stream::{self, FuturesUnordered};
use meta_client::MetaService;
use peers::call::PollTask;
use peers::{Peers, SharedPoll};
use shard::{Login, ServerConn, ShardDirectory, ShardError};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use supervisor::Backoff;
use tokio::sync::Notify;

/// Minimum interval between signal statements on a shard, so that under load one statement covers many
/// transactions.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum interval between them while a signal is raised.
const SIGNAL_KEEPALIVE: Duration = Duration::from_secs(2);
/// Interval between purges of lock records and undo log entries.
const PURGE_INTERVAL: Duration = Duration::from_millis(100);
/// Under steady load, a purge covers this many intervals, unless a job may be waiting for it.
const BUSY_INTERVALS: u32 = 4;
/// How long a shard may keep failing before its lock records are left to the sweep.
const FAILING_MAX: Duration = Duration::from_secs(5);
/// Interval of the sweep. It removes lock records and undo log entries without a provisional branch (the
/// transaction wrote only one shard, and its proxy died before purging them), and undo tables that are no
/// longer needed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How many shards are swept at once, each on a new connection.
const CONCURRENT_SWEEPS_MAX: usize = 8;
/// Minimum number of sweeps per undo log retention period.
const SWEEPS_PER_RETENTION: u32 = 4;
/// Minimum interval between sweeps for lock records. The interval doubles while they find none.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Age of a transaction at which the sweep deletes its undo log.
const ABANDONED_AGE: Duration = Duration::from_secs(600);
/// Maximum number of queued transactions. Recovery finds the rest.
const QUEUED_MAX: usize = 100_000;

/// A provisional branch whose transaction has committed.
#[derive(Debug, Clone)]
pub struct CommittedBranch {
    /// The branch's transaction.
    pub gid: Gid,
    /// The branch's shard.
    pub shard: ShardId,
    /// Tables that may have undo log entries of the branch.
    pub tables: Vec<TableName>,
}

/// The purge queue of one shard. Queues are separate, so that a frozen shard does not delay the others.
#[derive(Debug, Default)]
struct ShardQueue {
    unsignalled: Mutex<Batch>,
    has_work: Notify,
    /// Transactions whose undo log has not been purged yet.
    pending: AtomicUsize,
    /// Signals that the shard has undo tables.
    has_undo_log: Notify,
}

/// Queues committed branches, whose lock records and undo log are purged in the background.
#[derive(Debug, Default)]
pub struct PurgeQueue {
    queues: Mutex<BTreeMap<ShardId, Arc<ShardQueue>>>,
    has_new_queue: Notify,
    sweep_is_wanted: Notify,
    flush_is_wanted: AtomicBool,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl PurgeQueue {
    fn queue(&self, shard: ShardId) -> Arc<ShardQueue> {
        let mut queues = locked(&self.queues);
        let queue = queues.entry(shard).or_insert_with(|| {
            self.has_new_queue.notify_one();
            Arc::default()
        });
        queue.clone()
    }

    /// Queues a branch. If the shard's queue is full, the branch is left to recovery.
    pub fn add(&self, branch: CommittedBranch) {
        let queue = self.queue(branch.shard);
        let mut batch = locked(&queue.unsignalled);
        if batch.gids.len() < QUEUED_MAX {
            batch.gids.push(branch.gid.bytes());
            queue.pending.fetch_add(1, Ordering::Relaxed);
            batch.tables.extend(branch.tables);
            queue.has_work.notify_one();
        }
    }

    /// True if no committed branch waits for its global row locks to be released.
    pub fn is_idle(&self) -> bool {
        locked(&self.queues)
            .values()
            .all(|queue| queue.pending.load(Ordering::Relaxed) == 0)
    }

    /// Requests a sweep after a writer's wait for a global row lock has failed, since the lock record may be
    /// abandoned.
    pub fn sweep_soon(&self) {
        self.sweep_is_wanted.notify_one();
    }

    /// Requests that the shards close their unused tables. A KILL QUERY that arrives while MariaDB parses a
    /// table's triggers leaves that table in the server's cache with a syntax error, which fails every write.
    pub fn flush_tables_soon(&self) {
        self.flush_is_wanted.store(true, Ordering::Relaxed);
        self.sweep_soon();
    }

    /// Runs for the lifetime of the proxy. Failed purges are left to recovery.
    pub async fn run(
        &self,
        shards: &ShardDirectory,
        meta: &dyn MetaService,
        peers: &Peers,
        undo_log_retention: Duration,
    ) {
        let mut served = BTreeSet::new();
        let mut serving = FuturesUnordered::new();
        let serve = async {
            loop {
                let queues = locked(&self.queues).clone();
                for (shard, queue) in queues.into_iter().filter(|(s, _)| served.insert(*s)) {
                    let login = move || {
                        let name = meta.watch().borrow().shard_name(shard).to_string();
                        Some(shards.all().get(&name)?.privileged_login().clone())
                    };
                    serving.push(async move { Purger::new(&queue, &login).run(meta).await });
                }
                tokio::select! {
                    () = self.has_new_queue.notified() => {}
                    Some(()) = serving.next() => {}
                }
            }
        };
        let interval = SWEEP_INTERVAL.min(undo_log_retention / SWEEPS_PER_RETENTION);
        tokio::join!(serve, self.sweep_loop(shards, meta, peers, interval));
    }

    async fn sweep_loop(
        &self,
        shards: &ShardDirectory,
        meta: &dyn MetaService,
        peers: &Peers,
        interval: Duration,
    ) {
        let mut poll = peers
            .shared_poll(PollTask::UndoSweep, interval)
            .skipping_first();
        let mut swept_at = Instant::now();
        // A period is the pause, which a request cuts short, plus the sleep after the sweep.
        let period_max = interval.saturating_add(SWEEP_INTERVAL_MIN);
        let mut periods = Backoff::doubling(2 * SWEEP_INTERVAL_MIN, period_max);
        let mut pause = periods.next_pause() - SWEEP_INTERVAL_MIN;
        loop {
            let timeout = pause.min(interval.saturating_sub(swept_at.elapsed()));
            pause = periods.next_pause() - SWEEP_INTERVAL_MIN;
            let wanted = tokio::time::timeout(timeout, self.sweep_is_wanted.notified()).await;
            let is_due = swept_at.elapsed() >= interval;
            let is_routine = is_due && wanted.is_err() && pause == interval;
            if is_routine && poll.can_skip(SharedPoll::ANY_EPOCH).await {
                swept_at = Instant::now();
                supervisor::succeeded();
                continue;
            }
            let handles = shards.all();
            let mut all_swept = handles.values().all(|handle| !handle.health.is_down());
            let scope = SweepScope {
                purges_undo_tables: is_due,
                flushes_tables: self.flush_is_wanted.swap(false, Ordering::Relaxed),
            };
            let sweeps = handles
                .iter()
                .filter(|(_, handle)| {
                    handle.login.has(Capability::UndoLog) && !handle.health.is_down()
                })
                .map(|(name, handle)| async move {
                    (name, sweep_shard(handle.privileged_login(), scope).await)
                });
            let mut sweeps = stream::iter(sweeps).buffer_unordered(CONCURRENT_SWEEPS_MAX);
            while let Some((name, found)) = sweeps.next().await {
                let shard = meta.watch().borrow().shard_named(name).map(|s| s.id);
                match (found, shard) {
                    (Ok(SweepOutcome::AbandonedLocks), _) => {
                        pause = Duration::ZERO;
                        periods.reset();
                    }
                    // The proxy that created the undo tables may be gone.
                    (Ok(SweepOutcome::Clean), Some(shard)) => {
                        self.queue(shard).has_undo_log.notify_one()
                    }
                    (Ok(_), _) => {}
                    (Err(error), _) => {
                        all_swept = false;
                        tracing::debug!(%error, "cannot sweep abandoned lock records and \
                        undo log entries")
                    }
                }
            }
            if is_due {
                poll.record(SharedPoll::ANY_EPOCH, all_swept);
                swept_at = Instant::now();
            }
            supervisor::succeeded();
            tokio::time::sleep(SWEEP_INTERVAL_MIN).await;
        }
    }
}

/// Signals and purges the committed branches of one shard. Signals, recent commits and the backlog each use
/// their own connection, so that nothing waits for the purge of a large transaction.
struct Purger<'a> {
    queue: &'a ShardQueue,
    login: &'a dyn Fn() -> Option<Login>,
    /// Transactions whose commit has been signalled on the shard.
    signalled: RefCell<Batch>,
    has_signalled: Notify,
    /// What the purge of recent commits hands over to that of the backlog.
    handed_over: RefCell<Backlog>,
    has_handed_over: Notify,
    /// Transactions whose signal can be released.
    releasable: RefCell<Vec<[u8; 16]>>,
}

impl<'a> Purger<'a> {
    fn new(queue: &'a ShardQueue, login: &'a dyn Fn() -> Option<Login>) -> Self {
        Self {
            queue,
            login,
            signalled: RefCell::default(),
            has_signalled: Notify::new(),
            handed_over: RefCell::default(),
            has_handed_over: Notify::new(),
            releasable: RefCell::default(),
        }
    }

    async fn run(&self, meta: &dyn MetaService) {
        let bypass = async {
            self.queue.has_undo_log.notified().await;
            lock_bypass::driver::run(self.login).await;
        };
        tokio::join!(
            self.signal_loop(),
            self.purge_loop(meta),
            self.backlog_loop(),
            bypass
        );
    }

    /// Runs `work` on a cached connection, which is reused until it fails.
    async fn with_conn<T>(
        &self,
        cached: &mut Option<ServerConn>,
        work: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Option<T> {
        let conn = match cached.take().filter(is_reusable) {
            Some(conn) => Ok(conn),
            None => connect(&(self.login)()?).await,
        };
        let result = match conn {
            Ok(conn) => work(cached.insert(conn)).await,
            Err(e) => Err(e),
        };
        if let Err(error) = &result {
            tracing::debug!(%error, "cannot purge committed branches; leaving them to recovery");
        }
        result.ok()
    }

    async fn signal_loop(&self) {
        let mut conn = None;
        let mut raised = BTreeSet::new();
        loop {
            // The signals last only as long as the connection, which the server closes when it is idle.
            tokio::select! {
                () = self.queue.has_work.notified() => {}
                () = tokio::time::sleep(SIGNAL_KEEPALIVE), if !raised.is_empty() => {}
            }
            let batch = std::mem::take(&mut *locked(&self.queue.unsignalled));
            let release = self.releasable.take();
            raised.extend(&batch.gids);
            for gid in &release {
                raised.remove(gid);
            }
            let update = async |conn: &mut ServerConn| {
                lock_records::signal_outcome(conn, lock_records::COMMITTED, &batch.gids, &release)
                    .await
            };
            let is_connected = conn.as_ref().is_some_and(is_reusable);
            if !is_connected || self.with_conn(&mut conn, update).await.is_none() {
                conn = None;
                let all = Vec::from_iter(raised.iter().copied());
                let raise_all = async |conn: &mut ServerConn| {
                    lock_records::signal_outcome(conn, lock_records::COMMITTED, &all, &[]).await
                };
                self.with_conn(&mut conn, raise_all).await;
            }
            self.record_signalled(batch);
            tokio::time::sleep(SIGNAL_INTERVAL).await;
        }
    }

    fn record_signalled(&self, batch: Batch) {
        let mut signalled = self.signalled.borrow_mut();
        if signalled.gids.len() >= QUEUED_MAX {
            self.queue
                .pending
                .fetch_sub(batch.gids.len(), Ordering::Relaxed);
            self.releasable.borrow_mut().extend(batch.gids);
        } else if !batch.gids.is_empty() {
            signalled.gids.extend(batch.gids);
            signalled.tables.extend(batch.tables);
            self.has_signalled.notify_one();
            self.queue.has_undo_log.notify_one();
        }
    }

    async fn purge_loop(&self, meta: &dyn MetaService) {
        let has_jobs = || {
            let catalog = meta.watch().borrow().clone();
            !catalog.jobs.is_empty() || !catalog.reshards.is_empty()
        };
        // A writer that has taken over a lock record can restore it by ROLLBACK at any later time.
        let mut with_locks = BTreeSet::new();
        let mut conn = None;
        let mut last_success = Instant::now();
        loop {
            if with_locks.is_empty() {
                self.has_signalled.notified().await;
                last_success = Instant::now();
            }
            for _ in 0..BUSY_INTERVALS {
                let queued_before = self.signalled.borrow().gids.len();
                tokio::time::sleep(PURGE_INTERVAL).await;
                let queued = self.signalled.borrow().gids.len();
                if queued == queued_before || queued >= BATCH_SIZE || has_jobs() {
                    break;
                }
            }
            let batch = self.signalled.take();
            with_locks.extend(&batch.gids);
            let mut gids = Vec::from_iter(with_locks.iter().copied());
            let work = async |conn: &mut ServerConn| purge_recent(conn, &batch, &gids).await;
            if let Some(left) = self.with_conn(&mut conn, work).await {
                with_locks = left.contended;
                gids.retain(|gid| !left.backlog.with_locks.contains(gid));
                self.hand_over(left.backlog);
                last_success = Instant::now();
            }
            self.queue
                .pending
                .fetch_sub(batch.gids.len(), Ordering::Relaxed);
            if last_success.elapsed() > FAILING_MAX || with_locks.len() > QUEUED_MAX {
                with_locks.clear();
            }
            self.release_signals(gids.iter().filter(|gid| !with_locks.contains(*gid)));
        }
    }

    fn hand_over(&self, backlog: Backlog) {
        if !backlog.is_empty() {
            self.handed_over.borrow_mut().append(backlog);
            self.has_handed_over.notify_one();
        }
    }

    async fn backlog_loop(&self) {
        let mut backlog = Backlog::default();
        let mut resume_points = ResumePoints::new(lock_records::PURGE_INDEX);
        let mut conn = None;
        let mut last_success = Instant::now();
        loop {
            while backlog.is_empty() && self.handed_over.borrow().is_empty() {
                conn = None;
                self.has_handed_over.notified().await;
                last_success = Instant::now();
            }
            backlog.append(self.handed_over.take());
            let gids = backlog.with_locks.clone();
            let work =
                async |conn: &mut ServerConn| backlog.purge_some(conn, &mut resume_points).await;
            if self.with_conn(&mut conn, work).await.is_some() {
                last_success = Instant::now();
            }
            if last_success.elapsed() > FAILING_MAX || backlog.with_locks.len() > QUEUED_MAX {
                backlog = Backlog::default();
            }
            resume_points.retain(|gid| backlog.with_locks.contains(gid));
            self.release_signals(gids.difference(&backlog.with_locks));
            tokio::time::sleep(PURGE_INTERVAL).await;
        }
    }

    fn release_signals<'g>(&self, gids: impl Iterator<Item = &'g [u8; 16]>) {
        self.releasable.borrow_mut().extend(gids);
        self.queue.has_work.notify_one();
    }
}

fn is_reusable(conn: &ServerConn) -> bool {
    !conn.dirty && !conn.is_stale()
}

/// What a sweep does besides removing abandoned lock records.
#[derive(Clone, Copy)]
struct SweepScope {
    purges_undo_tables: bool,
    flushes_tables: bool,
}

/// What a sweep has found on a shard.
enum SweepOutcome {
    NoUndoLog,
    Clean,
    AbandonedLocks,
}

async fn sweep_shard(login: &Login, scope: SweepScope) -> Result<SweepOutcome, ShardError> {
    let mut conn = connect(login).await?;
    // Without a table list, the statement waits for no transaction.
    if scope.flushes_tables
        && let Err(error) = conn.run("FLUSH LOCAL TABLES").await
    {
        tracing::warn!(%error, "cannot close a table with a broken trigger; run FLUSH TABLES on the shard");
    }
    if !has_undo_tables(&mut conn).await? {
        return Ok(SweepOutcome::NoUndoLog);
    }
    conn.require_writable().await?;
    let had_locks = lock_records::sweep(&mut conn).await?;
    if scope.purges_undo_tables {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let before = Gid::first_after(now.unwrap_or_default().saturating_sub(ABANDONED_AGE));
        log_purge::purge_abandoned(&mut conn, before.bytes()).await?;
        retention::remove_unneeded(&mut conn).await?;
    }
    Ok(if had_locks {
        SweepOutcome::AbandonedLocks
    } else {
        SweepOutcome::Clean
    })
}
