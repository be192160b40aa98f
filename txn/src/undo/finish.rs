//! What follows a commit without XA: the shards get word of it at once, for writers that wait at the guard,
//! and a little later forget its marks and images, for many transactions together.

use super::driver::{self, connect};
use super::name::undo_table;
use super::setup::has_undo_tables;
use super::{all_clear, marks, needed};
use crate::Gid;
use catalog::{ShardId, TableName};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use meta_client::MetaService;
use shard::{Login, ServerConn, ShardDirectory, ShardError};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;

/// Between two times that a shard gets word, so that under load one statement is for many transactions.
const WORD_EVERY: Duration = Duration::from_millis(1);
/// How often marks and images are forgotten.
const FORGET_EVERY: Duration = Duration::from_millis(100);
/// For how long a shard may fail before the marks there are left to the sweep.
const FAILING_MAX: Duration = Duration::from_secs(5);
/// How often marks and images without a provisional branch are looked for (their transaction was on one shard
/// alone, and its proxy died before it forgot them), and tables that need none any more.
const SWEEP_EVERY: Duration = Duration::from_secs(60);
/// Where images are kept for a short time it is more often: so many times within that time.
const SWEEPS_WHILE_KEPT: u32 = 4;
/// Between two sweeps that writers ask for.
const SWEEP_AGAIN: Duration = Duration::from_millis(500);
/// How old a transaction is whose images are swept.
const ABANDONED: Duration = Duration::from_secs(600);
/// Transactions of one statement.
const AT_ONCE: usize = 200;
/// Transactions that wait for it; recovery finds those beyond.
const WAITING_MAX: usize = 100_000;

/// A branch that has committed, and stays.
#[derive(Debug, Clone)]
pub struct Finished {
    /// Its transaction.
    pub gid: Gid,
    /// Where it is.
    pub shard: ShardId,
    /// Tables of which images may have been kept.
    pub tables: Vec<TableName>,
}

/// Transactions of one shard, and the tables that any of them changed.
#[derive(Debug, Default)]
struct Batch {
    gids: Vec<[u8; 16]>,
    tables: BTreeSet<TableName>,
}

/// What sessions hand over for one shard. Each has its own, so that one that is frozen holds up no other.
#[derive(Debug, Default)]
struct Lane {
    new: Mutex<Batch>,
    has_work: Notify,
    /// Transactions whose undo log has not been purged yet.
    pending: AtomicUsize,
    /// The shard has tables with images.
    has_images: Notify,
}

/// Branches whose images are not needed any more.
#[derive(Debug, Default)]
pub struct FinishedBranches {
    lanes: Mutex<BTreeMap<ShardId, Arc<Lane>>>,
    has_new_lane: Notify,
    sweep_is_wanted: Notify,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl FinishedBranches {
    fn lane(&self, shard: ShardId) -> Arc<Lane> {
        let mut lanes = locked(&self.lanes);
        let lane = lanes.entry(shard).or_insert_with(|| {
            self.has_new_lane.notify_one();
            Arc::default()
        });
        lane.clone()
    }

    /// Adds one.
    pub fn add(&self, branch: Finished) {
        let lane = self.lane(branch.shard);
        let mut new = locked(&lane.new);
        if new.gids.len() < WAITING_MAX {
            new.gids.push(branch.gid.bytes());
            lane.pending.fetch_add(1, Ordering::Relaxed);
            new.tables.extend(branch.tables);
            lane.has_work.notify_one();
        }
    }

    /// True if no committed branch waits for its global row locks to be released.
    pub fn is_idle(&self) -> bool {
        locked(&self.lanes)
            .values()
            .all(|lane| lane.pending.load(Ordering::Relaxed) == 0)
    }

    /// A writer has waited at the guard in vain: the mark may be one that nobody looks after.
    pub fn sweep_soon(&self) {
        self.sweep_is_wanted.notify_one();
    }

    /// Runs for as long as the proxy does. What fails is left to recovery.
    pub async fn run(
        &self,
        shards: &ShardDirectory,
        meta: &dyn MetaService,
        images_kept: Duration,
    ) {
        let (mut served, mut serving) = (BTreeSet::new(), FuturesUnordered::new());
        let serve = async {
            loop {
                let lanes = locked(&self.lanes).clone();
                for (shard, lane) in lanes.into_iter().filter(|(s, _)| served.insert(*s)) {
                    let login = move || {
                        let name = meta.watch().borrow().shard_name(shard).to_string();
                        Some(shards.all().get(&name)?.strongest().clone())
                    };
                    serving.push(async move { Finisher::new(&lane, &login).run().await });
                }
                tokio::select! {
                    () = self.has_new_lane.notified() => {}
                    Some(()) = serving.next() => {}
                }
            }
        };
        let every = SWEEP_EVERY.min(images_kept / SWEEPS_WHILE_KEPT);
        tokio::join!(serve, self.sweep(shards, meta, every));
    }

    async fn sweep(&self, shards: &ShardDirectory, meta: &dyn MetaService, every: Duration) {
        let mut swept = Instant::now();
        loop {
            let until = every.saturating_sub(swept.elapsed());
            let _ = tokio::time::timeout(until, self.sweep_is_wanted.notified()).await;
            let is_due = swept.elapsed() >= every;
            for (name, handle) in shards.all().iter().filter(|(_, h)| !h.health.is_down()) {
                let shard = meta.watch().borrow().shard_named(name).map(|s| s.id);
                match (sweep(handle.strongest(), is_due).await, shard) {
                    // The proxy that has made them may be gone.
                    (Ok(true), Some(shard)) => self.lane(shard).has_images.notify_one(),
                    (Ok(_), _) => {}
                    (Err(error), _) => tracing::debug!(%error, "abandoned marks and images stay"),
                }
            }
            if is_due {
                swept = Instant::now();
            }
            supervisor::succeeded();
            tokio::time::sleep(SWEEP_AGAIN).await;
        }
    }
}

/// Finishes the branches of one shard. Word has a connection of its own: it must not wait while a large
/// transaction is forgotten.
struct Finisher<'a> {
    lane: &'a Lane,
    login: &'a dyn Fn() -> Option<Login>,
    /// The shard has had word of these.
    told: RefCell<Batch>,
    has_told: Notify,
    /// No word of these is needed any more.
    over: RefCell<Vec<[u8; 16]>>,
}

impl<'a> Finisher<'a> {
    fn new(lane: &'a Lane, login: &'a dyn Fn() -> Option<Login>) -> Self {
        Self {
            lane,
            login,
            told: RefCell::default(),
            has_told: Notify::new(),
            over: RefCell::default(),
        }
    }

    async fn run(&self) {
        let all_clear = all_clear::driver::run(self.login, &self.lane.has_images);
        tokio::join!(self.give_word(), self.forget(), all_clear);
    }

    /// Does something over a connection that stays until it fails.
    async fn over_conn<T>(
        &self,
        kept: &mut Option<ServerConn>,
        work: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Option<T> {
        let conn = match kept.take().filter(|c| !c.dirty && !c.is_stale()) {
            Some(conn) => Ok(conn),
            None => connect(&(self.login)()?).await,
        };
        let done = match conn {
            Ok(conn) => work(kept.insert(conn)).await,
            Err(e) => Err(e),
        };
        let failed = |error| tracing::debug!(%error, "finished branches are left to recovery");
        done.map_err(failed).ok()
    }

    async fn give_word(&self) {
        let mut conn = None;
        loop {
            self.lane.has_work.notified().await;
            let (new, over) = (
                std::mem::take(&mut *locked(&self.lane.new)),
                self.over.take(),
            );
            let gids = (&new.gids[..], &over[..]);
            let give = async |c: &mut ServerConn| marks::give_word(c, marks::STAYS, gids).await;
            // The server may have closed an idle connection just then.
            if self.over_conn(&mut conn, give).await.is_none() {
                conn = None;
                self.over_conn(&mut conn, give).await;
            }
            self.note_told(new);
            tokio::time::sleep(WORD_EVERY).await;
        }
    }

    fn note_told(&self, new: Batch) {
        let mut told = self.told.borrow_mut();
        if told.gids.len() >= WAITING_MAX {
            self.lane
                .pending
                .fetch_sub(new.gids.len(), Ordering::Relaxed);
            self.over.borrow_mut().extend(new.gids);
        } else if !new.gids.is_empty() {
            told.gids.extend(new.gids);
            told.tables.extend(new.tables);
            self.has_told.notify_one();
            self.lane.has_images.notify_one();
        }
    }

    async fn forget(&self) {
        // A writer that has taken a mark over can bring it back by a ROLLBACK, however late.
        let (mut marked, mut tables) = (BTreeSet::new(), BTreeSet::new());
        let (mut conn, mut worked) = (None, Instant::now());
        loop {
            if marked.is_empty() {
                tables.clear();
                self.has_told.notified().await;
                worked = Instant::now();
            }
            tokio::time::sleep(FORGET_EVERY).await;
            let new = self.told.take();
            marked.extend(&new.gids);
            tables.extend(new.tables.iter().map(undo_table));
            let gids: Vec<[u8; 16]> = marked.iter().copied().collect();
            let work = async |c: &mut ServerConn| forget(c, (&gids, &tables), &new).await;
            if let Some(left) = self.over_conn(&mut conn, work).await {
                (marked, worked) = (left, Instant::now());
            }
            self.lane
                .pending
                .fetch_sub(new.gids.len(), Ordering::Relaxed);
            if worked.elapsed() > FAILING_MAX || marked.len() > WAITING_MAX {
                marked.clear();
            }
            let over = gids.into_iter().filter(|gid| !marked.contains(gid));
            self.over.borrow_mut().extend(over);
            self.lane.has_work.notify_one();
        }
    }
}

/// Takes away the marks of some transactions beside some undo tables, and the images of the `new` ones among
/// them. Returns those that still have marks.
async fn forget(
    conn: &mut ServerConn,
    (marked, tables): (&[[u8; 16]], &BTreeSet<String>),
    new: &Batch,
) -> Result<BTreeSet<[u8; 16]>, ShardError> {
    conn.require_writable().await?;
    let mut left = BTreeSet::new();
    for gids in marked.chunks(AT_ONCE) {
        for images in tables {
            left.extend(marks::remove(conn, images, gids).await?);
        }
    }
    for gids in new.gids.chunks(AT_ONCE) {
        driver::forget_images(conn, gids, &new.tables).await?;
    }
    Ok(left)
}

/// True if the shard has tables with images afterwards.
async fn sweep(login: &Login, images_too: bool) -> Result<bool, ShardError> {
    let mut conn = connect(login).await?;
    conn.require_writable().await?;
    marks::sweep(&mut conn).await?;
    if images_too {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let before = Gid::first_after(now.unwrap_or_default().saturating_sub(ABANDONED));
        driver::forget_abandoned(&mut conn, before.bytes()).await?;
        needed::remove_unneeded(&mut conn).await?;
    }
    has_undo_tables(&mut conn).await
}
