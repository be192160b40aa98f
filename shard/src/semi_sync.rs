//! Confirms that a commit which a primary reports as done was acknowledged by a replica.
//!
//! A server also returns OK when it gives up waiting for the acknowledgement: MySQL in a clean shutdown, and
//! MariaDB after a KILL of any thread of the commit group. A failover would lose such a commit. The response
//! does not show the difference, but the server counts these commits before it responds.
//!
//! One task per term polls that counter. An OK that was slow, or that arrives while the last check found
//! something wrong, is held until the next check. Any other OK costs no request.

use crate::commands::xa::BARRIER_WRITE;
use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::health::InstanceHealth;
use crate::login::Login;
use crate::term::REPLACED;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use wire::framer::Expect;

/// A response that takes this long may have been waiting for a replica that is gone.
const SLOW_RESPONSE: Duration = Duration::from_millis(50);
/// The interval between checks while no response is held.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest interval between checks, which bounds their load on the server.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
/// How often one check writes before it gives up on a server that acknowledges nothing.
const BARRIERS_MAX: u32 = 3;

/// What the checks of one term share with its connections.
#[derive(Debug, Default)]
pub(crate) struct SemiSyncState {
    /// False in processes that serve no clients, and so run no checks.
    is_checked: AtomicBool,
    /// True if even a fast OK may lack an acknowledgement.
    is_suspect: AtomicBool,
    check_wanted: Notify,
    last_check: watch::Sender<Option<Check>>,
}

/// Whether a replica has all commits that were reported before `began`, or else why that is not known.
#[derive(Debug)]
struct Check {
    began: Instant,
    verdict: Result<(), &'static str>,
}

impl SemiSyncState {
    /// Returns true if a task runs the checks.
    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked.load(Ordering::Relaxed)
    }

    /// Returns true if the OK for a request sent at `requested_at` needs a check.
    pub(crate) fn doubts(&self, requested_at: Instant) -> bool {
        self.is_suspect.load(Ordering::Relaxed) || requested_at.elapsed() >= SLOW_RESPONSE
    }

    /// Returns the verdict of a check that begins after this call. The caller bounds the wait.
    pub(crate) async fn next_verdict(&self) -> Result<(), &'static str> {
        let now = Instant::now();
        let mut checks = self.last_check.subscribe();
        self.check_wanted.notify_one();
        let is_later = |check: &Option<Check>| check.as_ref().is_some_and(|c| c.began >= now);
        let check = checks.wait_for(is_later).await.map_err(|_| REPLACED)?;
        check.as_ref().map_or(Ok(()), |c| c.verdict)
    }

    fn set_suspect(&self, is_suspect: bool) {
        self.is_suspect.store(is_suspect, Ordering::Relaxed);
    }
}

/// Spawns the task that checks a primary while its shard has managed replicas. It stops when the term ends or
/// `health` is dropped.
pub fn start_checks(health: &Arc<InstanceHealth>, login: Login) {
    let health = Arc::downgrade(health);
    let state = login.term.semi_sync();
    state.is_checked.store(true, Ordering::Relaxed);
    let checks = async move || keep_checking(&health, &login).await;
    supervisor::spawn_local("semi_sync_check", checks);
}

async fn keep_checking(health: &Weak<InstanceHealth>, login: &Login) {
    let state = login.term.semi_sync();
    let mut checker = Checker {
        login,
        conn: None,
        covered: None,
    };
    while health.strong_count() > 0 && !login.term.has_ended() {
        let began = Instant::now();
        let verdict = checker.check().await.map_err(|error| {
            // The error may name the management account, which clients must not see.
            tracing::debug!(shard = %login.shard, %error, "cannot check semi-sync");
            "the primary is shutting down, being replaced or unreachable"
        });
        state
            .last_check
            .send_replace(Some(Check { began, verdict }));
        supervisor::succeeded();
        tokio::time::sleep(INTERVAL_MIN).await;
        let _ = tokio::time::timeout(POLL_INTERVAL, state.check_wanted.notified()).await;
    }
}

struct Checker<'a> {
    login: &'a Login,
    conn: Option<ServerConn>,
    /// The server's count of unacknowledged commits when none of them was last known to be at risk.
    covered: Option<u64>,
}

impl Checker<'_> {
    async fn check(&mut self) -> Result<(), ShardError> {
        let login = self.login;
        let state = login.term.semi_sync();
        if !login.term.is_marked() {
            self.conn = None;
            self.covered = None;
            state.set_suspect(false);
            return Ok(());
        }
        if let Some(conn) = self.conn.take()
            && self.check_over(conn).await.is_ok()
        {
            return Ok(());
        }
        state.set_suspect(true);
        // A new connection verifies that the server has neither restarted nor been demoted.
        match ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await {
            Ok(conn) => self.check_over(conn).await,
            // A server that is shutting down does not listen.
            Err(error) if error.is_exhaustion() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Keeps the connection if the check succeeds.
    async fn check_over(&mut self, mut conn: ServerConn) -> Result<(), ShardError> {
        let login = self.login;
        let state = login.term.semi_sync();
        for _ in 0..BARRIERS_MAX {
            let status = SemiSyncStatus::read(&mut conn).await?;
            let is_covered = self.covered.is_none_or(|n| n == status.unacknowledged);
            // The cluster turns semi-sync off to go on without replicas, and then allows no failover.
            if is_covered || !is_enabled(&mut conn).await? {
                self.covered = Some(status.unacknowledged);
                self.conn = Some(conn);
                state.set_suspect(status.is_starved);
                return Ok(());
            }
            state.set_suspect(true);
            // This waits like any commit, until the term ends. A timeout would leave server threads behind.
            conn.query(BARRIER_WRITE.as_bytes()).await?;
            let response = conn.read_response_within(Expect::Result, None).await?;
            conn.check_response(response)?;
            // If the write was not acknowledged either, the count has changed again.
            self.covered = Some(status.unacknowledged);
        }
        Err(login.unreachable("it completes commits without an acknowledgement"))
    }
}

struct SemiSyncStatus {
    /// The number of commits that were completed without an acknowledgement.
    unacknowledged: u64,
    /// True if commits wait while no replica is connected. A shutdown then releases them at once.
    is_starved: bool,
}

impl SemiSyncStatus {
    async fn read(conn: &mut ServerConn) -> Result<Self, ShardError> {
        let values = show(conn, "STATUS").await?;
        let value = |name: &str| values.get(name).map_or("", String::as_str);
        Ok(Self {
            unacknowledged: value("rpl_semi_sync_source_no_tx").parse().unwrap_or(0),
            is_starved: value("rpl_semi_sync_source_status") == "ON"
                && value("rpl_semi_sync_source_clients") == "0",
        })
    }
}

async fn is_enabled(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let values = show(conn, "VARIABLES").await?;
    let enabled = values.get("rpl_semi_sync_source_enabled");
    Ok(enabled.is_some_and(|value| value == "ON"))
}

/// Reads the semi-sync STATUS or VARIABLES, by their names in MySQL 8.4 in lower case.
async fn show(conn: &mut ServerConn, what: &str) -> Result<HashMap<String, String>, ShardError> {
    let sql = format!("SHOW GLOBAL {what} LIKE 'rpl_semi_sync%'");
    let rows = conn.run_internal(&sql).await?.text_rows();
    let rows = rows.map_err(|e| conn.broken(e))?;
    let entry = |row: Vec<String>| {
        let [name, value] = <[String; 2]>::try_from(row).ok()?;
        Some((name.to_lowercase().replace("master", "source"), value))
    };
    Ok(rows.into_iter().filter_map(entry).collect())
}
