//! The session state that other threads can read, and the means to kill a session. The mutexes are per
//! session, so they are contended only while all sessions are being listed.

use super::position::StatementPosition;
use super::redaction::redact_passwords;
use super::trail::Trail;
use catalog::Catalog;
use peers::call::{BlockedReshard, SessionView};
use sampling::Literals;
use shard::ShardCall;
use stats::activity::SessionWait;
use stats::evidence::{LockClient, ObservedWait, Repetition, Sample, Samples};
use stats::{Digest, Measurement};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

/// Maximum bytes of a statement that are stored for display.
const STATEMENT_BYTES_MAX: usize = 1024;

/// A pending kill request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kill {
    /// No kill is pending.
    No,
    /// Kill the running statement.
    Query,
    /// Close the session because of an idle timeout.
    Idle,
    /// Close the session.
    Connection,
}

/// The state of a session that is visible to other threads.
#[derive(Debug)]
pub struct SessionInfo {
    /// The session id, CONNECTION_ID().
    pub id: u32,
    /// Peer address.
    pub host: String,
    /// Index of the worker that serves the session.
    pub worker: usize,
    pub(crate) position: StatementPosition,
    text: Mutex<Text>,
    running: AtomicBool,
    has_progress: AtomicBool,
    since_ms: AtomicU64,
    in_transaction: AtomicBool,
    /// The resharding job whose cutover the transaction blocks (0 for none), and since when.
    blocked_job: AtomicU64,
    blocked_since_ms: AtomicU64,
    /// The session's wait_timeout; 0 means the configured default.
    idle_limit_ms: AtomicU64,
    kill: AtomicU8,
    has_written: AtomicBool,
    /// A statement that waits for many shards may have a waker for each.
    wakers: Mutex<Vec<Waker>>,
}

#[derive(Debug, Default, Clone)]
struct Text {
    user: String,
    database: String,
    command: &'static str,
    statement: Vec<u8>,
    pins: String,
    /// Progress of a long-running statement.
    progress: String,
    /// The number of the running or last command.
    number: u64,
    /// The samples of the running statement.
    samples: Option<Box<Samples>>,
    /// What the count of active sessions last found.
    state: String,
    hold: Option<ObservedWait>,
    trail: Trail,
}

/// Shows a wait inside the proxy until dropped.
pub(crate) struct ShownWait(Arc<SessionInfo>, Option<ObservedWait>);

impl Drop for ShownWait {
    fn drop(&mut self) {
        lock(&self.0.text).hold = self.1.take();
    }
}

fn lock<T>(m: &Mutex<T>) -> MutexGuard<'_, T> {
    m.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SessionInfo {
    pub(super) fn new(id: u32, host: String, worker: usize, now_ms: u64) -> Self {
        Self {
            id,
            host,
            worker,
            position: StatementPosition::default(),
            text: Mutex::default(),
            running: AtomicBool::new(false),
            has_progress: AtomicBool::new(false),
            since_ms: AtomicU64::new(now_ms),
            in_transaction: AtomicBool::new(false),
            blocked_job: AtomicU64::new(0),
            blocked_since_ms: AtomicU64::new(0),
            idle_limit_ms: AtomicU64::new(0),
            kill: AtomicU8::new(0),
            has_written: AtomicBool::new(false),
            wakers: Mutex::default(),
        }
    }

    /// Returns when the running command started or the last one ended, on the registry's clock.
    pub fn since_ms(&self) -> u64 {
        self.since_ms.load(Ordering::Relaxed)
    }

    /// Returns the milliseconds since the last command ended, or `None` while one is running.
    pub(crate) fn idle_ms(&self, now_ms: u64) -> Option<u64> {
        let since = self.since_ms.load(Ordering::Relaxed);
        (!self.running.load(Ordering::Relaxed)).then(|| now_ms.saturating_sub(since))
    }

    /// Returns the session's wait_timeout, if it has set one.
    pub(super) fn idle_limit_ms(&self) -> Option<u64> {
        let limit = self.idle_limit_ms.load(Ordering::Relaxed);
        (limit > 0).then_some(limit)
    }

    /// Records the session's wait_timeout.
    pub(crate) fn set_idle_limit(&self, limit: Option<Duration>) {
        let limit = limit.map_or(0, |l| l.as_millis() as u64);
        self.idle_limit_ms.store(limit, Ordering::Relaxed);
    }

    /// Records the user and the current database.
    pub(crate) fn set_identity(&self, user: &str, database: Option<&str>) {
        let mut t = lock(&self.text);
        t.user = user.to_string();
        t.database = database.unwrap_or_default().to_string();
    }

    /// Returns the user name.
    pub fn user(&self) -> String {
        lock(&self.text).user.clone()
    }

    /// Returns true if the last command is a binlog dump.
    pub(super) fn is_dumping(&self) -> bool {
        lock(&self.text).command == wire::command::ClientCommand::BinlogDump.label()
    }

    /// Records the start of a command.
    pub fn begin(&self, command: &'static str, statement: &[u8], now_ms: u64) {
        let mut t = lock(&self.text);
        t.command = command;
        t.number += 1;
        if !self.in_transaction() {
            t.trail.transaction = t.number;
        }
        self.position.reset();
        t.samples = None;
        t.state.clear();
        t.statement.clear();
        let n = statement.len().min(STATEMENT_BYTES_MAX);
        t.statement.extend_from_slice(&statement[..n]);
        drop(t);
        self.since_ms.store(now_ms, Ordering::Relaxed);
        if !self.running.swap(true, Ordering::Relaxed) {
            // Ignore a KILL QUERY that arrived while the session was idle.
            self.forget_kill_query();
        }
    }

    /// Returns the running or last statement, truncated and with passwords redacted.
    pub(crate) fn redacted_statement(&self) -> String {
        redact_passwords(&lock(&self.text).statement)
    }

    /// Returns the number of the running or last command.
    pub(crate) fn command_number(&self) -> u64 {
        lock(&self.text).number
    }

    /// Adds a sample, taken after `age_us`, unless the session has begun another command than `number`.
    pub(crate) fn add_sample(&self, number: u64, age_us: u64, sample: Sample) {
        let mut t = lock(&self.text);
        if t.number == number {
            t.samples.get_or_insert_default().add(age_us, sample);
        }
    }

    /// Takes the samples of the running statement.
    pub(crate) fn take_samples(&self) -> Option<Box<Samples>> {
        lock(&self.text).samples.take()
    }

    /// Records what the statement was just seen doing. If that is unknown, its own latest sample may tell.
    pub(crate) fn set_seen(&self, state: String) {
        let mut t = lock(&self.text);
        let is_unknown = state == SessionWait::NotSampled.name();
        let samples = t.samples.as_deref().filter(|_| is_unknown);
        let wait = samples.and_then(Samples::latest_wait);
        t.state = wait.map_or(state, |wait| format!("last seen in a {} wait", wait.lock));
    }

    /// Shows that the proxy holds back the statement, which waits for `what`.
    pub(crate) fn show_wait(self: &Arc<Self>, what: &str, holder: Option<LockClient>) -> ShownWait {
        let wait = ObservedWait {
            shard: "the proxy".to_string(),
            lock: what.to_string(),
            is_certain: holder.is_some(),
            blockers: Vec::from_iter(holder),
        };
        ShownWait(self.clone(), lock(&self.text).hold.replace(wait))
    }

    /// Returns the current wait inside the proxy.
    pub(crate) fn hold(&self) -> Option<ObservedWait> {
        lock(&self.text).hold.clone()
    }

    /// Records a finished statement, and returns the run that it continues.
    pub(crate) fn add(&self, digest: &Digest, m: &Measurement, calls: &[ShardCall]) -> Repetition {
        let mut t = lock(&self.text);
        if self.in_transaction() || t.trail.transaction != t.number {
            t.trail.add(digest, m, calls);
        }
        t.trail.repeat(digest, m)
    }

    pub(crate) fn with_trail<T>(&self, read: impl FnOnce(&Trail) -> T) -> T {
        read(&lock(&self.text).trail)
    }

    /// Describes the session as the client of a server thread.
    pub(crate) fn lock_client(
        &self,
        thread: u64,
        now_ms: u64,
        literals: Literals,
        catalog: &Catalog,
    ) -> LockClient {
        LockClient {
            transaction: self.with_trail(|trail| trail.lines(trail.transaction, catalog)),
            session: Some(self.id),
            thread,
            user: self.user(),
            host: self.host.clone(),
            statement: literals.display(&self.redacted_statement()),
            is_running: self.idle_ms(now_ms).is_none(),
            seconds: now_ms.saturating_sub(self.since_ms()) / 1_000,
        }
    }

    /// Records the progress of a long-running statement.
    pub(crate) fn set_progress(&self, progress: String) {
        lock(&self.text).progress = progress;
        self.has_progress.store(true, Ordering::Relaxed);
    }

    /// Records the end of a command.
    pub fn end(&self, now_ms: u64) {
        if self.has_progress.load(Ordering::Relaxed) {
            self.has_progress.store(false, Ordering::Relaxed);
            lock(&self.text).progress.clear();
        }
        self.since_ms.store(now_ms, Ordering::Relaxed);
        self.running.store(false, Ordering::Relaxed);
    }

    /// Records the transaction state, the pin reasons, and the resharding job whose cutover is blocked.
    pub(crate) fn set_state(&self, in_transaction: bool, pins: &str, job: u64) {
        if self.blocked_job.load(Ordering::Relaxed) != job {
            let since = self.since_ms();
            self.blocked_since_ms.store(since, Ordering::Relaxed);
            self.blocked_job.store(job, Ordering::Relaxed);
        }
        self.in_transaction.store(in_transaction, Ordering::Relaxed);
        let mut t = lock(&self.text);
        if t.pins != pins {
            t.pins = pins.to_string();
        }
    }

    /// Records that the session no longer blocks a cutover.
    pub(crate) fn clear_blocked_job(&self) {
        self.blocked_job.store(0, Ordering::Relaxed);
    }

    /// Returns true if a transaction was open when the last statement ended.
    pub fn in_transaction(&self) -> bool {
        self.in_transaction.load(Ordering::Relaxed)
    }

    /// Asks the session to abort its statement or to close.
    pub fn kill(&self, what: Kill) {
        let new = match what {
            Kill::No => 0,
            Kill::Query => 1,
            Kill::Idle => 2,
            Kill::Connection => 3,
        };
        self.kill.fetch_max(new, Ordering::AcqRel);
        self.wake();
    }

    /// Wakes the session so that it rechecks what it is waiting for.
    pub(super) fn wake(&self) {
        lock(&self.wakers).drain(..).for_each(Waker::wake);
    }

    /// Returns the pending kill request.
    pub(crate) fn kill_state(&self) -> Kill {
        match self.kill.load(Ordering::Acquire) {
            0 => Kill::No,
            1 if self.has_written.load(Ordering::Relaxed) => Kill::No,
            1 => Kill::Query,
            2 => Kill::Idle,
            _ => Kill::Connection,
        }
    }

    /// Marks that the statement's changes are final. KILL QUERY is then ignored, because its error would
    /// imply that nothing was changed.
    pub(crate) fn set_written(&self, yes: bool) {
        self.has_written.store(yes, Ordering::Relaxed);
    }

    /// Discards a KILL QUERY that arrived too late for its statement.
    pub(crate) fn forget_kill_query(&self) {
        let _ = self
            .kill
            .compare_exchange(1, 0, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Registers `waker` for the next kill. Wakes it immediately if the session must close.
    pub fn register(&self, waker: &Waker) {
        const WAKERS_MAX: usize = 1_024;
        let mut wakers = lock(&self.wakers);
        if !wakers.iter().any(|known| known.will_wake(waker)) {
            if wakers.len() == WAKERS_MAX {
                // Those that still wait register again.
                wakers.drain(..).for_each(Waker::wake);
            }
            wakers.push(waker.clone());
        }
        drop(wakers);
        // A caller that checked for a KILL before registering would miss one that arrived in between.
        if matches!(self.kill_state(), Kill::Idle | Kill::Connection) {
            waker.wake_by_ref();
        }
    }
}

impl SessionInfo {
    /// Returns a snapshot of the session for display.
    pub(super) fn view(&self, now_ms: u64, catalog: &Catalog) -> SessionView {
        let t = lock(&self.text).clone();
        let running = self.running.load(Ordering::Relaxed);
        let since = self.since_ms.load(Ordering::Relaxed);
        let command = if running { t.command } else { "Sleep" };
        let job = self.blocked_job.load(Ordering::Relaxed);
        let for_ms = now_ms.saturating_sub(self.blocked_since_ms.load(Ordering::Relaxed));
        let open = self.in_transaction().then_some(t.trail.transaction);
        SessionView {
            id: self.id,
            user: t.user,
            host: self.host.clone(),
            database: t.database,
            command: command.to_string(),
            seconds: now_ms.saturating_sub(since) / 1000,
            statement: running.then(|| redact_passwords(&t.statement)),
            last_statement: (!running && self.in_transaction())
                .then(|| redact_passwords(&t.statement)),
            transaction: open.map_or(Vec::new(), |number| t.trail.lines(number, catalog)),
            pins: t.pins,
            state: running.then_some(t.state).filter(|state| !state.is_empty()),
            hold: t.hold,
            progress: t.progress,
            in_transaction: self.in_transaction.load(Ordering::Relaxed),
            worker: self.worker,
            blocks: (job > 0).then_some(BlockedReshard { job, for_ms }),
        }
    }
}
