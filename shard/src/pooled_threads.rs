//! Which session uses each pooled connection, so that other threads can find a statement on its server, and
//! the client behind a lock.

use crate::login::Login;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The pooled connections of this process, by serial number.
static POOLED: Mutex<BTreeMap<u64, Arc<PooledThread>>> = Mutex::new(BTreeMap::new());

fn pooled() -> MutexGuard<'static, BTreeMap<u64, Arc<PooledThread>>> {
    POOLED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The server thread of a pooled connection.
#[derive(Debug)]
pub struct PooledThread {
    /// The connection's server and account.
    pub login: Login,
    /// The server's thread id.
    pub id: u32,
    session: AtomicU32,
}

impl PooledThread {
    /// CONNECTION_ID() of the session that has the connection to itself, if any.
    pub fn session(&self) -> Option<u32> {
        Some(self.session.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }
}

/// Lists the threads that sessions have to themselves.
pub fn leased_threads() -> Vec<Arc<PooledThread>> {
    let all = pooled();
    all.values()
        .filter(|t| t.session().is_some())
        .cloned()
        .collect()
}

/// Keeps a thread in the list until dropped.
#[derive(Debug)]
pub(crate) struct ThreadEntry(u64, Arc<PooledThread>);

impl ThreadEntry {
    pub(crate) fn new(login: Login, id: u32) -> Self {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let session = AtomicU32::new(0);
        let thread = Arc::new(PooledThread { login, id, session });
        pooled().insert(serial, thread.clone());
        Self(serial, thread)
    }

    /// Records the session that uses the thread; 0 for none.
    pub(crate) fn set_owner(&self, session: u32) {
        self.1.session.store(session, Ordering::Relaxed);
    }
}

impl Drop for ThreadEntry {
    fn drop(&mut self) {
        pooled().remove(&self.0);
    }
}
