//! Statements that may be part of a deadlock over several shards: those that run while their transaction has
//! branches on more than one. Single-shard transactions are left to their server, which sees all of their
//! waits.
//!
//! A statement enters the list and leaves it, which is all that most ever do. Once one has run for
//! `pool.deadlock_check_after_ms`, the proxy looks who waits for whom (`crate::deadlocks`).

use catalog::ShardId;
use peers::call::{BranchConnection, Contender};
use shard::account::AccountId;
use shard::{Lease, Login, ShardPool};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// Bits of a statement's number that count; those above are the worker's.
const COUNT_BITS: u32 = 48;

/// Who was seen so often has run for the time between two looks at least.
const LOOKS: u8 = 2;

/// A branch's connection.
struct Held {
    shard: ShardId,
    pool: Rc<ShardPool>,
    account: AccountId,
    thread_id: u32,
}

struct Watched {
    session: u32,
    changed: u64,
    branches: SmallVec<[Held; 2]>,
    /// How often it was here when the list was looked at; no more than [`LOOKS`] are counted.
    looks: u8,
    gives_way: Rc<Cell<bool>>,
    /// KILL is on its way to the servers.
    ending: Option<JoinHandle<()>>,
}

/// What a statement does that is told to give way.
pub(super) enum GivesWay {
    Now,
    /// It was told before.
    Already,
    IsOver,
}

/// The statements of a worker.
pub(crate) struct LockWaits {
    list: RefCell<BTreeMap<u64, Watched>>,
    next: Cell<u64>,
    is_looked_at: Cell<bool>,
    /// Zero: deadlocks over several shards are not looked for.
    after: Duration,
    /// Told of each statement that has run for so long.
    slow: Arc<Notify>,
}

/// A statement's place in the list, until it is dropped.
pub(crate) struct Watch {
    all: Rc<LockWaits>,
    number: u64,
    branches: usize,
    gives_way: Rc<Cell<bool>>,
}

/// True if the statement was ended to break a deadlock.
pub(crate) async fn gave_way(watch: Option<Watch>) -> bool {
    match watch {
        Some(watch) => watch.gave_way().await,
        None => false,
    }
}

impl LockWaits {
    /// An empty list of the worker with this index.
    pub(super) fn new(index: usize, after: Duration, slow: Arc<Notify>) -> Rc<Self> {
        Rc::new(Self {
            list: RefCell::default(),
            next: Cell::new((index as u64) << COUNT_BITS),
            is_looked_at: Cell::new(false),
            after,
            slow,
        })
    }

    /// False if deadlocks over several shards are left to the servers' time limits.
    pub(crate) fn is_on(&self) -> bool {
        !self.after.is_zero()
    }

    /// Watches a statement whose transaction has changed so many rows, over these connections.
    pub(crate) fn watch<'l>(
        self: &Rc<Self>,
        session: u32,
        changed: u64,
        leases: impl Iterator<Item = (ShardId, &'l mut Lease)>,
    ) -> Watch {
        let mut branches = 0;
        let held = leases.filter_map(|(shard, lease)| {
            branches += 1;
            let pool = lease.pool().clone();
            let conn = lease.conn().ok()?;
            Some(Held {
                shard,
                pool,
                account: conn.class.account,
                thread_id: conn.thread_id,
            })
        });
        let gives_way = Rc::new(Cell::new(false));
        let watched = Watched {
            session,
            changed,
            branches: held.collect(),
            looks: 0,
            gives_way: gives_way.clone(),
            ending: None,
        };
        let number = self.next.get();
        self.next.set(number + 1);
        self.list.borrow_mut().insert(number, watched);
        if !self.is_looked_at.replace(true) {
            tokio::task::spawn_local(self.clone().look());
        }
        Watch {
            all: self.clone(),
            number,
            branches,
            gives_way,
        }
    }

    /// Looks at the list for as long as there is something on it.
    async fn look(self: Rc<Self>) {
        loop {
            tokio::time::sleep(self.after).await;
            let mut list = self.list.borrow_mut();
            if list.is_empty() {
                self.is_looked_at.set(false);
                return;
            }
            let mut is_one_slow = false;
            for w in list.values_mut().filter(|w| w.looks < LOOKS) {
                w.looks += 1;
                is_one_slow |= w.looks == LOOKS;
            }
            drop(list);
            if is_one_slow {
                self.slow.notify_one();
            }
        }
    }

    /// The statements.
    pub(super) fn contenders(&self) -> Vec<Contender> {
        let connection = |held: &Held| BranchConnection {
            shard: held.shard,
            server: address(&held.pool.login),
            thread_id: held.thread_id,
        };
        let list = self.list.borrow();
        let contender = |(number, w): (&u64, &Watched)| Contender {
            number: *number,
            session: w.session,
            changed: w.changed,
            connections: w.branches.iter().map(connection).collect(),
        };
        list.iter().map(contender).collect()
    }

    /// Ends a statement on all its shards; its session takes the transaction back.
    pub(super) fn give_way(&self, number: u64) -> GivesWay {
        let mut list = self.list.borrow_mut();
        let Some(w) = list.get_mut(&number) else {
            return GivesWay::IsOver;
        };
        let is_told = w.gives_way.replace(true);
        if w.ending.as_ref().is_some_and(|e| !e.is_finished()) {
            return GivesWay::Already;
        }
        let kill = |b: &Held| end(b.pool.login.with_account(b.account), b.thread_id);
        let kills: Vec<_> = w.branches.iter().map(kill).collect();
        w.ending = Some(tokio::task::spawn_local(async move {
            for kill in kills {
                let _ = kill.await;
            }
        }));
        if is_told {
            // The first KILL did not get through.
            return GivesWay::Already;
        }
        tracing::info!(
            session = w.session,
            "its transaction gives way in a deadlock over several shards"
        );
        GivesWay::Now
    }
}

/// Host and port of a server, as every proxy knows it.
pub(crate) fn address(login: &Login) -> String {
    format!("{}:{}", login.host, login.port)
}

fn end(login: Login, thread_id: u32) -> JoinHandle<()> {
    tokio::task::spawn_local(async move {
        if let Err(error) = shard::kill_query(&login, thread_id).await {
            tracing::debug!(%error, "KILL QUERY did not reach the shard");
        }
    })
}

impl Watch {
    /// True if the statement was ended, which is over now. A KILL that is still on its way is waited for, or
    /// it would end a later statement.
    pub(crate) async fn gave_way(&self) -> bool {
        if !self.gives_way.get() {
            return false;
        }
        let ended = self.all.list.borrow_mut().remove(&self.number);
        if let Some(ending) = ended.and_then(|w| w.ending) {
            // It has a limit of its own.
            let _ = ending.await;
        }
        true
    }

    /// True if a statement with so many branches needs no other watch.
    pub(crate) fn covers(&self, branches: usize) -> bool {
        self.branches == branches || self.gives_way.get()
    }

    /// Set when the statement is ended.
    pub(crate) fn gives_way(&self) -> Rc<Cell<bool>> {
        self.gives_way.clone()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.all.list.borrow_mut().remove(&self.number);
    }
}
