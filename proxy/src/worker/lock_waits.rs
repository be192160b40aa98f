//! Tracks the statements that may be part of a cross-shard deadlock: those whose transaction has branches on
//! more than one shard. Single-shard transactions are left to their server, which sees all of their waits.
//!
//! Most statements only enter and leave the list. Once one has run for `CHECK_AFTER`, the
//! proxy builds the wait-for graph (`crate::deadlocks`).

use catalog::ShardId;
use peers::call::{BranchConnection, Contender};
use shard::account::AccountId;
use shard::{Lease, Login, ShardPool};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// Run time after which a statement is checked for cross-shard deadlocks.
pub(crate) const CHECK_AFTER: Duration = Duration::from_millis(100);
/// Width of the counter in a statement's number; the higher bits hold the worker's index.
const COUNT_BITS: u32 = 48;

/// A statement seen by this many polls has run for at least one full poll interval.
const SLOW_AFTER_POLLS: u8 = 2;

/// The connection of a branch.
struct BranchThread {
    shard: ShardId,
    pool: Rc<ShardPool>,
    account: AccountId,
    thread_id: u32,
    is_idle: bool,
}

struct Watched {
    started: Instant,
    session: u32,
    changed: u64,
    branches: SmallVec<[BranchThread; 2]>,
    /// Number of polls that have seen the statement, capped at [`SLOW_AFTER_POLLS`].
    polls: u8,
    is_victim: Rc<Cell<bool>>,
    /// The task that sends KILL to the servers.
    kill_task: Option<JoinHandle<()>>,
}

/// The result of killing a statement as a deadlock victim.
pub(super) enum VictimKill {
    Killed,
    /// The statement had been killed before.
    AlreadyKilled,
    Finished,
}

/// The tracked statements of a worker.
pub(crate) struct LockWaits {
    list: RefCell<BTreeMap<u64, Watched>>,
    next: Cell<u64>,
    is_polling: Cell<bool>,
    /// Notified when a statement has run for [`CHECK_AFTER`].
    slow: Arc<Notify>,
}

/// Keeps a statement in the list until dropped.
pub(crate) struct Watch {
    all: Rc<LockWaits>,
    number: u64,
    branches: usize,
    is_victim: Rc<Cell<bool>>,
}

/// Returns true if the statement was killed as a deadlock victim.
pub(crate) async fn was_victim(watch: Option<Watch>) -> bool {
    match watch {
        Some(watch) => watch.was_victim().await,
        None => false,
    }
}

impl LockWaits {
    /// Creates an empty list for the worker with this index.
    pub(super) fn new(index: usize, slow: Arc<Notify>) -> Rc<Self> {
        Rc::new(Self {
            list: RefCell::default(),
            next: Cell::new((index as u64) << COUNT_BITS),
            is_polling: Cell::new(false),
            slow,
        })
    }

    /// Tracks a statement that runs on `leases`, in a transaction that has changed `changed` rows.
    /// With `target`, it waits only on that shard and for the requests that it has already sent.
    pub(crate) fn watch<'l>(
        self: &Rc<Self>,
        session: u32,
        changed: u64,
        target: Option<ShardId>,
        leases: impl Iterator<Item = (ShardId, &'l mut Lease)>,
    ) -> Watch {
        let mut branches = 0;
        let held = leases.filter_map(|(shard, lease)| {
            branches += 1;
            let pool = lease.pool().clone();
            let conn = lease.conn().ok()?;
            Some(BranchThread {
                shard,
                pool,
                account: conn.class.account,
                thread_id: conn.thread_id,
                is_idle: !conn.dirty && target.is_some_and(|target| target != shard),
            })
        });
        let is_victim = Rc::new(Cell::new(false));
        let watched = Watched {
            started: Instant::now(),
            session,
            changed,
            branches: held.collect(),
            polls: 0,
            is_victim: is_victim.clone(),
            kill_task: None,
        };
        let number = self.next.get();
        self.next.set(number + 1);
        self.list.borrow_mut().insert(number, watched);
        if !self.is_polling.replace(true) {
            tokio::task::spawn_local(self.clone().poll_list());
        }
        Watch {
            all: self.clone(),
            number,
            branches,
            is_victim,
        }
    }

    /// Polls the list for slow statements until it is empty.
    async fn poll_list(self: Rc<Self>) {
        loop {
            tokio::time::sleep(CHECK_AFTER).await;
            let mut list = self.list.borrow_mut();
            if list.is_empty() {
                self.is_polling.set(false);
                return;
            }
            let mut is_one_slow = false;
            for w in list.values_mut().filter(|w| w.polls < SLOW_AFTER_POLLS) {
                w.polls += 1;
                is_one_slow |= w.polls == SLOW_AFTER_POLLS;
            }
            drop(list);
            if is_one_slow {
                self.slow.notify_one();
            }
        }
    }

    /// Lists the tracked statements.
    pub(super) fn contenders(&self) -> Vec<Contender> {
        let connection = |held: &BranchThread| BranchConnection {
            shard: held.shard,
            server: held.pool.login.address(),
            thread_id: held.thread_id,
            is_idle: held.is_idle,
        };
        let list = self.list.borrow();
        let contender = |(number, w): (&u64, &Watched)| Contender {
            number: *number,
            session: w.session,
            changed: w.changed,
            age_ms: w.started.elapsed().as_millis() as u64,
            connections: w.branches.iter().map(connection).collect(),
        };
        list.iter().map(contender).collect()
    }

    /// Kills a victim statement on all its shards. Its session then rolls back the transaction.
    pub(super) fn kill_victim(&self, number: u64) -> VictimKill {
        let mut list = self.list.borrow_mut();
        let Some(w) = list.get_mut(&number) else {
            return VictimKill::Finished;
        };
        let was_killed = w.is_victim.replace(true);
        if w.kill_task.as_ref().is_some_and(|e| !e.is_finished()) {
            return VictimKill::AlreadyKilled;
        }
        let kill = |b: &BranchThread| spawn_kill(b.pool.login.with_account(b.account), b.thread_id);
        let kills: Vec<_> = w.branches.iter().map(kill).collect();
        w.kill_task = Some(tokio::task::spawn_local(async move {
            for kill in kills {
                let _ = kill.await;
            }
        }));
        if was_killed {
            // The first KILL had no effect.
            return VictimKill::AlreadyKilled;
        }
        tracing::info!(
            session = w.session,
            "transaction chosen as the victim of a cross-shard deadlock"
        );
        VictimKill::Killed
    }
}

/// Sends KILL QUERY, and only logs a failure.
pub(crate) async fn try_kill_query(login: &Login, thread_id: u32) {
    if let Err(error) = shard::kill_query(login, thread_id).await {
        tracing::debug!(%error, "KILL QUERY did not reach the shard");
    }
}

fn spawn_kill(login: Login, thread_id: u32) -> JoinHandle<()> {
    tokio::task::spawn_local(async move {
        try_kill_query(&login, thread_id).await;
    })
}

impl Watch {
    /// Returns true if the finished statement was killed as a deadlock victim. Waits for a KILL still in
    /// flight, which could otherwise hit a later statement.
    pub(crate) async fn was_victim(&self) -> bool {
        if !self.is_victim.get() {
            return false;
        }
        let ended = self.all.list.borrow_mut().remove(&self.number);
        if let Some(kill_task) = ended.and_then(|w| w.kill_task) {
            // The KILL has its own timeout.
            let _ = kill_task.await;
        }
        true
    }

    /// Returns true if a statement with this many branches needs no new watch.
    pub(crate) fn covers(&self, branches: usize) -> bool {
        self.branches == branches || self.is_victim.get()
    }

    /// Returns the flag that is set when the statement is killed as a victim.
    pub(crate) fn victim_flag(&self) -> Rc<Cell<bool>> {
        self.is_victim.clone()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.all.list.borrow_mut().remove(&self.number);
    }
}
