//! A cluster that the tests of one module share. It stops when none of them is running, because a few idle
//! clusters take a whole core of a slow machine.

use super::cluster::Cluster;
use std::cell::RefCell;
use std::sync::{Arc, Mutex, PoisonError, Weak};

thread_local! {
    /// The clusters that this test has used. Each test has a thread of its own.
    static USED: RefCell<Vec<Arc<Cluster>>> = const { RefCell::new(Vec::new()) };
}

pub struct ModuleCluster {
    start: fn() -> Cluster,
    running: Mutex<Weak<Cluster>>,
}

impl ModuleCluster {
    pub const fn new(start: fn() -> Cluster) -> Self {
        Self {
            start,
            running: Mutex::new(Weak::new()),
        }
    }

    /// Starts the cluster if necessary. It runs at least until the calling test ends.
    pub fn get(&self) -> Arc<Cluster> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let cluster = running
            .upgrade()
            .unwrap_or_else(|| Arc::new((self.start)()));
        *running = Arc::downgrade(&cluster);
        USED.with_borrow_mut(|used| used.push(cluster.clone()));
        cluster
    }
}
