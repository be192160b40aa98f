//! Instance health checks: one task polls each instance, and every worker reads the result.
//!
//! A check uses a dedicated connection, so it also detects a frozen server whose TCP connections look
//! healthy. After checks have failed for long enough, the instance is marked down: pending waits are aborted,
//! and new statements fail immediately with the reason until a check succeeds.

use crate::commands::engine::EngineStatus;
use crate::conn::{ConnClass, ServerConn};
use crate::defaults::ServerDefaults;
use crate::error::ShardError;
use crate::login::Login;
use crate::primary_term::REPLACED;
use crate::server_kind::ServerKind;
use catalog::Capability;
use sql::Flavor;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use supervisor::Backoff;
use tokio::sync::watch;

/// Share of max_prepared_stmt_count from which cached statements are evicted.
const EVICT_FROM_PERCENT: u64 = 75;
/// How often prepared statements are counted while this process adds none. SHOW STATUS is expensive.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(60);
/// A fast statement may take this many times as long as a check that only selects variables.
const LATENCY_MARGIN: u32 = 3;

/// Intervals and thresholds of the health checks.
#[derive(Debug, Clone, Copy)]
pub struct HealthTiming {
    /// Interval between checks of a healthy instance, and the maximum backoff for a failing one.
    pub interval: Duration,
    /// Delay after the first failed check; doubles with each further failure.
    pub retry: Duration,
    /// How long checks may fail before the instance is marked down.
    pub down_after: Duration,
}

impl Default for HealthTiming {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(2),
            retry: Duration::from_millis(250),
            down_after: Duration::from_secs(10),
        }
    }
}

/// The health status of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthStatus {
    /// The last check succeeded, or none has run yet.
    Up,
    /// The last check failed.
    Failing,
    /// Checks have failed for `down_after`; requests fail without waiting.
    Down,
}

/// The state of an instance according to its health checks.
#[derive(Debug)]
pub struct InstanceHealth {
    status: watch::Sender<HealthStatus>,
    /// Lock-free copy of "status is down", which every wait polls.
    down: AtomicBool,
    check_us: AtomicU64,
    evictions: AtomicU64,
    /// True if this process has prepared a statement since the last check.
    has_prepared: AtomicBool,
    detail: Mutex<ServerInfo>,
}

/// Server information collected by a health check.
#[derive(Debug, Default, Clone)]
pub struct ServerInfo {
    /// The server's version; empty before the first response.
    pub version: String,
    /// The features of that version.
    pub flavor: Flavor,
    /// The version string of the handshake (MariaDB 10 prefixes "5.5.5-").
    pub greeting: String,
    /// The global variables that new sessions inherit.
    pub defaults: Arc<ServerDefaults>,
    /// The GTIDs that the server had logged; empty if it logs none.
    pub gtids: String,
    /// The state of a PostgreSQL server. The other fields then describe the dialect shard.
    pub engine: Option<EngineStatus>,
    /// Number of prepared statements over all of the server's clients.
    prepared: u64,
    /// When they were counted.
    counted_at: Option<Instant>,
    /// Why the last check failed; empty if it did not.
    pub error: String,
    /// Start of the first check in the current run of failures.
    failing_since: Option<Instant>,
}

impl ServerInfo {
    fn needs_eviction(&self) -> bool {
        self.prepared > self.defaults.max_prepared() * EVICT_FROM_PERCENT / 100
    }
}

impl Default for InstanceHealth {
    fn default() -> Self {
        Self {
            status: watch::Sender::new(HealthStatus::Up),
            down: AtomicBool::new(false),
            check_us: AtomicU64::new(0),
            evictions: AtomicU64::new(0),
            has_prepared: AtomicBool::new(false),
            detail: Mutex::default(),
        }
    }
}

impl InstanceHealth {
    /// Returns the current health status.
    pub fn status(&self) -> HealthStatus {
        *self.status.borrow()
    }

    /// Returns true if the instance is marked down.
    pub fn is_down(&self) -> bool {
        self.down.load(Ordering::Relaxed)
    }

    /// Asks every worker to close the prepared statements that it caches on this instance.
    pub(crate) fn evict_prepared(&self) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
        self.status.send_modify(|_| {});
    }

    /// Makes the next check count the server's prepared statements.
    pub(crate) fn note_prepare(&self) {
        self.has_prepared.store(true, Ordering::Relaxed);
    }

    /// Returns the number of evictions requested so far.
    pub(crate) fn evictions(&self) -> u64 {
        self.evictions.load(Ordering::Relaxed)
    }

    /// Returns a receiver that is notified of every check and every eviction.
    pub fn follow(&self) -> watch::Receiver<HealthStatus> {
        self.status.subscribe()
    }

    /// Returns the recent latency of a trivial statement in microseconds, or 0 before the first check. Spikes
    /// decay slowly, since a machine that was busy may be busy again.
    pub(crate) fn check_us(&self) -> f64 {
        self.check_us.load(Ordering::Relaxed) as f64
    }

    fn note_check(&self, took: Duration) {
        let took = took.as_micros() as u64;
        let before = self.check_us.load(Ordering::Relaxed);
        let faded = before - before / 4 + took / 4;
        self.check_us.store(faded.max(took), Ordering::Relaxed);
    }

    /// Returns the server information, or `None` before the first response.
    pub fn known(&self) -> Option<ServerInfo> {
        Some(self.detail()).filter(|d| !d.version.is_empty())
    }

    /// Returns the results of the last check.
    pub fn detail(&self) -> ServerInfo {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, ServerInfo> {
        self.detail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one check over `conn`, reconnecting if necessary. A server is marked down immediately if its
    /// `kind` differs from the other shards' or its settings would produce wrong results.
    pub async fn check(
        &self,
        login: &Login,
        conn: &mut Option<ServerConn>,
        kind: &ServerKind,
        down_after: Duration,
    ) {
        let started = Instant::now();
        let connected = conn.is_some();
        let limit = login.timeouts.connect;
        let result = match tokio::time::timeout(limit, probe(self, login, conn)).await {
            Ok(result) => result.map_err(|e| e.to_string()),
            Err(_) => Err(format!("no response within {} ms", limit.as_millis())),
        };
        if login.term.has_ended() {
            return;
        }
        match result {
            Ok(found) => {
                // Exclude checks whose time includes a login.
                if connected {
                    let has_counted = found.counted_at >= Some(started);
                    let margin = if has_counted { 1 } else { LATENCY_MARGIN };
                    self.note_check(started.elapsed() * margin);
                }
                let admitted = kind.admit(found.flavor);
                match admitted.and_then(|()| kind.admit_defaults(&login.shard, &found.defaults)) {
                    Ok(()) => self.record_success(login, found),
                    Err(why) => self.record_failure(login, why, started, Duration::ZERO),
                }
            }
            Err(error) => {
                *conn = None;
                self.record_failure(login, error, started, down_after);
            }
        }
    }

    /// Marks the server down permanently, because it is no longer the primary.
    pub(crate) fn replaced(&self) {
        self.lock().error = REPLACED.to_string();
        self.down.store(true, Ordering::Relaxed);
        self.status.send_replace(HealthStatus::Down);
    }

    fn record_success(&self, login: &Login, found: ServerInfo) {
        if found.needs_eviction() {
            self.evict_prepared();
        }
        *self.lock() = found;
        self.down.store(false, Ordering::Relaxed);
        if self.status.send_replace(HealthStatus::Up) != HealthStatus::Up {
            tracing::info!(shard = %login.shard, "shard is healthy again");
        }
    }

    fn record_failure(&self, login: &Login, error: String, started: Instant, down_after: Duration) {
        let since = {
            let mut detail = self.lock();
            detail.error = error.clone();
            *detail.failing_since.get_or_insert(started)
        };
        let now = if since.elapsed() >= down_after {
            HealthStatus::Down
        } else {
            HealthStatus::Failing
        };
        self.down
            .store(now == HealthStatus::Down, Ordering::Relaxed);
        match (self.status.send_replace(now), now) {
            (HealthStatus::Up, HealthStatus::Failing) => {
                tracing::warn!(shard = %login.shard, %error, "shard failed a health check");
            }
            (HealthStatus::Up | HealthStatus::Failing, HealthStatus::Down) => {
                tracing::error!(
                    shard = %login.shard, %error,
                    "shard marked down; aborting pending requests"
                );
            }
            _ => {}
        }
    }
}

/// Spawns the health check task of an instance. It stops when the term ends or `health` is dropped.
pub fn start_checks(
    health: &Arc<InstanceHealth>,
    login: Login,
    kind: ServerKind,
    timing: HealthTiming,
) {
    let health = Arc::downgrade(health);
    let checks = async move || keep_checking(&health, &login, &kind, timing).await;
    supervisor::spawn_local("health_check", checks);
}

async fn keep_checking(
    health: &Weak<InstanceHealth>,
    login: &Login,
    kind: &ServerKind,
    timing: HealthTiming,
) {
    let mut conn = None;
    let mut backoff = Backoff::fixed(timing.interval);
    loop {
        backoff.pause().await;
        let Some(health) = health.upgrade().filter(|_| !login.term.has_ended()) else {
            return;
        };
        let before = health.status();
        health
            .check(login, &mut conn, kind, timing.down_after)
            .await;
        supervisor::succeeded();
        backoff = match (before, health.status()) {
            (_, HealthStatus::Up) => Backoff::fixed(timing.interval),
            (HealthStatus::Up, _) => Backoff::doubling(timing.retry, timing.interval),
            _ => backoff,
        };
    }
}

async fn prepared_count(conn: &mut ServerConn) -> Result<u64, ShardError> {
    let count = conn.cell_of("SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'", 1);
    Ok(count.await?.parse().unwrap_or(0))
}

async fn probe(
    health: &InstanceHealth,
    login: &Login,
    slot: &mut Option<ServerConn>,
) -> Result<ServerInfo, ShardError> {
    let conn = match slot {
        Some(conn) => conn,
        None => {
            let class = ConnClass::default();
            slot.insert(ServerConn::connect(login, class, Rc::default(), 1).await?)
        }
    };
    let mut engine = None;
    if !conn.has(Capability::SystemTables) {
        conn.require_writable().await?;
        engine = Some(conn.engine_status().await?);
    }
    let expression = conn.logged_gtids_expression();
    let (defaults, gtids) = ServerDefaults::with_value(conn, expression).await?;
    let before = health.detail();
    let mut found = ServerInfo {
        flavor: Flavor::from_version(&defaults.version),
        version: defaults.version.clone(),
        defaults: Arc::new(defaults),
        gtids,
        prepared: before.prepared,
        counted_at: before.counted_at,
        greeting: conn.version.to_string(),
        engine,
        ..ServerInfo::default()
    };
    if health.has_prepared.swap(false, Ordering::Relaxed)
        || found.needs_eviction()
        || found.defaults != before.defaults
        || found
            .counted_at
            .is_none_or(|at| at.elapsed() >= RECOUNT_INTERVAL)
    {
        found.prepared = prepared_count(conn).await?;
        found.counted_at = Some(Instant::now());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeouts::Timeouts;

    fn login() -> Login {
        Login {
            shard: "s1".into(),
            host: "127.0.0.1".into(),
            port: 1,
            user: "x".into(),
            password: "".into(),
            account: Default::default(),
            accounts: None,
            term: Default::default(),
            tls: None,
            adapter: None,
            timeouts: Timeouts::default(),
        }
    }

    #[tokio::test]
    async fn instance_is_marked_down_after_repeated_failures() {
        let health = InstanceHealth::default();
        let login = login();
        let kind = ServerKind::default();
        let mut followed = health.follow();
        let long = Duration::from_secs(60);
        // Nothing listens on that port.
        health.check(&login, &mut None, &kind, long).await;
        assert_eq!(health.status(), HealthStatus::Failing);
        assert!(!health.detail().error.is_empty());
        tokio::time::sleep(Duration::from_millis(20)).await;
        health
            .check(&login, &mut None, &kind, Duration::from_millis(10))
            .await;
        assert!(health.is_down());
        followed.changed().await.unwrap();
        assert_eq!(*followed.borrow_and_update(), HealthStatus::Down);
        health.record_success(&login, ServerInfo::default());
        assert_eq!(health.status(), HealthStatus::Up);
        // A successful check resets the failure timer.
        health.check(&login, &mut None, &kind, long).await;
        assert_eq!(health.status(), HealthStatus::Failing);
    }
}
