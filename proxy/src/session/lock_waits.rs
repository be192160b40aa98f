//! Registers a session's statement for cross-shard deadlock detection.

use super::Session;
use super::branches::Branches;
use crate::worker::lock_waits::{LockWaits, Watch};
use catalog::ShardId;
use std::rc::Rc;

impl Session {
    /// Registers the running statement if its transaction has branches on several shards.
    pub(crate) fn watch_lock_waits(&mut self) -> Option<Watch> {
        self.watch_lock_waits_on(None)
    }

    /// Like [`Self::watch_lock_waits`]. With `target`, no further request may go to another shard meanwhile.
    pub(crate) fn watch_lock_waits_on(&mut self, target: Option<ShardId>) -> Option<Watch> {
        let all = &self.worker.lock_waits;
        let branches = &mut self.branches;
        let may_deadlock = branches.iter().nth(1).is_some() && branches.in_transaction();
        may_deadlock.then(|| branches.watched_by(all, self.client.info.id, target))
    }
}

impl Branches {
    /// Registers a multi-step statement again with the branches that it has now.
    pub(crate) fn follow_lock_waits(&mut self, all: &Rc<LockWaits>, session: u32) {
        let count = self.iter().count();
        if count > 1 && !self.watch.as_ref().is_some_and(|w| w.covers(count)) {
            self.watch = Some(self.watched_by(all, session, None));
        }
    }

    fn watched_by(&mut self, all: &Rc<LockWaits>, session: u32, target: Option<ShardId>) -> Watch {
        all.watch(
            session,
            self.transaction_size.rows,
            target,
            self.iter_mut().map(|b| (b.shard, &mut b.lease)),
        )
    }
}
