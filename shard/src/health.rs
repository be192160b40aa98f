//! Whether an instance answers: asked in turn by one task, read by every worker.
//!
//! A check has a connection of its own, so it fails too where a process is frozen and TCP sees nothing
//! wrong. An instance whose checks have failed for long enough counts as down: what waits for it is given
//! up, and new statements fail at once with the reason, until a check gets an answer.

use crate::conn::{ConnClass, ServerConn};
use crate::defaults::ServerDefaults;
use crate::error::ShardError;
use crate::kind::ServerKind;
use crate::login::Login;
use crate::term::REPLACED;
use sql::Flavor;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Share of max_prepared_stmt_count from which cached statements are evicted.
const EVICT_FROM_PERCENT: u64 = 75;

/// When an instance is checked, and what follows.
#[derive(Debug, Clone, Copy)]
pub struct HealthTiming {
    /// Pause between checks of an instance that answers; the longest one where it does not.
    pub interval: Duration,
    /// The first pause after a check that failed; it doubles.
    pub retry: Duration,
    /// For so long checks may fail before the instance counts as down.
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

/// How an instance is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answers {
    /// The last check got an answer, or there was none yet.
    Yes,
    /// The last check failed.
    NotNow,
    /// Checks have failed for long: nobody waits for it.
    Down,
}

/// An instance's state as the checks found it.
#[derive(Debug)]
pub struct InstanceHealth {
    answers: watch::Sender<Answers>,
    /// Of that what every wait asks for.
    down: AtomicBool,
    check_us: AtomicU64,
    evictions: AtomicU64,
    detail: Mutex<Detail>,
}

/// What a check found.
#[derive(Debug, Default, Clone)]
pub struct Detail {
    /// The server's version; empty before the first answer.
    pub version: String,
    /// What that version can do.
    pub flavor: Flavor,
    /// The version as it greets clients with (MariaDB 10 puts "5.5.5-" in front).
    pub greeting: String,
    /// What new sessions get.
    pub defaults: Arc<ServerDefaults>,
    /// Replicas follow its binary log, or did at an earlier check.
    pub has_replicas: bool,
    /// The GTIDs that the server had logged; empty if it logs none.
    pub gtids: String,
    /// Prepared statements of all its clients.
    prepared: u64,
    /// Why the last check failed; empty if it did not.
    pub error: String,
    /// When the first of the checks began that have failed since.
    failing_since: Option<Instant>,
}

impl Default for InstanceHealth {
    fn default() -> Self {
        Self {
            answers: watch::Sender::new(Answers::Yes),
            down: AtomicBool::new(false),
            check_us: AtomicU64::new(0),
            evictions: AtomicU64::new(0),
            detail: Mutex::default(),
        }
    }
}

impl InstanceHealth {
    /// How the instance is.
    pub fn answers(&self) -> Answers {
        *self.answers.borrow()
    }

    /// True if nobody waits for it any more.
    pub fn is_down(&self) -> bool {
        self.down.load(Ordering::Relaxed)
    }

    /// Asks every worker to close the prepared statements that it caches on this instance.
    pub(crate) fn evict_prepared(&self) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
        self.answers.send_modify(|_| {});
    }

    /// How often that was asked for.
    pub(crate) fn evictions(&self) -> u64 {
        self.evictions.load(Ordering::Relaxed)
    }

    /// Notifies of every check and every eviction.
    pub fn follow(&self) -> watch::Receiver<Answers> {
        self.answers.subscribe()
    }

    /// Microseconds that a trivial statement has taken of late; a slow one is remembered for some time, since
    /// a machine that was busy may be so again. 0 before the first check.
    pub(crate) fn check_us(&self) -> f64 {
        self.check_us.load(Ordering::Relaxed) as f64
    }

    fn note_check(&self, took: Duration) {
        let (took, before) = (
            took.as_micros() as u64,
            self.check_us.load(Ordering::Relaxed),
        );
        let faded = before - before / 4 + took / 4;
        self.check_us.store(faded.max(took), Ordering::Relaxed);
    }

    /// What the server is like, once it has answered.
    pub fn known(&self) -> Option<Detail> {
        Some(self.detail()).filter(|d| !d.version.is_empty())
    }

    /// The last check's findings.
    pub fn detail(&self) -> Detail {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Detail> {
        self.detail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the instance over `conn`, which is made anew if it broke. One of another `kind` than the shards
    /// before it, or with settings under which answers would be wrong, is down at once.
    pub async fn check(
        &self,
        login: &Login,
        conn: &mut Option<ServerConn>,
        kind: &ServerKind,
        down_after: Duration,
    ) {
        let (started, connected) = (Instant::now(), conn.is_some());
        let limit = login.timeouts.connect;
        let result = match tokio::time::timeout(limit, ask(login, conn)).await {
            Ok(result) => result.map_err(|e| e.to_string()),
            Err(_) => Err(format!("no answer within {} ms", limit.as_millis())),
        };
        if login.term.has_ended() {
            return;
        }
        match result {
            Ok(found) => {
                // Without the login.
                if connected {
                    self.note_check(started.elapsed());
                }
                let admitted = kind.admit(found.flavor);
                match admitted.and_then(|()| kind.admit_defaults(&login.shard, &found.defaults)) {
                    Ok(()) => self.answered(login, found),
                    Err(why) => self.failed(login, why, started, Duration::ZERO),
                }
            }
            Err(error) => {
                *conn = None;
                self.failed(login, error, started, down_after);
            }
        }
    }

    /// The server is no longer the primary, and counts as down for good.
    pub(crate) fn replaced(&self) {
        self.lock().error = REPLACED.to_string();
        self.down.store(true, Ordering::Relaxed);
        self.answers.send_replace(Answers::Down);
    }

    fn answered(&self, login: &Login, found: Detail) {
        if found.prepared > found.defaults.max_prepared() * EVICT_FROM_PERCENT / 100 {
            self.evict_prepared();
        }
        let mut detail = self.lock();
        // One that is away for a moment comes back.
        let has_replicas = found.has_replicas || detail.has_replicas;
        *detail = Detail {
            has_replicas,
            ..found
        };
        drop(detail);
        self.down.store(false, Ordering::Relaxed);
        if self.answers.send_replace(Answers::Yes) != Answers::Yes {
            tracing::info!(shard = %login.shard, "the shard answers again");
        }
    }

    fn failed(&self, login: &Login, error: String, started: Instant, down_after: Duration) {
        let since = {
            let mut detail = self.lock();
            detail.error = error.clone();
            *detail.failing_since.get_or_insert(started)
        };
        let now = match since.elapsed() >= down_after {
            true => Answers::Down,
            false => Answers::NotNow,
        };
        self.down.store(now == Answers::Down, Ordering::Relaxed);
        match (self.answers.send_replace(now), now) {
            (Answers::Yes, Answers::NotNow) => {
                tracing::warn!(shard = %login.shard, %error, "the shard does not answer");
            }
            (Answers::Yes | Answers::NotNow, Answers::Down) => {
                tracing::error!(
                    shard = %login.shard, %error,
                    "the shard counts as down: what waits for it is given up"
                );
            }
            _ => {}
        }
    }
}

/// Checks an instance in the background, until its term ends or nobody else holds its health.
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
    let (mut conn, mut pause) = (None, timing.interval);
    loop {
        tokio::time::sleep(pause).await;
        let Some(health) = health.upgrade().filter(|_| !login.term.has_ended()) else {
            return;
        };
        let before = health.answers();
        health
            .check(login, &mut conn, kind, timing.down_after)
            .await;
        supervisor::succeeded();
        pause = match (before, health.answers()) {
            (_, Answers::Yes) => timing.interval,
            (Answers::Yes, _) => timing.retry,
            _ => (pause * 2).min(timing.interval),
        };
    }
}

async fn prepared_count(conn: &mut ServerConn) -> Result<u64, ShardError> {
    let count = conn.cell_of("SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'", 1);
    Ok(count.await?.parse().unwrap_or(0))
}

async fn ask(login: &Login, slot: &mut Option<ServerConn>) -> Result<Detail, ShardError> {
    let conn = match slot {
        Some(conn) => conn,
        None => {
            let class = ConnClass::default();
            slot.insert(ServerConn::connect(login, class, Rc::default(), 1).await?)
        }
    };
    let defaults = Arc::new(ServerDefaults::of(conn).await?);
    let version = defaults.version.clone();
    Ok(Detail {
        flavor: Flavor::from_version(&version),
        version,
        defaults,
        has_replicas: has_replicas(conn).await?,
        gtids: conn.logged_gtids().await?,
        prepared: prepared_count(conn).await?,
        greeting: conn.version.to_string(),
        ..Detail::default()
    })
}

/// True if replicas follow the server. MySQL calls them otherwise, and nothing depends on them there.
async fn has_replicas(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let answer = conn
        .run("SHOW GLOBAL STATUS LIKE 'Slaves_connected'")
        .await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
    let count = rows.first().and_then(|row| row.get(1));
    Ok(count.is_some_and(|n| n != "0"))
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
            timeouts: Timeouts::default(),
        }
    }

    #[tokio::test]
    async fn an_instance_counts_as_down_after_a_while() {
        let (health, login, kind) = (InstanceHealth::default(), login(), ServerKind::default());
        let mut followed = health.follow();
        let long = Duration::from_secs(60);
        // Nobody listens on that port.
        health.check(&login, &mut None, &kind, long).await;
        assert_eq!(health.answers(), Answers::NotNow);
        assert!(!health.detail().error.is_empty());
        tokio::time::sleep(Duration::from_millis(20)).await;
        health
            .check(&login, &mut None, &kind, Duration::from_millis(10))
            .await;
        assert!(health.is_down());
        followed.changed().await.unwrap();
        assert_eq!(*followed.borrow_and_update(), Answers::Down);
        health.answered(&login, Detail::default());
        assert_eq!(health.answers(), Answers::Yes);
        // The time counts anew.
        health.check(&login, &mut None, &kind, long).await;
        assert_eq!(health.answers(), Answers::NotNow);
    }
}
