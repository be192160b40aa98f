//! The sessions of all workers, for SHOW PROCESSLIST, KILL and the connection limit.

mod ids;
mod info;
mod position;
mod redaction;
mod trail;

pub(crate) use ids::number_of;
pub(crate) use info::{Kill, SessionInfo};

use ids::Ids;
use peers::call::SessionView;
use stats::OnlineValue;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

#[derive(Debug, Default)]
struct Sessions {
    by_id: BTreeMap<u32, Arc<SessionInfo>>,
    ids: Ids,
}

/// The registry of all sessions.
#[derive(Debug)]
pub struct Registry {
    sessions: Mutex<Sessions>,
    count: AtomicUsize,
    max: OnlineValue,
    started: Instant,
    /// Number of sessions accepted since startup.
    pub accepted: AtomicU64,
    /// Set when the workers must stop.
    pub closing: AtomicBool,
    draining: AtomicBool,
    shutting_down: AtomicBool,
    /// Draining for shutdown, which no admin command can undo.
    draining_finally: AtomicBool,
}

impl Registry {
    /// Creates a registry for at most `max` sessions.
    pub fn new(max: OnlineValue) -> Arc<Self> {
        Arc::new(Self {
            sessions: Mutex::default(),
            count: AtomicUsize::new(0),
            max,
            started: Instant::now(),
            accepted: AtomicU64::new(0),
            closing: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            shutting_down: AtomicBool::new(false),
            draining_finally: AtomicBool::new(false),
        })
    }

    /// Registers a new session. Returns `None` if the connection limit is reached.
    pub fn enter(self: &Arc<Self>, host: String, worker: usize) -> Option<SessionRegistration> {
        if self.count.fetch_add(1, Ordering::AcqRel) >= self.max() {
            self.count.fetch_sub(1, Ordering::AcqRel);
            return None;
        }
        let mut sessions = self.sessions();
        let Sessions { by_id, ids } = &mut *sessions;
        let Some(id) = ids.next(|id| by_id.contains_key(&id)) else {
            self.count.fetch_sub(1, Ordering::AcqRel);
            return None;
        };
        self.accepted.fetch_add(1, Ordering::Relaxed);
        let info = Arc::new(SessionInfo::new(id, host, worker, self.now_ms()));
        by_id.insert(id, info.clone());
        drop(sessions);
        Some(SessionRegistration {
            registry: self.clone(),
            info,
        })
    }

    fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the proxy number that prefixes new session ids. A previous number now belongs to another proxy,
    /// so sessions whose ids use it are killed: KILL must never reach the wrong session.
    pub fn set_number(&self, number: u16) {
        let mut sessions = self.sessions();
        let old = sessions.ids.number();
        // A metadata service that assigns no numbers cannot reassign the old one either.
        if number == old || number == 0 {
            return;
        }
        sessions.ids.set_number(number);
        let others = sessions.by_id.values();
        for s in others.filter(|s| old != 0 && number_of(s.id) == old) {
            s.kill(Kill::Connection);
        }
    }

    /// Returns the milliseconds since startup.
    pub fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    /// Returns the milliseconds from startup to `moment`.
    pub(crate) fn ms_at(&self, moment: Instant) -> u64 {
        moment.duration_since(self.started).as_millis() as u64
    }

    /// Looks up a session by id.
    pub fn get(&self, id: u32) -> Option<Arc<SessionInfo>> {
        self.sessions().by_id.get(&id).cloned()
    }

    /// Returns the sessions whose command has run for at least `age_ms`, except binlog dumps.
    pub(crate) fn running_for(&self, age_ms: u64) -> Vec<Arc<SessionInfo>> {
        let now_ms = self.now_ms();
        let sessions = self.sessions();
        let is_old =
            |s: &&Arc<SessionInfo>| s.idle_ms(now_ms).is_none() && s.since_ms() + age_ms <= now_ms;
        sessions
            .by_id
            .values()
            .filter(is_old)
            .filter(|s| !s.is_dumping())
            .cloned()
            .collect()
    }

    /// Returns the current number of sessions.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns the longest time that a session has been idle in its transaction.
    pub(crate) fn idle_transaction_s(&self) -> u64 {
        let now_ms = self.now_ms();
        let sessions = self.sessions();
        let open = sessions.by_id.values().filter(|s| s.in_transaction());
        open.filter_map(|s| s.idle_ms(now_ms)).max().unwrap_or(0) / 1_000
    }

    /// Returns the session limit.
    pub fn max(&self) -> usize {
        self.max.size()
    }

    /// Kills all sessions.
    pub(crate) fn kill_all(&self) {
        self.begin_shutdown();
        self.closing.store(true, Ordering::Release);
        for s in self.sessions().by_id.values() {
            s.kill(Kill::Connection);
        }
    }

    /// Returns true if new sessions are refused.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire) || self.draining_finally.load(Ordering::Acquire)
    }

    /// Returns true once shutdown has begun.
    pub fn is_shutting_down(&self) -> bool {
        self.shutting_down.load(Ordering::Acquire)
    }

    /// Makes the proxy report that it is not ready. It still accepts clients.
    pub(crate) fn announce_shutdown(&self) {
        self.shutting_down.store(true, Ordering::Release);
    }

    /// Starts draining irreversibly.
    pub(crate) fn begin_shutdown(&self) {
        self.announce_shutdown();
        self.draining_finally.store(true, Ordering::Release);
        self.sessions().by_id.values().for_each(|s| s.wake());
    }

    /// Starts or stops draining: new sessions are refused, and existing ones close between transactions.
    pub fn drain(&self, draining: bool) {
        if !self.draining.swap(draining, Ordering::AcqRel) && draining {
            self.sessions().by_id.values().for_each(|s| s.wake());
        }
    }

    /// Wakes a worker's sessions so that they recheck what they are waiting for.
    pub(crate) fn wake_sessions_of(&self, worker: usize) {
        let sessions = self.sessions();
        let own = sessions.by_id.values().filter(|s| s.worker == worker);
        own.for_each(|s| s.wake());
    }

    /// Kills a worker's sessions that have been idle for `limit_ms`, or for their own wait_timeout.
    pub(crate) fn end_idle(&self, worker: usize, limit_ms: u64) {
        let now = self.now_ms();
        let sessions = self.sessions();
        let own = sessions.by_id.values().filter(|s| s.worker == worker);
        let is_expired = |s: &Arc<SessionInfo>| {
            let limit_ms = s.idle_limit_ms().unwrap_or(limit_ms);
            s.idle_ms(now).is_some_and(|ms| ms > limit_ms)
        };
        for s in own.filter(|s| is_expired(s)) {
            s.kill(Kill::Idle);
        }
    }

    /// Assigns the session to `user`. Returns false if the user already has `max` other sessions; 0 means no
    /// limit.
    pub(crate) fn try_assign_user(&self, own: &SessionInfo, user: &str, max: usize) -> bool {
        if max == 0 {
            return true;
        }
        // Count and assign under one lock, so that two concurrent logins cannot both take the last slot.
        let sessions = self.sessions();
        let others = sessions.by_id.values().filter(|s| s.id != own.id);
        let others = others.filter(|s| s.user() == user).count();
        if others < max {
            own.set_identity(user, None);
        }
        others < max
    }

    /// Returns a snapshot of all sessions for display.
    pub fn views(&self, catalog: &catalog::Catalog) -> Vec<SessionView> {
        let now = self.now_ms();
        self.all().iter().map(|s| s.view(now, catalog)).collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<SessionInfo>> {
        self.sessions().by_id.values().cloned().collect()
    }
}

/// A session's entry in the registry, removed on drop.
pub struct SessionRegistration {
    registry: Arc<Registry>,
    /// The session.
    pub info: Arc<SessionInfo>,
}

impl Drop for SessionRegistration {
    fn drop(&mut self) {
        self.registry.sessions().by_id.remove(&self.info.id);
        self.registry.count.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enter(r: &Arc<Registry>) -> SessionRegistration {
        r.enter("127.0.0.1:1".to_string(), 0).unwrap()
    }

    #[test]
    fn a_new_proxy_number_kills_sessions_with_the_old_one() {
        let r = Registry::new(10.into());
        let before = enter(&r);
        r.set_number(2);
        let old = enter(&r);
        r.set_number(2);
        assert_eq!(old.info.kill_state(), Kill::No);
        // The metadata service was downgraded to a version that assigns no numbers.
        r.set_number(0);
        assert_eq!(number_of(enter(&r).info.id), 2);
        r.set_number(3);
        assert_eq!(old.info.kill_state(), Kill::Connection);
        assert_eq!(before.info.kill_state(), Kill::No);
        assert_eq!(number_of(enter(&r).info.id), 3);
    }

    #[test]
    fn every_wait_of_a_session_is_woken() {
        struct Wait(std::sync::OnceLock<()>);
        impl std::task::Wake for Wait {
            fn wake(self: Arc<Self>) {
                self.0.get_or_init(|| ());
            }
        }
        let session = enter(&Registry::new(10.into()));
        let waits = Vec::from_iter((0..2_000).map(|_| Arc::new(Wait(Default::default()))));
        for wait in &waits {
            session.info.register(&wait.clone().into());
        }
        session.info.wake();
        assert!(waits.iter().all(|wait| wait.0.get().is_some()));
    }

    #[test]
    fn the_session_limit_applies_per_user() {
        let r = Registry::new(10.into());
        let a = enter(&r);
        let b = enter(&r);
        let c = enter(&r);
        let admits = |e: &SessionRegistration, user, max| r.try_assign_user(&e.info, user, max);
        assert!(admits(&a, "app", 2) && admits(&b, "app", 2));
        assert!(!admits(&c, "app", 2) && admits(&c, "other", 2));
        drop(a);
        let d = enter(&r);
        assert!(admits(&d, "app", 2) && admits(&c, "app", 0));
    }

    #[test]
    fn a_session_over_the_limit_is_refused() {
        let r = Registry::new(1.into());
        let one = enter(&r);
        assert!(r.enter(String::new(), 0).is_none());
        drop(one);
        assert!(r.get(1).is_none() && r.count() == 0);
        assert_eq!(enter(&r).info.id, 2);
    }
}
