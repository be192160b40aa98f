//! Confirms that a commit which a primary reports as done was acknowledged by a replica.
//!
//! A server also returns OK when it gives up waiting for the acknowledgement: MySQL in a clean shutdown, and
//! MariaDB after a KILL of any thread of the commit group. A failover would lose such a commit. The response
//! does not show the difference, but the server counts these commits before it responds.
//!
//! One task per term polls that counter. An OK that was slow, or that arrives while the last check found
//! something wrong, is held until the next check. Any other OK costs no request.
//!
//! Polling pauses when no OK has relied on it for a while. The next OK is then held too.
//!
//! An OK that lacks its GTID is held until a check has also found the binlog open. If someone turns semi-sync
//! off, every OK is held until it is on again, or the catalog rules out a failover.

mod protection;

use crate::commands::xa::BARRIER_WRITE;
use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::health::InstanceHealth;
use crate::login::Login;
use crate::primary_term::{PrimaryTerm, REPLACED};
use crate::priority::Priority;
use errors::number::ER_NO_BINARY_LOGGING;
use protection::Protection;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// A response that takes this much beyond its time on the network may have waited for a replica in vain.
const SLOW_RESPONSE: Duration = Duration::from_millis(50);
/// The most that is allowed for a commit's time on the network.
const NETWORK_TIME_MAX: Duration = Duration::from_millis(50);
/// How long polling goes on after an OK has relied on it.
const PAUSE_AFTER: Duration = Duration::from_secs(2);
/// The interval between checks while no response is held.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval while polling pauses, which keeps the connection open.
const PAUSED_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest interval between checks for slow responses, of which a saturated server has many. It does
/// not apply to lock holders, whose delays add up on a hot row.
const SLOW_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The shortest interval between checks, which bounds their load on the server.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
/// How often one check writes before it gives up on a server that acknowledges nothing.
const BARRIERS_MAX: u32 = 3;

/// Fails on a MariaDB server whose binlog is closed, although `log_bin` is still on. SHOW MASTER STATUS would
/// wait behind stalled commits.
pub const BINLOG_CHECK: &str = "DO BINLOG_GTID_POS('none', 4)";

/// What the checks of one term share with its connections.
#[derive(Debug, Default)]
pub(crate) struct SemiSyncState {
    /// False in processes that serve no clients, and so run no checks.
    is_checked: AtomicBool,
    /// True if even a fast OK may lack an acknowledgement.
    is_suspect: AtomicBool,
    /// True if an OK was trusted since the last check.
    is_relied_on: AtomicBool,
    /// The duration of the fastest recent check, in microseconds.
    round_trip_us: AtomicU64,
    /// The arrival of the latest response that has asked for a check.
    wanted_after: watch::Sender<Option<Instant>>,
    last_check: watch::Sender<Option<Check>>,
    /// Each response that needs a check of the binlog holds a clone.
    binlog_questions: Arc<()>,
    /// Notified by each check that finds the binlog closed.
    pub(crate) closed_binlog: Notify,
    protection: Mutex<Protection>,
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

    /// Records whether the catalog lists replicas that acknowledge commits.
    pub(crate) fn set_has_acknowledgers(&self, has_acknowledgers: bool) {
        self.protection().follow_catalog(has_acknowledgers);
    }

    fn protection(&self) -> MutexGuard<'_, Protection> {
        self.protection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the OK for a request sent at `requested_at` needs a check.
    pub(crate) fn doubts(&self, requested_at: Instant) -> bool {
        let has_doubt = self.is_suspect.load(Ordering::Relaxed) || self.is_slow(requested_at);
        // Reading first keeps the workers from contending for the cache line.
        if !has_doubt && !self.is_relied_on.load(Ordering::Relaxed) {
            self.is_relied_on.store(true, Ordering::Relaxed);
        }
        has_doubt
    }

    /// Makes the checks include the binlog, until the result is dropped.
    pub(crate) fn question_binlog(&self) -> Arc<()> {
        self.binlog_questions.clone()
    }

    fn is_binlog_questioned(&self) -> bool {
        Arc::strong_count(&self.binlog_questions) > 1
    }

    /// Returns the verdict of a check that begins after this call. The caller bounds the wait.
    pub(crate) async fn next_verdict(
        &self,
        requested_at: Instant,
        priority: Priority,
    ) -> Result<(), &'static str> {
        let now = Instant::now();
        let mut checks = self.last_check.subscribe();
        let is_later = |check: &Option<Check>| check.as_ref().is_some_and(|c| c.began >= now);
        let last_began = checks.borrow().as_ref().map(|check| check.began);
        let due = last_began.map_or(now, |began| began + SLOW_INTERVAL_MIN);
        if priority == Priority::Normal && due > now && self.is_slow(requested_at) {
            let _ = tokio::time::timeout_at(due.into(), checks.wait_for(is_later)).await;
        }
        self.wanted_after.send_if_modified(|wanted| {
            *wanted = (*wanted).max(Some(now));
            *wanted == Some(now)
        });
        let check = checks.wait_for(is_later).await.map_err(|_| REPLACED)?;
        check.as_ref().map_or(Ok(()), |c| c.verdict)
    }

    fn is_slow(&self, requested_at: Instant) -> bool {
        let round_trip = Duration::from_micros(self.round_trip_us.load(Ordering::Relaxed));
        // A commit travels to the primary, and on to a replica.
        requested_at.elapsed() >= SLOW_RESPONSE + NETWORK_TIME_MAX.min(2 * round_trip)
    }

    fn set_round_trip(&self, round_trip: Duration) {
        let micros = round_trip.as_micros() as u64;
        self.round_trip_us.store(micros, Ordering::Relaxed);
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
        has_lapsed: false,
        stall: None,
    };
    // Several, so that a busy server is not taken for a distant one.
    let mut durations = [Duration::ZERO; 4];
    let mut last_began: Option<Instant> = None;
    let mut poll_until = Instant::now();
    while health.strong_count() > 0 && !login.term.has_ended() {
        let began = Instant::now();
        let verdict = checker.check().await.map_err(|error| {
            // The error may name the management account, which clients must not see.
            tracing::debug!(shard = %login.shard, %error, "cannot check semi-sync");
            match error {
                ShardError::Server { err, .. } if err.code == ER_NO_BINARY_LOGGING => {
                    state.closed_binlog.notify_one();
                    "the primary has closed its binlog"
                }
                _ => "the primary is shutting down, being replaced or unreachable",
            }
        });
        durations.rotate_right(1);
        durations[0] = began.elapsed();
        state.set_round_trip(durations.into_iter().min().unwrap_or_default());
        state
            .last_check
            .send_replace(Some(Check { began, verdict }));
        supervisor::succeeded();
        if login.term.is_marked() {
            tokio::time::sleep(INTERVAL_MIN).await;
        }
        // Otherwise commits that are just over one interval apart would each find the polling paused.
        let is_repeated = last_began
            .is_some_and(|last| (POLL_INTERVAL..PAUSE_AFTER).contains(&(began - last)))
            && *state.wanted_after.borrow() > last_began;
        last_began = Some(began);
        if state.is_relied_on.swap(false, Ordering::Relaxed) || is_repeated {
            poll_until = began + PAUSE_AFTER;
        }
        // A pause needs a count to compare with, which a kept connection implies.
        let may_pause = began >= poll_until
            && checker.conn.is_some()
            && !state.is_suspect.load(Ordering::Relaxed);
        until_check_is_due(&login.term, began, may_pause).await;
    }
}

async fn until_check_is_due(term: &PrimaryTerm, last_began: Instant, may_pause: bool) {
    let state = term.semi_sync();
    let mut wanted_after = state.wanted_after.subscribe();
    loop {
        let wanted = wanted_after.wait_for(|after| *after > Some(last_began));
        let is_wanted = tokio::time::timeout(POLL_INTERVAL, wanted).await.is_ok();
        let is_relied_on = state.is_relied_on.load(Ordering::Relaxed);
        let is_over =
            !term.is_marked() || term.has_ended() || last_began.elapsed() >= PAUSED_INTERVAL;
        if is_wanted || is_relied_on || is_over || !may_pause {
            return;
        }
        state.set_suspect(true);
    }
}

struct Checker<'a> {
    login: &'a Login,
    conn: Option<ServerConn>,
    /// The server's count of unacknowledged commits when none of them was last known to be at risk.
    covered: Option<u64>,
    /// True if semi-sync has been off since then. The server does not count the commits of that time.
    has_lapsed: bool,
    stall: Option<Stall>,
}

/// Checks that have all found waiting commits, and no new acknowledgement.
#[derive(Clone, Copy)]
struct Stall {
    since: Instant,
    acknowledged: u64,
}

impl Stall {
    /// Returns the stall that a check at `now` begins or continues.
    fn after(last: Option<Self>, status: &SemiSyncStatus, now: Instant) -> Option<Self> {
        let continued = last.filter(|stall| stall.acknowledged == status.acknowledged);
        status
            .has_waiting_commits
            .then_some(continued.unwrap_or(Self {
                since: now,
                acknowledged: status.acknowledged,
            }))
    }
}

impl Checker<'_> {
    async fn check(&mut self) -> Result<(), ShardError> {
        let login = self.login;
        let state = login.term.semi_sync();
        if !login.term.is_marked() {
            self.conn = None;
            self.covered = None;
            self.has_lapsed = false;
            state.set_suspect(false);
            return Ok(());
        }
        if let Some(conn) = self.conn.take()
            && self.check_over(conn).await.is_ok()
        {
            return Ok(());
        }
        state.set_suspect(true);
        let needs_server = state.is_binlog_questioned() || self.has_lapsed;
        // A new connection verifies that the server has neither restarted nor been demoted.
        match ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await {
            Ok(conn) => self.check_over(conn).await,
            // A server that is shutting down does not listen.
            Err(error) if error.is_exhaustion() && !needs_server => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Keeps the connection if the check succeeds.
    async fn check_over(&mut self, mut conn: ServerConn) -> Result<(), ShardError> {
        let login = self.login;
        let state = login.term.semi_sync();
        if state.is_binlog_questioned() {
            conn.run_internal(BINLOG_CHECK).await?;
        }
        for _ in 0..BARRIERS_MAX {
            let status = self.status_after_lapse(&mut conn).await?;
            let is_covered =
                !self.has_lapsed && self.covered.is_none_or(|n| n == status.unacknowledged);
            // The cluster turns semi-sync off to go on without replicas, and then allows no failover.
            if is_covered || (!status.is_on && !is_enabled(&mut conn).await?) {
                self.cover(&status);
                self.conn = Some(conn);
                self.stall = Stall::after(self.stall, &status, Instant::now());
                // A replica that is cut off silently still counts as connected.
                let is_stalled = self
                    .stall
                    .is_some_and(|stall| stall.since.elapsed() >= POLL_INTERVAL);
                state.set_suspect(status.is_starved || is_stalled);
                return Ok(());
            }
            state.set_suspect(true);
            // This waits like any commit, until the term ends. A timeout would leave server threads behind.
            conn.run_unconfirmed(BARRIER_WRITE).await?;
            // If the write was not acknowledged either, the count has changed again.
            self.cover(&status);
        }
        Err(login.unreachable("it completes commits without an acknowledgement"))
    }

    /// Reads the status once semi-sync is as the catalog says. The end of the term ends the wait.
    async fn status_after_lapse(
        &mut self,
        conn: &mut ServerConn,
    ) -> Result<SemiSyncStatus, ShardError> {
        let state = self.login.term.semi_sync();
        loop {
            let status = SemiSyncStatus::read(conn).await?;
            if !state.protection().has_lapsed(status.is_on) {
                return Ok(status);
            }
            self.has_lapsed = true;
            state.set_suspect(true);
            tokio::time::sleep(SLOW_INTERVAL_MIN).await;
        }
    }

    fn cover(&mut self, status: &SemiSyncStatus) {
        self.covered = Some(status.unacknowledged);
        self.has_lapsed = false;
    }
}

struct SemiSyncStatus {
    is_on: bool,
    /// The number of commits that were completed without an acknowledgement.
    unacknowledged: u64,
    acknowledged: u64,
    has_waiting_commits: bool,
    /// True if commits wait while no replica is connected. A shutdown then releases them at once.
    is_starved: bool,
}

impl SemiSyncStatus {
    async fn read(conn: &mut ServerConn) -> Result<Self, ShardError> {
        let values = show(conn, "STATUS").await?;
        let value = |name: &str| values.get(name).map_or("", String::as_str);
        let is_on = value("rpl_semi_sync_source_status") == "ON";
        Ok(Self {
            is_on,
            unacknowledged: value("rpl_semi_sync_source_no_tx").parse().unwrap_or(0),
            acknowledged: value("rpl_semi_sync_source_yes_tx").parse().unwrap_or(0),
            has_waiting_commits: !matches!(value("rpl_semi_sync_source_wait_sessions"), "" | "0"),
            is_starved: is_on && value("rpl_semi_sync_source_clients") == "0",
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
    let rows = conn.internal_rows(&sql).await?;
    let entry = |row: Vec<String>| {
        let [name, value] = <[String; 2]>::try_from(row).ok()?;
        Some((name.to_lowercase().replace("master", "source"), value))
    };
    Ok(rows.into_iter().filter_map(entry).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_lasts_until_a_commit_is_acknowledged() {
        let mut status = SemiSyncStatus {
            is_on: true,
            unacknowledged: 0,
            acknowledged: 7,
            has_waiting_commits: true,
            is_starved: false,
        };
        let began = Instant::now();
        let later = began + POLL_INTERVAL;
        let stall = Stall::after(None, &status, began);
        assert_eq!(Stall::after(stall, &status, later).unwrap().since, began);
        status.acknowledged += 1;
        assert_eq!(Stall::after(stall, &status, later).unwrap().since, later);
        status.has_waiting_commits = false;
        assert!(Stall::after(stall, &status, later).is_none());
    }

    #[tokio::test]
    async fn slow_lock_holder_asks_for_a_check_at_once() {
        let state = SemiSyncState::default();
        let requested_at = Instant::now() - SLOW_RESPONSE;
        state.last_check.send_replace(Some(Check {
            began: Instant::now() - INTERVAL_MIN,
            verdict: Ok(()),
        }));
        let verdict = state.next_verdict(requested_at, Priority::LockHolder);
        assert!(tokio::time::timeout(Duration::ZERO, verdict).await.is_err());
        assert!(state.wanted_after.borrow().is_some());
    }

    #[tokio::test]
    async fn no_commit_is_trusted_while_polling_pauses() {
        let term = PrimaryTerm::new(1);
        term.set_marked(true);
        let state = term.semi_sync();
        let never_slow = Instant::now() + Duration::from_secs(3_600);
        assert!(!state.doubts(never_slow));
        until_check_is_due(&term, Instant::now(), true).await;
        assert!(!state.is_suspect.load(Ordering::Relaxed));

        state.is_relied_on.store(false, Ordering::Relaxed);
        let paused = until_check_is_due(&term, Instant::now(), true);
        assert!(
            tokio::time::timeout(POLL_INTERVAL * 2, paused)
                .await
                .is_err()
        );
        assert!(state.doubts(never_slow));
    }
}
