//! Connections of one worker to one shard. They are leased, one session at a time and first come first
//! served (but see `turns.rs`), or carry a pipeline; pipelines come first, because each serves many sessions.

mod lease;
mod slots;
mod turns;

pub use lease::Lease;

use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::health::{Answers, InstanceHealth};
use crate::login::Login;
use crate::pace::Pace;
use crate::pipeline::Pipeline;
use crate::profile::Profile;
use crate::settings::Settings;
use errors::AvailabilityError;
use slots::Slots;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// While leases are waited for, it is looked this often whether a turn is over or a pipeline unused.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
/// A pipeline without a request for this long gives its connection up where leases lack one.
const PIPELINE_UNUSED: Duration = Duration::from_secs(1);

/// Between two logins at a server that has reached max_connections.
const SERVER_FULL_PAUSE: Duration = Duration::from_millis(250);

/// Bounds of a pool.
#[derive(Debug, Clone, Copy)]
pub struct PoolLimits {
    /// Connections of this worker to this shard.
    pub connections_max: usize,
    /// How many of them are kept for pipelines: leases never take them.
    pub pipelines_reserved: usize,
    /// How many of them may be pipelines.
    pub pipelines_max: usize,
    /// Statements that may wait for one.
    pub waiters_max: usize,
    /// How long one waits.
    pub wait: Duration,
    /// How long a client may take nothing of its answer while one waits.
    pub slow_client: Duration,
    /// Statements prepared on one connection.
    pub prepared_max: usize,
    /// Idle connections are closed after this time.
    pub idle: Duration,
}

impl PoolLimits {
    /// At least one connection is left for leases, without which no transaction could run.
    fn checked(mut self) -> Self {
        self.connections_max = self.connections_max.max(1);
        self.pipelines_max = self.pipelines_max.min(self.connections_max - 1);
        self.pipelines_reserved = self.pipelines_reserved.min(self.pipelines_max);
        self
    }
}

/// What a connection is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// One session at a time.
    Exclusive,
    /// A pipeline.
    Pipeline,
}

/// How many connections a pool has, and who waits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolCounts {
    /// Leased to sessions.
    pub leased: usize,
    /// Used by pipelines.
    pub pipelines: usize,
    /// Used by nobody.
    pub idle: usize,
    /// Statements that wait for a connection.
    pub waiting: usize,
}

/// The pool.
pub struct ShardPool {
    /// How connections are made, with the process's own account.
    pub login: Login,
    /// What the checks say of the shard.
    pub health: Arc<InstanceHealth>,
    limits: Cell<PoolLimits>,
    fresh: Rc<Settings>,
    slots: RefCell<Slots>,
    pipelines: RefCell<Vec<Weak<Pipeline>>>,
    /// What statements on leased connections take.
    pub alone: Pace,
    /// Leases that had to wait.
    pub waits: Cell<u64>,
    /// Leases that have ended.
    ended: Cell<u64>,
    /// Since when somebody has waited in vain, if nothing has become free since: who comes now would too.
    stuck_since: Cell<Option<Instant>>,
    /// A task looks after those who wait.
    is_looked_after: Cell<bool>,
}

impl ShardPool {
    /// An empty pool. `fresh` are the settings of a new connection, interned.
    pub fn new(
        login: Login,
        health: Arc<InstanceHealth>,
        limits: PoolLimits,
        fresh: Rc<Settings>,
    ) -> Rc<Self> {
        let limits = limits.checked();
        Rc::new(Self {
            login,
            health,
            limits: Cell::new(limits),
            fresh,
            slots: RefCell::new(Slots::new(&limits)),
            alone: Pace::default(),
            pipelines: RefCell::default(),
            waits: Cell::new(0),
            ended: Cell::new(0),
            stuck_since: Cell::default(),
            is_looked_after: Cell::new(false),
        })
    }

    /// Follows the instance's health checks for as long as the pool is used: takes on the current `limits`,
    /// ends all waits when the instance is down, and evicts prepared statements. `wake` lets the sessions do
    /// the same on their leased connections.
    pub fn follow_health(
        self: &Rc<Self>,
        limits: impl Fn(&InstanceHealth) -> PoolLimits + 'static,
        wake: impl Fn() + 'static,
    ) {
        let (pool, mut answers) = (Rc::downgrade(self), self.health.follow());
        let mut eviction = self.health.evictions();
        let follow = async move || {
            while answers.changed().await.is_ok() {
                let Some(pool) = pool.upgrade() else {
                    return;
                };
                if *answers.borrow_and_update() == Answers::Down {
                    pool.give_up();
                    wake();
                }
                pool.resize(limits(&pool.health));
                if eviction != pool.health.evictions() {
                    eviction = pool.health.evictions();
                    pool.evict_prepared();
                    wake();
                }
                supervisor::succeeded();
            }
        };
        supervisor::spawn_local("pool_upkeep", follow);
    }

    fn resize(self: &Rc<Self>, limits: PoolLimits) {
        self.limits.set(limits.checked());
        self.slots.borrow_mut().resize(&self.limits());
        self.serve_waiters();
    }

    fn evict_prepared(&self) {
        self.slots.borrow_mut().evict_prepared();
        let pipelines = self.pipelines.borrow();
        pipelines
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|p| p.evict_prepared());
    }

    /// Nobody waits for the instance any more: neither for a connection nor in a pipeline.
    fn give_up(&self) {
        let pipelines = std::mem::take(&mut *self.pipelines.borrow_mut());
        pipelines
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|p| p.give_up());
        // What is dropped here looks at nothing of the pool.
        let gone = self.slots.borrow_mut().give_up();
        drop(gone);
    }

    /// A pipeline over one of the connections.
    pub(crate) fn note_pipeline(&self, pipeline: &Rc<Pipeline>) {
        let mut all = self.pipelines.borrow_mut();
        all.retain(|p| p.strong_count() > 0);
        all.push(Rc::downgrade(pipeline));
    }

    /// True if the server passed its last health check.
    pub fn is_up(&self) -> bool {
        self.health.answers() == crate::Answers::Yes
    }

    fn down(&self) -> Option<ShardError> {
        self.health.is_down().then(|| {
            let (shard, why) = (self.login.shard.to_string(), self.health.detail().error);
            AvailabilityError::Down { shard, why }.into()
        })
    }

    /// The bounds, as they are kept.
    pub fn limits(&self) -> PoolLimits {
        self.limits.get()
    }

    /// False if a lease would have to wait for another to end.
    pub fn has_room(&self) -> bool {
        self.slots.borrow().has_room_for(Purpose::Exclusive)
    }

    /// Leases a connection, if possible one that needs no change for `settings` and `database`.
    pub async fn lease(
        self: &Rc<Self>,
        class: ConnClass,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Result<Lease, ShardError> {
        let profile = Profile {
            class,
            settings: settings.clone(),
            database: database.cloned(),
        };
        self.take(Purpose::Exclusive, &profile).await
    }

    /// A connection that can be brought to `profile`.
    pub(crate) async fn take(
        self: &Rc<Self>,
        purpose: Purpose,
        profile: &Profile,
    ) -> Result<Lease, ShardError> {
        if let Some(down) = self.down() {
            return Err(down);
        }
        let at_once = self.slots.borrow_mut().take_at_once(purpose, profile);
        let mut lease = match at_once {
            Some(conn) => Lease::new(self.clone(), purpose, conn),
            None => Box::pin(self.wait(purpose, profile)).await?,
        };
        // From here on the slot is ours: the lease gives it back if we fail or are dropped.
        if !lease.has_live(profile) {
            self.close_unused_pipelines();
            // Boxed: a statement that finds one ready must not carry what a login needs.
            let conn = Box::pin(self.log_in(profile.class, lease.take_conn())).await;
            let mut conn = conn.map_err(|e| self.down().unwrap_or(e))?;
            conn.watch(self.health.clone());
            lease.put_conn(Box::new(conn));
        }
        Ok(lease)
    }

    /// A fresh connection, over the stream of the one that makes room for it if that can be.
    async fn log_in(
        &self,
        class: ConnClass,
        earlier: Option<Box<ServerConn>>,
    ) -> Result<ServerConn, ShardError> {
        let (fresh, prepared_max) = (self.fresh.clone(), self.limits().prepared_max);
        let (account, started) = (class.account, Instant::now());
        let login = self.login.with_account(account);
        let fits = |c: &ServerConn| class == ConnClass { account, ..c.class } && !c.is_stale();
        if let Some(earlier) = earlier.filter(|c| fits(c)) {
            let moved = earlier
                .for_account(&login, fresh.clone(), prepared_max)
                .await;
            // A server that was silent is not waited for twice.
            if moved.is_ok() || started.elapsed() >= login.timeouts.connect {
                return moved;
            }
        }
        loop {
            let conn = ServerConn::connect(&login, class, fresh.clone(), prepared_max).await;
            // Other proxies shrink their pools within seconds when this one is new.
            let is_full = matches!(
                conn,
                Err(ShardError::Unusable(AvailabilityError::ServerFull { .. }))
            );
            if !is_full || started.elapsed() >= self.limits().wait {
                return conn;
            }
            tokio::time::sleep(SERVER_FULL_PAUSE).await;
        }
    }

    async fn wait(
        self: &Rc<Self>,
        purpose: Purpose,
        profile: &Profile,
    ) -> Result<Lease, ShardError> {
        let (started, ended) = (Instant::now(), self.ended.get());
        let receiver = {
            let mut slots = self.slots.borrow_mut();
            // Then one alone waits, and is served first when there is hope again.
            let (waiters_max, since) = match self.stuck_since.get() {
                Some(since) => (1, since),
                None => (self.limits().waiters_max, started),
            };
            if purpose == Purpose::Exclusive && slots.has_many_waiters(waiters_max) {
                return Err(self.exhausted(since, slots.waiting()));
            }
            slots.enqueue(purpose, profile)
        };
        self.look_after_waiters();
        self.waits.set(self.waits.get() + 1);
        match tokio::time::timeout(self.limits().wait, receiver).await {
            Ok(Ok(lease)) => Ok(lease),
            // The instance went down, or the time is over.
            _ => {
                if let Some(down) = self.down() {
                    return Err(down);
                }
                if self.ended.get() == ended {
                    let since = self.stuck_since.get().unwrap_or(started);
                    self.stuck_since.set(Some(since));
                }
                let waiting = self.slots.borrow_mut().waiting();
                Err(self.exhausted(started, waiting))
            }
        }
    }

    /// Time alone can free a connection for those who wait: no lease has to end for it.
    fn look_after_waiters(self: &Rc<Self>) {
        if self.is_looked_after.replace(true) {
            return;
        }
        let pool = self.clone();
        tokio::task::spawn_local(async move {
            while pool.slots.borrow().has_waiters() {
                pool.close_unused_pipelines();
                pool.serve_waiters();
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            pool.is_looked_after.set(false);
        });
    }

    /// In a full pool, unused pipelines make room, but for those that have slots of their own.
    fn close_unused_pipelines(&self) {
        if !self.slots.borrow().is_full() {
            return;
        }
        let all = self.pipelines.borrow();
        let open = all
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|p| !p.is_closed());
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|p| std::cmp::Reverse(p.last_use()));
        let further = open.iter().skip(self.limits().pipelines_reserved);
        let unused =
            further.filter(|p| p.depth() == 0 && p.last_use().elapsed() >= PIPELINE_UNUSED);
        unused.for_each(|p| p.close());
    }

    fn exhausted(&self, started: Instant, waiting: usize) -> ShardError {
        AvailabilityError::PoolExhausted {
            shard: self.login.shard.to_string(),
            max: self.limits().connections_max,
            waited_ms: started.elapsed().as_millis() as u64,
            waiting,
        }
        .into()
    }

    /// A lease is over: its connection, if it can be used again, and its slot go to whoever waits.
    fn give_back(self: &Rc<Self>, purpose: Purpose, conn: Option<Box<ServerConn>>) {
        self.ended.set(self.ended.get() + 1);
        self.stuck_since.set(None);
        self.slots.borrow_mut().give_back(purpose, conn);
        self.serve_waiters();
    }

    /// A pipeline's connection is used by one session from now on; another pipeline may take its place.
    fn pipeline_is_lease(self: &Rc<Self>) {
        self.slots.borrow_mut().pipeline_is_lease();
        self.serve_waiters();
    }

    fn serve_waiters(self: &Rc<Self>) {
        loop {
            let next = self.slots.borrow_mut().next_served();
            let Some((sender, purpose, conn)) = next else {
                return;
            };
            // A waiter that left since drops the lease, which comes back here.
            drop(sender.send(Lease::new(self.clone(), purpose, conn)));
        }
    }

    /// Closes connections that were idle too long.
    pub fn close_idle(&self) {
        self.slots.borrow_mut().close_idle(self.limits().idle);
    }

    /// Connections and waiters now.
    pub fn counts(&self) -> PoolCounts {
        self.slots.borrow_mut().counts()
    }
}

#[cfg(test)]
mod tests;
