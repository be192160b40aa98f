//! The servers' threads to which this process has a connection. A thread of its accounts that is not among
//! them has not heard that its connection was closed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Name of the shard, and the thread's id there.
type Thread = (Arc<str>, u32);

/// With how many connections: a server that has started again gives the same ids again.
static OPEN: Mutex<BTreeMap<Thread, usize>> = Mutex::new(BTreeMap::new());

fn open() -> MutexGuard<'static, BTreeMap<Thread, usize>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One of them, until this is dropped.
#[derive(Debug)]
pub(crate) struct OpenThread(Thread);

impl OpenThread {
    pub(crate) fn new(shard: Arc<str>, id: u32) -> Self {
        *open().entry((shard.clone(), id)).or_default() += 1;
        Self((shard, id))
    }
}

impl Drop for OpenThread {
    fn drop(&mut self) {
        let mut open = open();
        match open.get_mut(&self.0) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(open.remove(&self.0)),
        }
    }
}

pub(crate) fn is_open(shard: &Arc<str>, id: u32) -> bool {
    open().contains_key(&(shard.clone(), id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_is_given_again_stays_open_with_its_last_connection() {
        let shard: Arc<str> = "restarted".into();
        let [old, new] = [7, 7].map(|id| OpenThread::new(shard.clone(), id));
        drop(old);
        assert!(is_open(&shard, 7) && !is_open(&"another".into(), 7));
        drop(new);
        assert!(!is_open(&shard, 7));
    }
}
