//! The connection pool of one worker for one shard. A connection is either leased to one session, first come
//! first served (but see `fairness.rs`), or carries a pipeline. Pipelines have priority because each serves
//! many sessions, and lock holders because others may be waiting for their rows.

mod fairness;
mod lease;
mod slots;

pub use lease::Lease;

use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::health::{HealthStatus, InstanceHealth};
use crate::latency_baseline::LatencyBaseline;
use crate::login::Login;
use crate::pipeline::Pipeline;
use crate::pooled_threads::ThreadEntry;
use crate::priority::Priority;
use crate::profile::Profile;
use crate::settings::Settings;
use errors::AvailabilityError;
use slots::Slots;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};
use supervisor::Backoff;

/// An idle connection is closed after this time.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// Maximum statements prepared on one connection.
pub(crate) const PREPARED_MAX: usize = 256;
/// Interval at which a pool with waiters polls for expired deferrals and unused pipelines.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Idle time after which a pipeline gives up its connection if leases need one.
const PIPELINE_UNUSED: Duration = Duration::from_secs(1);

/// Delay between login attempts when the server has reached max_connections.
const SERVER_FULL_PAUSE: Duration = Duration::from_millis(250);

/// Size limits and timeouts of a pool.
#[derive(Debug, Clone, Copy)]
pub struct PoolLimits {
    /// Maximum connections from this worker to this shard.
    pub connections_max: usize,
    /// Connections reserved for pipelines, which leases never take.
    pub pipelines_reserved: usize,
    /// Maximum connections used as pipelines.
    pub pipelines_max: usize,
    /// Maximum statements waiting for a connection.
    pub waiters_max: usize,
    /// Maximum wait for a connection.
    pub wait: Duration,
    /// How long a client may leave its response unread while a statement waits for a connection.
    pub slow_client: Duration,
}

impl PoolLimits {
    /// Clamps the limits so that at least one connection is left for leases, which transactions require.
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
    /// Leased to one session at a time.
    Exclusive,
    /// Shared as a pipeline.
    Pipeline,
}

/// Current numbers of connections and waiters in a pool.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolCounts {
    /// Leased to sessions.
    pub leased: usize,
    /// Used by pipelines.
    pub pipelines: usize,
    /// Idle connections.
    pub idle: usize,
    /// Statements waiting for a connection.
    pub waiting: usize,
}

/// A worker's connection pool for one shard.
pub struct ShardPool {
    /// The login for new connections, with the internal account.
    pub login: Login,
    /// The shard's health check results.
    pub health: Arc<InstanceHealth>,
    limits: Cell<PoolLimits>,
    fresh: Rc<Settings>,
    slots: RefCell<Slots>,
    pipelines: RefCell<Vec<Weak<Pipeline>>>,
    /// Latency baseline of statements on leased connections.
    pub leased_latency: LatencyBaseline,
    /// Number of leases that had to wait.
    pub waits: Cell<u64>,
    /// Number of leases that have ended.
    ended: Cell<u64>,
    /// Start of a wait that timed out, if no lease has ended since; new waiters would time out too.
    stuck_since: Cell<Option<Instant>>,
    /// True while the task that polls for waiters is running.
    is_polling: Cell<bool>,
}

impl ShardPool {
    /// Creates an empty pool. `fresh` holds the interned settings of a new connection.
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
            leased_latency: LatencyBaseline::default(),
            pipelines: RefCell::default(),
            waits: Cell::new(0),
            ended: Cell::new(0),
            stuck_since: Cell::default(),
            is_polling: Cell::new(false),
        })
    }

    /// Spawns a task that reacts to health checks for the lifetime of the pool: it applies the current
    /// `limits`, aborts all waits when the instance is down, and evicts prepared statements. `wake` lets
    /// sessions do the same on their leased connections.
    pub fn follow_health(
        self: &Rc<Self>,
        limits: impl Fn(&InstanceHealth) -> PoolLimits + 'static,
        wake: impl Fn() + 'static,
    ) {
        let pool = Rc::downgrade(self);
        let mut status = self.health.follow();
        let mut eviction = self.health.evictions();
        let follow = async move || {
            while status.changed().await.is_ok() {
                let Some(pool) = pool.upgrade() else {
                    return;
                };
                if *status.borrow_and_update() == HealthStatus::Down {
                    pool.abort_waits();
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

    /// Aborts all waits for the instance, both for a connection and in pipelines.
    fn abort_waits(&self) {
        let pipelines = std::mem::take(&mut *self.pipelines.borrow_mut());
        pipelines
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|p| p.abort_waits());
        // Dropping these values does not access the pool.
        let gone = self.slots.borrow_mut().abort_waits();
        drop(gone);
    }

    /// Registers a pipeline that uses one of the pool's connections.
    pub(crate) fn note_pipeline(&self, pipeline: &Rc<Pipeline>) {
        let mut all = self.pipelines.borrow_mut();
        all.retain(|p| p.strong_count() > 0);
        all.push(Rc::downgrade(pipeline));
    }

    /// True if the server passed its last health check.
    pub fn is_up(&self) -> bool {
        self.health.status() == crate::HealthStatus::Up
    }

    fn down(&self) -> Option<ShardError> {
        self.health.is_down().then(|| {
            let shard = self.login.shard.to_string();
            let why = self.health.detail().error;
            AvailabilityError::Down { shard, why }.into()
        })
    }

    /// Returns the effective limits.
    pub fn limits(&self) -> PoolLimits {
        self.limits.get()
    }

    /// Returns false if a new lease would have to wait.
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
        self.lease_with_priority(class, settings, database, Priority::Normal)
            .await
    }

    /// Like [`Self::lease`]. In a full pool, `priority` decides the place in the queue.
    pub async fn lease_with_priority(
        self: &Rc<Self>,
        class: ConnClass,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
        priority: Priority,
    ) -> Result<Lease, ShardError> {
        let profile = Profile {
            class,
            settings: settings.clone(),
            database: database.cloned(),
        };
        self.take(Purpose::Exclusive, &profile, priority).await
    }

    /// Acquires a connection that can be switched to `profile`.
    pub(crate) async fn take(
        self: &Rc<Self>,
        purpose: Purpose,
        profile: &Profile,
        priority: Priority,
    ) -> Result<Lease, ShardError> {
        if let Some(down) = self.down() {
            return Err(down);
        }
        let at_once = self.slots.borrow_mut().take_at_once(purpose, profile);
        let mut lease = match at_once {
            Some(conn) => Lease::new(self.clone(), purpose, conn),
            None => Box::pin(self.wait(purpose, profile, priority)).await?,
        };
        // The slot is now taken; the lease releases it on error or cancellation.
        lease.check_release();
        if !lease.has_live(profile) {
            self.close_unused_pipelines();
            // Boxed, so that the login future does not enlarge that of every statement.
            let conn = Box::pin(self.log_in(profile.class, lease.take_conn())).await;
            let mut conn = conn.map_err(|e| self.down().unwrap_or(e))?;
            conn.watch(self.health.clone());
            let login = self.login.with_account(profile.class.account);
            conn.pooled = Some(ThreadEntry::new(login, conn.thread_id));
            lease.put_conn(Box::new(conn));
        }
        Ok(lease)
    }

    /// Opens a connection, reusing the stream of the evicted connection `earlier` if possible.
    async fn log_in(
        &self,
        class: ConnClass,
        earlier: Option<Box<ServerConn>>,
    ) -> Result<ServerConn, ShardError> {
        let fresh = self.fresh.clone();
        let account = class.account;
        let started = Instant::now();
        let login = self.login.with_account(account);
        // On MySQL, an active role survives COM_CHANGE_USER.
        let fits = |c: &ServerConn| {
            class == ConnClass { account, ..c.class } && !c.is_stale() && c.role.is_none()
        };
        if let Some(earlier) = earlier.filter(|c| fits(c)) {
            let moved = earlier
                .for_account(&login, fresh.clone(), PREPARED_MAX)
                .await;
            // Do not wait twice for an unresponsive server.
            if moved.is_ok() || started.elapsed() >= login.timeouts.connect {
                return moved;
            }
        }
        let mut retries = Backoff::fixed(SERVER_FULL_PAUSE).until(started + self.limits().wait);
        loop {
            let conn = ServerConn::connect(&login, class, fresh.clone(), PREPARED_MAX).await;
            // Other proxies shrink their pools within seconds when this one is new.
            let is_full = matches!(
                conn,
                Err(ShardError::Unusable(AvailabilityError::ServerFull { .. }))
            );
            if !is_full || !retries.wait().await {
                return conn;
            }
        }
    }

    async fn wait(
        self: &Rc<Self>,
        purpose: Purpose,
        profile: &Profile,
        priority: Priority,
    ) -> Result<Lease, ShardError> {
        let started = Instant::now();
        let ended = self.ended.get();
        let receiver = {
            let mut slots = self.slots.borrow_mut();
            // While the pool is stuck, admit one waiter only; it is served first when a slot frees up.
            let (waiters_max, since) = match self.stuck_since.get() {
                Some(since) => (1, since),
                None => (self.limits().waiters_max, started),
            };
            if purpose == Purpose::Exclusive && slots.has_many_waiters(waiters_max) {
                return Err(self.exhausted(since, slots.waiting()));
            }
            slots.enqueue(purpose, profile, priority, started)
        };
        self.poll_waiters();
        self.waits.set(self.waits.get() + 1);
        match tokio::time::timeout(self.limits().wait, receiver).await {
            Ok(Ok(mut lease)) => {
                lease.queued = started.elapsed();
                Ok(lease)
            }
            // The instance went down, or the wait timed out.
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

    /// Spawns a task that polls while there are waiters, because a connection can become available through
    /// time alone, without a lease ending.
    fn poll_waiters(self: &Rc<Self>) {
        if self.is_polling.replace(true) {
            return;
        }
        let pool = self.clone();
        tokio::task::spawn_local(async move {
            while pool.slots.borrow().has_waiters() {
                pool.close_unused_pipelines();
                pool.serve_waiters();
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            pool.is_polling.set(false);
        });
    }

    /// Closes unused pipelines beyond the reserved number if the pool is full.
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

    /// Releases a lease's slot, and its connection if reusable, to the next waiter.
    fn give_back(self: &Rc<Self>, purpose: Purpose, conn: Option<Box<ServerConn>>) {
        self.ended.set(self.ended.get() + 1);
        self.stuck_since.set(None);
        self.slots.borrow_mut().give_back(purpose, conn);
        self.serve_waiters();
    }

    /// Recounts a pipeline's connection as a lease, which frees its pipeline slot.
    fn convert_to_lease(self: &Rc<Self>) {
        self.slots.borrow_mut().convert_to_lease();
        self.serve_waiters();
    }

    fn serve_waiters(self: &Rc<Self>) {
        loop {
            let next = self.slots.borrow_mut().next_served();
            let Some((sender, purpose, conn)) = next else {
                return;
            };
            // If the waiter is gone, the lease is dropped and returns to the pool.
            drop(sender.send(Lease::new(self.clone(), purpose, conn)));
        }
    }

    /// Closes connections that were idle too long.
    pub fn close_idle(&self) {
        self.slots.borrow_mut().close_idle(IDLE_MAX);
    }

    /// Returns the current numbers of connections and waiters.
    pub fn counts(&self) -> PoolCounts {
        self.slots.borrow_mut().counts()
    }
}

#[cfg(test)]
mod tests;
