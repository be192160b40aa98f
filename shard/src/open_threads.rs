//! Registry of the server threads that this process has open connections to. A thread of its accounts that is
//! not registered is half-open: the server missed the close.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ThreadKey {
    shard: Arc<str>,
    id: u32,
}

/// Connection count per thread; a restarted server reuses ids.
static OPEN: Mutex<BTreeMap<ThreadKey, usize>> = Mutex::new(BTreeMap::new());
static CLOSED: AtomicU64 = AtomicU64::new(0);

fn lock_registry() -> MutexGuard<'static, BTreeMap<ThreadKey, usize>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps a server thread registered until dropped.
#[derive(Debug)]
pub(crate) struct OpenThread(ThreadKey);

impl OpenThread {
    pub(crate) fn new(shard: Arc<str>, id: u32) -> Self {
        let key = ThreadKey { shard, id };
        *lock_registry().entry(key.clone()).or_default() += 1;
        Self(key)
    }
}

impl Drop for OpenThread {
    fn drop(&mut self) {
        let mut open = lock_registry();
        CLOSED.fetch_add(1, Ordering::Relaxed);
        match open.get_mut(&self.0) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(open.remove(&self.0)),
        }
    }
}

/// Returns the number of connections that this process has closed.
pub(crate) fn closed_count() -> u64 {
    CLOSED.load(Ordering::Relaxed)
}

pub(crate) fn is_open(shard: &Arc<str>, id: u32) -> bool {
    lock_registry().contains_key(&ThreadKey {
        shard: shard.clone(),
        id,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_id_stays_open_until_last_connection_closes() {
        let shard: Arc<str> = "restarted".into();
        let [old, new] = [7, 7].map(|id| OpenThread::new(shard.clone(), id));
        drop(old);
        assert!(is_open(&shard, 7) && !is_open(&"another".into(), 7));
        drop(new);
        assert!(!is_open(&shard, 7));
    }
}
