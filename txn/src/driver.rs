//! Recovery on real servers: a task that looks for prepared branches without a proxy, asks their home, and
//! ends them as it says. Every proxy runs one; nothing depends on there being only one.

use crate::orphans::{self, OwnCommits, SUSPECT_AFTER};
use crate::recovery::{Decision, Recovery};
use crate::undo::finish::FinishedBranches;
use crate::undo::recovery::{self, ProvisionalBranches};
use crate::{Gid, TransactionConfig, Xid};
use catalog::{Catalog, ShardId};
use errors::AvailabilityError;
use meta_client::MetaService;
use peers::Peers;
use shard::{Answers, ConnClass, ServerConn, ShardDirectory, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;

/// How often old decisions are removed, at least.
const FORGET_EVERY: Duration = Duration::from_secs(30);
/// Decisions removed by one statement.
const FORGET_AT_ONCE: u32 = 5_000;
/// Transactions to be ended at once; what is not among them is found by the search.
const HURRIED_MAX: usize = 10_000;
/// How often a shard is looked after that was lost in the middle of a COMMIT.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// How long a server that was away may take to let recovery in.
const KNOCK: Duration = Duration::from_millis(200);
/// How long one is remembered whose shard does not answer.
const HURRIED_FOR: Duration = Duration::from_secs(60);
/// Decisions that abort are kept longer: a proxy that was frozen for long must still find them.
const ABORTED_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

/// What sessions and recovery say to each other, and what metrics read.
#[derive(Debug, Default)]
pub struct RecoveryBoard {
    hurried: Mutex<BTreeMap<Gid, Instant>>,
    asked: Notify,
    /// Prepared branches of all shards, as of the last search.
    prepared: AtomicU64,
    /// For how long the oldest of them has been prepared that is not blocked.
    oldest_ms: AtomicU64,
    /// Branches ended so far.
    recovered: AtomicU64,
    /// Branches that wait for a person's decision, as of the last search.
    blocked: AtomicU64,
    /// Branches whose images are not needed any more.
    pub finished: FinishedBranches,
    /// Transactions whose branches wait for this proxy.
    pub own: Arc<OwnCommits>,
}

impl RecoveryBoard {
    fn hurried(&self) -> MutexGuard<'_, BTreeMap<Gid, Instant>> {
        self.hurried.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The branches of this transaction have no connection any more: nobody needs to be patient.
    pub fn hurry(&self, gid: Gid) {
        let mut hurried = self.hurried();
        if hurried.len() < HURRIED_MAX {
            hurried.insert(gid, Instant::now());
        }
        drop(hurried);
        self.asked.notify_one();
    }

    fn is_hurried(&self) -> bool {
        !self.hurried().is_empty()
    }

    /// Prepared branches, and for how many milliseconds the oldest has been that is not blocked.
    pub fn in_doubt(&self) -> (u64, u64) {
        let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
        (read(&self.prepared), read(&self.oldest_ms))
    }

    /// Branches that somebody else's change keeps from being undone.
    pub fn blocked(&self) -> u64 {
        self.blocked.load(Ordering::Relaxed)
    }

    /// Branches that were ended for a proxy that could not.
    pub fn recovered(&self) -> u64 {
        self.recovered.load(Ordering::Relaxed)
    }
}

/// What recovery works with.
pub struct Recovering {
    /// The shards.
    pub shards: Arc<ShardDirectory>,
    /// Which shard has which number.
    pub meta: Arc<dyn MetaService>,
    /// How often, and how patiently.
    pub config: TransactionConfig,
    /// Where others look.
    pub board: Arc<RecoveryBoard>,
    /// Who may be committing what is found.
    pub peers: Peers,
}

/// One connection a shard, which stays until it fails.
#[derive(Default)]
struct Conns(BTreeMap<ShardId, ServerConn>, ProvisionalBranches);

impl Recovering {
    /// Starts the background tasks that resolve in-doubt transactions and purge undo logs.
    pub fn start(self) {
        let this = Rc::new(self);
        let recovery = this.clone();
        supervisor::spawn_local("transaction_recovery", async move || {
            recovery.recover().await
        });
        supervisor::spawn_local("undo_log_purge", async move || {
            let kept = this.config.images_kept();
            this.board
                .finished
                .run(&this.shards, &*this.meta, kept)
                .await;
        });
    }

    async fn recover(&self) {
        let (began, mut recovery, mut conns) =
            (Instant::now(), Recovery::default(), Conns::default());
        let (mut forgot, mut looks_twice) = (Instant::now(), false);
        loop {
            let asked = self.board.asked.notified();
            let interval = match self.board.is_hurried() {
                true => LOOK_AGAIN,
                false if looks_twice => SUSPECT_AFTER,
                false => Duration::MAX,
            };
            let interval = interval.min(self.config.recovery_interval());
            let _ = tokio::time::timeout(interval, asked).await;
            let catalog = self.meta.watch().borrow().clone();
            let forgets = forgot.elapsed() > FORGET_EVERY.min(self.config.decisions_kept());
            let mut clocks = match forgets {
                true => self.clocks(&catalog, &mut conns).await,
                false => None,
            };
            if clocks.is_some() && self.may_hide_branches(&catalog, &mut conns).await {
                (clocks, forgot) = (None, Instant::now());
            }
            let all_listed = self
                .search(&catalog, &mut conns, &mut recovery, began)
                .await;
            // Under load every search finds some, and nearly all are over at the second look.
            looks_twice = !looks_twice && recovery.has_newer(began.elapsed(), SUSPECT_AFTER);
            self.hurry_orphans(&recovery, began.elapsed()).await;
            self.end_due(&catalog, &mut conns, &recovery, began.elapsed())
                .await;
            conns.1.end_round().await;
            let blocked = conns.1.blocked() as u64;
            self.board.blocked.store(blocked, Ordering::Relaxed);
            self.board
                .prepared
                .store(recovery.len() as u64, Ordering::Relaxed);
            // The home of a blocked branch has decided: it waits for a person, not for a shard.
            let in_doubt = recovery.without(|xid| conns.1.is_blocked(xid));
            let oldest = in_doubt.oldest(began.elapsed());
            let oldest = oldest.as_millis() as u64;
            self.board.oldest_ms.store(oldest, Ordering::Relaxed);
            if all_listed {
                supervisor::succeeded();
            }
            if let Some(clocks) = clocks.filter(|_| all_listed) {
                self.forget(&catalog, &mut conns, &in_doubt, clocks).await;
                forgot = Instant::now();
            }
        }
    }

    async fn hurry_orphans(&self, recovery: &Recovery, now: Duration) {
        let due = recovery.due(now, self.config.recovery_patience());
        let suspects = recovery.due(now, SUSPECT_AFTER).into_keys();
        let suspects = suspects.filter(|gid| !due.contains_key(gid)).collect();
        for gid in orphans::among(&self.peers, suspects).await {
            self.board.hurry(gid);
        }
    }

    async fn conn<'c>(
        &self,
        catalog: &Catalog,
        conns: &'c mut Conns,
        shard: ShardId,
    ) -> Option<&'c mut ServerConn> {
        let usable = |c: &ServerConn| !c.dirty && !c.is_stale();
        if !conns.0.get(&shard).is_some_and(usable) {
            conns.0.remove(&shard);
            let handle = self.shards.all().get(catalog.shard_name(shard)).cloned()?;
            // One that is frozen must not hold up the others. One that starts again shows its rows before it
            // is checked the next time, and should not show them without what its branches have changed.
            let knock = match handle.health.answers() {
                Answers::Yes => None,
                _ if self.board.is_hurried() => Some(KNOCK),
                _ => return None,
            };
            if handle.manager.is_none() && knock.is_none() {
                // Nobody else does it for a shard that was away when the proxy started.
                shard::account::prepare_system(&handle.login).await.ok()?;
            }
            let class = ConnClass::default();
            let connect = ServerConn::connect(&handle.login, class, Rc::default(), 1);
            let connected = match knock {
                None => connect.await,
                Some(wait) => tokio::time::timeout(wait, connect).await.ok()?,
            };
            match connected {
                Ok(conn) => conns.0.insert(shard, conn),
                Err(error) => {
                    tracing::debug!(%error, "a shard cannot be searched for prepared branches");
                    return None;
                }
            };
        }
        conns.0.get_mut(&shard)
    }

    /// Lists the prepared branches of every shard; false if one could not be asked.
    async fn search(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &mut Recovery,
        began: Instant,
    ) -> bool {
        let mut all = true;
        for shard in catalog.shard_ids() {
            let listed = match self.conn(catalog, conns, shard).await {
                Some(conn) => list(conn, shard).await,
                None => {
                    all = false;
                    continue;
                }
            };
            match listed {
                Ok((mut xids, provisional)) => {
                    xids.extend(provisional.iter().map(|(xid, _)| xid));
                    conns.1.note(shard, provisional);
                    recovery.note(shard, &xids, began.elapsed());
                }
                Err(error) => {
                    all = false;
                    tracing::warn!(%error, "a shard does not list its prepared branches");
                }
            }
        }
        all
    }

    /// The branches that are not left to their proxy any longer, by transaction.
    fn due(
        &self,
        catalog: &Catalog,
        conns: &Conns,
        recovery: &Recovery,
        now: Duration,
    ) -> BTreeMap<Gid, Vec<Xid>> {
        let mut due = recovery.due(now, self.config.recovery_patience());
        let mut hurried = self.board.hurried();
        for (gid, branches) in recovery.due(now, Duration::ZERO) {
            if hurried.contains_key(&gid) {
                due.insert(gid, branches);
            }
        }
        // A shard that is down shows its branches when it is back.
        let all_answer = catalog.shard_ids().iter().all(|s| conns.0.contains_key(s));
        hurried.retain(|_, since| !all_answer && since.elapsed() < HURRIED_FOR);
        due
    }

    /// Ends the branches whose proxy does not.
    async fn end_due(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &Recovery,
        now: Duration,
    ) {
        let due = self.due(catalog, conns, recovery, now);
        // A shard that takes a request and does not answer costs each pass one wait, not one for each branch.
        let mut stuck = BTreeSet::new();
        for (gid, branches) in due {
            let home = match stuck.contains(&gid.home()) {
                true => None,
                false => self.conn(catalog, conns, gid.home()).await,
            };
            let decision = match home {
                Some(conn) => ask(conn, gid).await.map_err(|error| {
                    tracing::warn!(%gid, %error, "the home of a transaction does not decide");
                }),
                None => Err(()),
            };
            let Ok(decision) = decision else {
                stuck.insert(gid.home());
                self.hold(catalog, conns, &branches).await;
                continue;
            };
            for xid in branches {
                if stuck.contains(&xid.shard) {
                    continue;
                }
                let is_provisional = conns.1.contains(&xid);
                let Some(conn) = self.conn(catalog, conns, xid.shard).await else {
                    continue;
                };
                if let Err(error) = conn.require_writable().await {
                    tracing::warn!(%gid, %error, "an in-doubt branch cannot be resolved yet");
                    stuck.insert(xid.shard);
                    continue;
                }
                if is_provisional {
                    self.end_provisional(catalog, conns, xid, decision).await;
                    continue;
                }
                let commit = decision == Decision::Committed;
                match conn.end_prepared(&xid.to_string(), commit).await {
                    Ok(true) => {
                        self.board.recovered.fetch_add(1, Ordering::Relaxed);
                        let shard = catalog.shard_name(xid.shard);
                        tracing::info!(%gid, %shard, ?decision, "ended a branch whose proxy did not");
                    }
                    // Its connection is there still, or another proxy was faster.
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(%gid, %error, "a prepared branch was not ended");
                        stuck.insert(xid.shard);
                    }
                }
            }
        }
    }

    /// Locks the rows of provisional branches until their home answers; those of prepared ones are.
    async fn hold(&self, catalog: &Catalog, conns: &mut Conns, branches: &[Xid]) {
        let shards = self.shards.all();
        for xid in branches
            .iter()
            .filter(|x| conns.1.contains(x))
            .copied()
            .collect::<Vec<_>>()
        {
            let handle = shards.get(catalog.shard_name(xid.shard));
            if let Some(handle) = handle.filter(|h| h.health.answers() == Answers::Yes) {
                conns.1.hold(handle.strongest(), xid).await;
            }
        }
    }

    async fn end_provisional(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        xid: Xid,
        decision: Decision,
    ) {
        let gid = xid.gid;
        let shards = self.shards.all();
        let handle = shards.get(catalog.shard_name(xid.shard));
        let Some(handle) = handle.filter(|h| !h.health.is_down()) else {
            return;
        };
        match conns.1.end(handle.strongest(), xid, decision).await {
            Ok(true) => {
                self.board.recovered.fetch_add(1, Ordering::Relaxed);
                let shard = &handle.login.shard;
                tracing::info!(%gid, %shard, ?decision, "ended a branch whose proxy did not");
            }
            Ok(false) => {}
            Err(error) => tracing::warn!(%gid, %error, "a provisional branch was not ended"),
        }
    }

    /// True if a shard may have a prepared branch that it does not list, and that will need its decision.
    /// MariaDB loses the name of one that is ended while its connection closes, until the next start.
    async fn may_hide_branches(&self, catalog: &Catalog, conns: &mut Conns) -> bool {
        let age_s = self.config.decisions_relied_on().as_secs();
        for shard in catalog.shard_ids() {
            let Some(conn) = self.conn(catalog, conns, shard).await else {
                return true;
            };
            match conn.has_detached_transaction(age_s).await {
                Ok(false) => continue,
                Ok(true) => tracing::error!(
                    shard = catalog.shard_name(shard),
                    "a transaction without a connection keeps its locks, and no decision is forgotten \
                     meanwhile: end it if XA RECOVER lists it on the shard, else restart that server"
                ),
                Err(error) => tracing::debug!(%error, "old decisions stay"),
            }
            return true;
        }
        false
    }

    /// The time of each shard, in seconds since 1970; `None` if one cannot be asked.
    async fn clocks(&self, catalog: &Catalog, conns: &mut Conns) -> Option<Vec<(ShardId, u64)>> {
        let mut clocks = Vec::new();
        for shard in catalog.shard_ids() {
            let conn = self.conn(catalog, conns, shard).await?;
            clocks.push((shard, conn.clock_s().await.ok()?));
        }
        Some(clocks)
    }

    /// Removes old decisions. None that commits goes while a branch of that age is prepared anywhere, since
    /// that one would be undone. Their age is by `clocks`, which were read before the search: of branches
    /// that were prepared later `recovery` has none, however long ago that is by now.
    async fn forget(
        &self,
        catalog: &Catalog,
        conns: &mut Conns,
        recovery: &Recovery,
        clocks: Vec<(ShardId, u64)>,
    ) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default();
        let before = |kept| Gid::first_after(now.saturating_sub(kept));
        let mut committed = before(self.config.decisions_kept());
        if let Some(gid) = recovery.due(Duration::MAX, Duration::ZERO).keys().next() {
            committed = committed.min(*gid);
        }
        for (shard, clock_s) in clocks {
            for (before, is_commit, kept) in [
                (committed, true, self.config.decisions_kept()),
                (before(ABORTED_KEPT), false, ABORTED_KEPT),
            ] {
                let Some(conn) = self.conn(catalog, conns, shard).await else {
                    continue;
                };
                let (before, decided_s) =
                    (before.to_string(), clock_s.saturating_sub(kept.as_secs()));
                let mut forgotten = Ok(u64::from(FORGET_AT_ONCE));
                while matches!(forgotten, Ok(n) if n >= u64::from(FORGET_AT_ONCE)) {
                    forgotten = conn
                        .forget_decisions(&before, (is_commit, decided_s), FORGET_AT_ONCE)
                        .await;
                }
                if let Err(error) = forgotten {
                    tracing::debug!(%error, "old decisions stay");
                }
            }
        }
    }
}

/// Branches that wait for their home: prepared ones, and those that have committed provisionally.
pub(crate) async fn list(
    conn: &mut ServerConn,
    shard: ShardId,
) -> Result<(Vec<Xid>, Vec<recovery::Found>), ShardError> {
    Ok((prepared(conn).await?, recovery::list(conn, shard).await?))
}

async fn prepared(conn: &mut ServerConn) -> Result<Vec<Xid>, ShardError> {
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
    let why = "it has a new primary, whose address this proxy does not know yet".to_string();
    Err(AvailabilityError::Unreachable { shard, why }.into())
}

/// Asks home what it has decided; what it has not is aborted by that.
pub async fn ask(home: &mut ServerConn, gid: Gid) -> Result<Decision, ShardError> {
    check_term(home, gid)?;
    Ok(match home.abort_unless_committed(&gid.to_string()).await? {
        true => Decision::Committed,
        false => Decision::Aborted,
    })
}

/// Ends a prepared branch of a committed transaction; false while its first connection still has it.
pub async fn commit_prepared(conn: &mut ServerConn, xid: Xid) -> Result<bool, ShardError> {
    // The server's answer is the same for a branch that is over and for one that is in use.
    let is_ended = conn.end_prepared(&xid.to_string(), true).await?;
    Ok(is_ended || !prepared(conn).await?.contains(&xid))
}

/// A number that nobody else has; `None` if the system has no random numbers.
pub fn random() -> Option<u64> {
    let mut random = [0; 8];
    aws_lc_rs::rand::fill(&mut random).ok()?;
    Some(u64::from_ne_bytes(random))
}

/// A name for a transaction that begins now; `None` if the system has no random numbers.
pub fn new_gid(catalog: &Catalog, home: ShardId) -> Option<Gid> {
    // A gid has 16 bits for the shard.
    u16::try_from(home.0).ok()?;
    let term = catalog.shards.get(&home).map_or(0, |shard| shard.term);
    let mut random = [0; 6];
    aws_lc_rs::rand::fill(&mut random).ok()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Some(Gid::new(now.unwrap_or_default(), home, random).in_term(term))
}
