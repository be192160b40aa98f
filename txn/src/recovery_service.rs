//! Transaction recovery on real servers: a background task that scans for in-doubt branches, queries their
//! coordinator shard, and commits or rolls them back. Every proxy runs the task; concurrent runs are safe.
//! While nothing stays in doubt, one proxy scans for all ([`peers::SharedPoll`]).

use crate::branch_tracker::BranchTracker;
use crate::orphans::{self, LargeCommits, LocalCommits, SUSPECT_AFTER};
use crate::undo::purge_queue::PurgeQueue;
use crate::undo::recovery::{self, ProvisionalBranches};
use crate::{Gid, TransactionConfig, Xid};
use catalog::{Catalog, ShardId};
use errors::AvailabilityError;
use futures_util::future::join_all;
use meta_client::MetaService;
use peers::Peers;
use peers::call::PollTask;
use shard::{ConnClass, Decision, HealthStatus, ServerConn, ShardDirectory, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;

/// Maximum interval between purges of old decision records.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);
/// Decision records deleted by one statement.
const PURGE_BATCH_SIZE: u32 = 5_000;
/// Maximum number of transactions queued for immediate recovery. The regular scan finds the rest.
const EXPEDITED_MAX: usize = 10_000;
/// Scan interval while a shard that was lost during a COMMIT is being polled.
const EXPEDITED_SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Connect timeout for a server that was unavailable.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a transaction stays queued for immediate recovery while a shard is unreachable.
const EXPEDITED_TTL: Duration = Duration::from_secs(60);
/// Abort records are retained longer, because a proxy that was frozen for a long time must still find them.
const ABORT_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// State shared by sessions, the recovery task and metrics.
#[derive(Debug, Default)]
pub struct RecoveryState {
    expedited: Mutex<BTreeMap<Gid, Instant>>,
    wakeup: Notify,
    /// Number of prepared branches on all shards, as of the last scan.
    prepared: AtomicU64,
    /// Age of the oldest prepared branch that is not blocked.
    oldest_ms: AtomicU64,
    /// Number of branches recovered so far.
    recovered: AtomicU64,
    /// Number of branches that need manual resolution, as of the last scan.
    blocked: AtomicU64,
    /// Committed branches whose undo log can be purged.
    pub purge_queue: PurgeQueue,
    /// Transactions that this proxy is committing.
    pub local: Arc<LocalCommits>,
}

impl RecoveryState {
    fn expedited(&self) -> MutexGuard<'_, BTreeMap<Gid, Instant>> {
        self.expedited
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a transaction whose branches have lost their connections for immediate recovery, without the
    /// usual delay.
    pub fn expedite(&self, gid: Gid) {
        let mut expedited = self.expedited();
        if expedited.len() < EXPEDITED_MAX {
            expedited.insert(gid, Instant::now());
        }
        drop(expedited);
        self.wakeup.notify_one();
    }

    fn has_expedited(&self) -> bool {
        !self.expedited().is_empty()
    }

    /// Returns the number of prepared branches and the age, in milliseconds, of the oldest that is not
    /// blocked.
    pub fn in_doubt(&self) -> (u64, u64) {
        let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
        (read(&self.prepared), read(&self.oldest_ms))
    }

    /// Returns the number of branches that cannot be undone because of a conflicting change.
    pub fn blocked(&self) -> u64 {
        self.blocked.load(Ordering::Relaxed)
    }

    /// Returns the number of branches that recovery has committed or rolled back.
    pub fn recovered(&self) -> u64 {
        self.recovered.load(Ordering::Relaxed)
    }
}

/// The recovery task and its dependencies.
pub struct RecoveryService {
    /// Logins and health of the shards.
    pub shards: Arc<ShardDirectory>,
    /// Source of the catalog, which maps shard ids to names.
    pub meta: Arc<dyn MetaService>,
    /// Scan interval, recovery delay and retention periods.
    pub config: TransactionConfig,
    /// State shared with sessions and metrics.
    pub state: Arc<RecoveryState>,
    /// The other proxies, which may still be committing a branch that a scan finds.
    pub peers: Peers,
}

/// One connection per shard, reused until it fails, and the provisional branches found so far.
#[derive(Default)]
struct Conns {
    by_shard: BTreeMap<ShardId, ServerConn>,
    provisional: ProvisionalBranches,
    large: LargeCommits,
}

impl RecoveryService {
    /// Starts the background tasks that resolve in-doubt transactions and purge undo logs.
    pub fn start(self) {
        let this = Rc::new(self);
        let recovery = this.clone();
        supervisor::spawn_local("transaction_recovery", async move || {
            recovery.recover().await
        });
        supervisor::spawn_local("undo_log_purge", async move || {
            let retention = this.config.undo_log_retention();
            this.state
                .purge_queue
                .run(&this.shards, &*this.meta, &this.peers, retention)
                .await;
        });
    }

    async fn recover(&self) {
        let began = Instant::now();
        let started = Duration::from_millis(meta_client::clock::now_ms());
        let mut recovery = BranchTracker::default();
        let mut conns = Conns::default();
        let mut last_purge = Instant::now();
        let mut rescan = false;
        let scan_interval = self.config.recovery_interval();
        let mut poll = self.peers.shared_poll(PollTask::Recovery, scan_interval);
        loop {
            let wakeup = self.state.wakeup.notified();
            let interval = if self.state.has_expedited() {
                EXPEDITED_SCAN_INTERVAL
            } else if rescan {
                SUSPECT_AFTER
            } else {
                Duration::MAX
            };
            let interval = interval.min(scan_interval);
            let _ = tokio::time::timeout(interval, wakeup).await;
            let epoch = self.meta.watch().borrow().epoch;
            let has_own_work = rescan
                || self.state.has_expedited()
                || last_purge.elapsed() > self.config.decision_retention();
            if !has_own_work && poll.can_skip(epoch).await {
                recovery = BranchTracker::default();
                conns.provisional = ProvisionalBranches::default();
                self.state.prepared.store(0, Ordering::Relaxed);
                self.state.oldest_ms.store(0, Ordering::Relaxed);
                supervisor::succeeded();
                continue;
            }
            let catalog = self.meta.watch().borrow().clone();
            let should_purge =
                last_purge.elapsed() > PURGE_INTERVAL.min(self.config.decision_retention());
            let mut clocks = if should_purge {
                self.clocks(&catalog, &mut conns).await
            } else {
                None
            };
            if clocks.is_some() && self.may_hide_branches(&catalog, &mut conns).await {
                clocks = None;
                last_purge = Instant::now();
            }
            let unlisted = self.scan(&catalog, &mut conns, &mut recovery, began).await;
            let all_listed = unlisted.is_empty();
            // Under load every scan finds branches, and nearly all are gone by the second scan.
            rescan = !rescan && recovery.has_newer(began.elapsed(), SUSPECT_AFTER);
            self.ask_proxies(&recovery, &mut conns.large, began.elapsed(), started)
                .await;
            // Another proxy may have finished the other branches and purged their decision. Asking for it
            // would then record a committed transaction as aborted.
            let listed = recovery.without(|xid| unlisted.contains(&xid.shard));
            self.resolve_due(&catalog, &mut conns, &listed, began.elapsed())
                .await;
            let recovered = conns.provisional.end_round();
            self.state.recovered.fetch_add(recovered, Ordering::Relaxed);
            let blocked = conns.provisional.blocked() as u64;
            self.state.blocked.store(blocked, Ordering::Relaxed);
            self.state
                .prepared
                .store(recovery.len() as u64, Ordering::Relaxed);
            // A blocked branch has a decision: it waits for an operator, not for a shard.
            let in_doubt = recovery.without(|xid| conns.provisional.is_blocked(xid));
            let oldest = in_doubt.oldest(began.elapsed());
            let oldest = oldest.as_millis() as u64;
            self.state.oldest_ms.store(oldest, Ordering::Relaxed);
            // Younger branches are commits in flight. All proxies report and resolve the others.
            let is_settled =
                recovery.oldest(began.elapsed()) < scan_interval && conns.provisional.is_idle();
            poll.record(catalog.epoch, all_listed && is_settled);
            if all_listed {
                supervisor::succeeded();
            }
            if let Some(clocks) = clocks.filter(|_| all_listed) {
                self.purge_decisions(&catalog, &mut conns, &in_doubt, clocks)
                    .await;
                last_purge = Instant::now();
            }
        }
    }

    /// Finds the transactions whose proxy is dead, and those that a live one needs more time for.
    async fn ask_proxies(
        &self,
        recovery: &BranchTracker,
        large: &mut LargeCommits,
        now: Duration,
        started: Duration,
    ) {
        let delay = self.config.recovery_delay();
        let due = recovery.due(now, delay);
        let suspects = recovery.due(now, SUSPECT_AFTER).into_keys();
        let suspects = suspects
            .filter(|gid| !due.contains_key(gid) || large.contains(gid))
            .collect();
        let nearly_due = recovery.due(now, delay / 2).into_keys();
        let (orphans, ()) = tokio::join!(
            orphans::find_orphans(&self.peers, suspects, started),
            large.refresh(&self.peers, nearly_due)
        );
        orphans.into_iter().for_each(|gid| self.state.expedite(gid));
    }

    async fn conn<'c>(
        &self,
        catalog: &Catalog,
        conns: &'c mut Conns,
        shard: ShardId,
    ) -> Option<&'c mut ServerConn> {
        let usable = |c: &ServerConn| !c.dirty && !c.is_stale();
        if !conns.by_shard.get(&shard).is_some_and(usable) {
            conns.by_shard.remove(&shard);
            let handle = self.shards.all().get(catalog.shard_name(shard)).cloned()?;
            // A frozen shard must not delay the others. But a restarted one serves reads before its next
            // health check, and should not serve them without its branches' changes.
            let probe_timeout = match handle.health.status() {
                HealthStatus::Up => None,
                _ if self.state.has_expedited() => Some(PROBE_TIMEOUT),
                _ => return None,
            };
            if handle.manager.is_none() && probe_timeout.is_none() {
                // Nothing else does this for a shard that was down when the proxy started.
                shard::account::prepare_system(&handle.login).await.ok()?;
            }
            let class = ConnClass::default();
            let connect = ServerConn::connect(&handle.login, class, Rc::default(), 1);
            let connected = match probe_timeout {
                None => connect.await,
                Some(wait) => tokio::time::timeout(wait, connect).await.ok()?,
            };
            match connected {
                Ok(conn) => conns.by_shard.insert(shard, conn),
                Err(error) => {
                    tracing::debug!(%error, "cannot connect to a shard to scan for in-doubt branches");
                    return None;
                }
            };
        }
        conns.by_shard.get_mut(&shard)
    }

    /// Runs `work` on all shards concurrently. The result is `None` for a shard without a connection.
    async fn on_all_shards<T>(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        work: impl AsyncFn(&mut ServerConn, ShardId) -> T,
    ) -> BTreeMap<ShardId, Option<T>> {
        let work = &work;
        let shards = catalog.shard_ids();
        let visits = shards.iter().map(|&shard| {
            let mut own = Conns::default();
            own.by_shard.extend(conns.by_shard.remove_entry(&shard));
            async move {
                let result = match self.conn(catalog, &mut own, shard).await {
                    Some(conn) => Some(work(conn, shard).await),
                    None => None,
                };
                (own.by_shard, result)
            }
        });
        let visits = join_all(visits).await;
        let mut results = BTreeMap::new();
        for (shard, (conn, result)) in shards.into_iter().zip(visits) {
            conns.by_shard.extend(conn);
            results.insert(shard, result);
        }
        results
    }

    /// Lists the in-doubt branches of every shard. Returns the shards that could not be queried.
    async fn scan(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &mut BranchTracker,
        began: Instant,
    ) -> BTreeSet<ShardId> {
        // A shard is removed only after its branches have ended, which no scan may have seen.
        for shard in recovery.shards() {
            if !catalog.shards.contains_key(&shard) {
                conns.provisional.note(shard, Vec::new());
                recovery.note(shard, &[], began.elapsed());
            }
        }
        conns
            .by_shard
            .retain(|shard, _| catalog.shards.contains_key(shard));
        let mut unlisted = BTreeSet::new();
        for (shard, listed) in self.on_all_shards(catalog, conns, list).await {
            let Some(listed) = listed else {
                unlisted.insert(shard);
                continue;
            };
            match listed {
                Ok((mut xids, provisional)) => {
                    xids.extend(provisional.iter().map(|(xid, _)| xid));
                    conns.provisional.note(shard, provisional);
                    recovery.note(shard, &xids, began.elapsed());
                }
                Err(error) => {
                    unlisted.insert(shard);
                    tracing::warn!(%error, "cannot list the in-doubt branches of a shard");
                }
            }
        }
        unlisted
    }

    /// Returns the branches that recovery takes over from their proxy, grouped by transaction.
    fn due(
        &self,
        catalog: &Catalog,
        conns: &Conns,
        recovery: &BranchTracker,
        now: Duration,
    ) -> BTreeMap<Gid, Vec<Xid>> {
        let mut due = recovery.due(now, self.config.recovery_delay());
        due.retain(|gid, _| !conns.large.contains(gid));
        let mut expedited = self.state.expedited();
        for (gid, branches) in recovery.due(now, Duration::ZERO) {
            if expedited.contains_key(&gid) {
                due.insert(gid, branches);
            }
        }
        // Keep the queue while a shard is down: its branches appear when it returns.
        let all_reachable = catalog
            .shard_ids()
            .iter()
            .all(|s| conns.by_shard.contains_key(s));
        expedited.retain(|_, since| !all_reachable && since.elapsed() < EXPEDITED_TTL);
        due
    }

    /// Commits or rolls back the branches that are due for recovery.
    async fn resolve_due(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &BranchTracker,
        now: Duration,
    ) {
        let due = self.due(catalog, conns, recovery, now);
        // An unresponsive shard costs one timeout per pass, not one per branch.
        let mut stuck = BTreeSet::new();
        for (gid, branches) in due {
            let coordinator = if stuck.contains(&gid.coordinator()) {
                None
            } else {
                self.conn(catalog, conns, gid.coordinator()).await
            };
            let decision = match coordinator {
                Some(conn) => force_decision(conn, gid).await.map_err(|error| {
                    tracing::warn!(%gid, %error, "cannot get the decision from the coordinator shard");
                }),
                None => Err(()),
            };
            let Ok(decision) = decision else {
                stuck.insert(gid.coordinator());
                self.hold(catalog, conns, &branches);
                continue;
            };
            for xid in branches {
                if stuck.contains(&xid.shard) {
                    continue;
                }
                if conns.provisional.is_ending(&xid) {
                    continue;
                }
                let is_provisional = conns.provisional.contains(&xid);
                let Some(conn) = self.conn(catalog, conns, xid.shard).await else {
                    continue;
                };
                if let Err(error) = conn.require_writable().await {
                    tracing::warn!(%gid, %error, "an in-doubt branch cannot be resolved yet");
                    stuck.insert(xid.shard);
                    continue;
                }
                if is_provisional {
                    self.resolve_provisional(catalog, conns, xid, decision)
                        .await;
                    continue;
                }
                match conn.end_prepared(&xid.to_string(), decision).await {
                    Ok(true) => {
                        self.state.recovered.fetch_add(1, Ordering::Relaxed);
                        let shard = catalog.shard_name(xid.shard);
                        tracing::info!(%gid, %shard, ?decision, "recovered an in-doubt branch");
                    }
                    // The branch's connection is still open, or another proxy was faster.
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(%gid, %error, "cannot resolve a prepared branch");
                        stuck.insert(xid.shard);
                    }
                }
            }
        }
    }

    /// Locks the rows of provisional branches until their coordinator responds. Prepared branches hold their
    /// locks anyway.
    fn hold(&self, catalog: &Catalog, conns: &mut Conns, branches: &[Xid]) {
        let shards = self.shards.all();
        for xid in branches
            .iter()
            .filter(|x| conns.provisional.contains(x))
            .copied()
            .collect::<Vec<_>>()
        {
            let handle = shards.get(catalog.shard_name(xid.shard));
            if let Some(handle) = handle.filter(|h| h.health.status() == HealthStatus::Up) {
                conns.provisional.hold(handle.privileged_login(), xid);
            }
        }
    }

    async fn resolve_provisional(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        xid: Xid,
        decision: Decision,
    ) {
        let shards = self.shards.all();
        let handle = shards.get(catalog.shard_name(xid.shard));
        let Some(handle) = handle.filter(|h| !h.health.is_down()) else {
            return;
        };
        conns
            .provisional
            .end(handle.privileged_login(), xid, decision)
            .await;
    }

    /// Returns true if a shard may have a prepared branch that XA RECOVER does not list and that still needs
    /// its decision record. Until its next restart, MariaDB loses the XID of a branch that is resolved while
    /// its connection is closing.
    async fn may_hide_branches(&self, catalog: &Catalog, conns: &mut Conns) -> bool {
        let age_s = self.config.decision_trust_period().as_secs();
        let check =
            async |conn: &mut ServerConn, _: ShardId| conn.has_detached_transaction(age_s).await;
        for (shard, found) in self.on_all_shards(catalog, conns, check).await {
            let Some(found) = found else {
                return true;
            };
            match found {
                Ok(false) => continue,
                Ok(true) => tracing::error!(
                    shard = catalog.shard_name(shard),
                    "a detached transaction holds locks and prevents purging decision records: commit or \
                     roll it back if XA RECOVER lists it on the shard, otherwise restart that server"
                ),
                Err(error) => tracing::debug!(%error, "cannot purge old decision records"),
            }
            return true;
        }
        false
    }

    /// Returns each shard's clock in Unix seconds, or `None` if a shard cannot be queried.
    async fn clocks(&self, catalog: &Catalog, conns: &mut Conns) -> Option<BTreeMap<ShardId, u64>> {
        let read = async |conn: &mut ServerConn, _: ShardId| conn.clock_s().await;
        let mut clocks = BTreeMap::new();
        for (shard, clock_s) in self.on_all_shards(catalog, conns, read).await {
            clocks.insert(shard, clock_s?.ok()?);
        }
        Some(clocks)
    }

    /// Deletes old decision records. A commit record is retained while a branch at least as old is prepared
    /// on any shard, because that branch would be rolled back without it. Age is measured by `clocks`, which
    /// were read before the scan: `recovery` knows nothing of branches prepared after that, however long ago
    /// the scan was.
    async fn purge_decisions(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &BranchTracker,
        clocks: BTreeMap<ShardId, u64>,
    ) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default();
        let before = |retention| Gid::first_after(now.saturating_sub(retention));
        let mut committed = before(self.config.decision_retention());
        if let Some(gid) = recovery.due(Duration::MAX, Duration::ZERO).keys().next() {
            committed = committed.min(*gid);
        }
        // Barrier writes leave abort records whose time is zero, and which no proxy asks for.
        let after_barrier_writes = Gid::first_after(Duration::from_millis(1));
        let purge = async |conn: &mut ServerConn, shard: ShardId| {
            let Some(clock_s) = clocks.get(&shard) else {
                return;
            };
            for (before, decision, retention) in [
                (
                    committed,
                    Decision::Committed,
                    self.config.decision_retention(),
                ),
                (before(ABORT_RETENTION), Decision::Aborted, ABORT_RETENTION),
                (
                    after_barrier_writes,
                    Decision::Aborted,
                    self.config.decision_retention(),
                ),
            ] {
                let before = before.to_string();
                let decided_s = clock_s.saturating_sub(retention.as_secs());
                let mut purged = Ok(u64::from(PURGE_BATCH_SIZE));
                while matches!(purged, Ok(n) if n >= u64::from(PURGE_BATCH_SIZE)) {
                    purged = conn
                        .forget_decisions(&before, decision, decided_s, PURGE_BATCH_SIZE)
                        .await;
                }
                if let Err(error) = purged {
                    tracing::debug!(%error, "cannot purge old decision records");
                    return;
                }
            }
        };
        self.on_all_shards(catalog, conns, purge).await;
    }
}

/// Lists a shard's in-doubt branches: the prepared ones and the provisionally committed ones.
pub(crate) async fn list(
    conn: &mut ServerConn,
    shard: ShardId,
) -> Result<(Vec<Xid>, Vec<recovery::Found>), ShardError> {
    Ok((prepared(conn).await?, recovery::list(conn, shard).await?))
}

pub(crate) async fn prepared(conn: &mut ServerConn) -> Result<Vec<Xid>, ShardError> {
    let rows = conn.prepared_branches().await?;
    let read = |[format, len, data]: &[String; 3]| Xid::read(format, len, data);
    Ok(rows.iter().filter_map(read).collect())
}

/// Fails if the transaction began under a later primary of its coordinator shard. A proxy with an outdated
/// catalog would find no decision on the former one, and roll back part of a committed transaction.
pub(crate) fn check_term(coordinator: &ServerConn, gid: Gid) -> Result<(), ShardError> {
    if !coordinator.term.precedes(gid.term()) {
        return Ok(());
    }
    let shard = coordinator.shard.to_string();
    let why = "it has a new primary whose address this proxy does not know yet".to_string();
    Err(AvailabilityError::Unreachable { shard, why }.into())
}

/// Returns the coordinator's decision. If there is none, records an abort, so that the transaction can no
/// longer commit.
pub async fn force_decision(
    coordinator: &mut ServerConn,
    gid: Gid,
) -> Result<Decision, ShardError> {
    check_term(coordinator, gid)?;
    coordinator.abort_unless_committed(&gid.to_string()).await
}

/// Commits a prepared branch of a committed transaction. Returns false while the branch is still attached to
/// its original connection.
pub async fn commit_prepared(conn: &mut ServerConn, xid: Xid) -> Result<bool, ShardError> {
    // The server returns the same error for a finished branch and for one that is still attached.
    let is_ended = conn
        .end_prepared(&xid.to_string(), Decision::Committed)
        .await?;
    Ok(is_ended || !prepared(conn).await?.contains(&xid))
}

/// Returns a cryptographically random number, or `None` if the system's generator fails.
pub fn random() -> Option<u64> {
    let mut random = [0; 8];
    aws_lc_rs::rand::fill(&mut random).ok()?;
    Some(u64::from_ne_bytes(random))
}

/// Generates the id of a transaction that begins now. Returns `None` if the system's random generator fails
/// or the shard id exceeds 16 bits.
pub fn new_gid(catalog: &Catalog, coordinator: ShardId) -> Option<Gid> {
    // A gid has 16 bits for the shard.
    u16::try_from(coordinator.0).ok()?;
    let term = catalog
        .shards
        .get(&coordinator)
        .map_or(0, |shard| shard.term);
    let mut random = [0; 6];
    aws_lc_rs::rand::fill(&mut random).ok()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Some(Gid::new(now.unwrap_or_default(), coordinator, random).in_term(term))
}
