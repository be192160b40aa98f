//! Limits the connections to a shard that one user's sessions may hold, so that other users are not starved.

use catalog::ShardId;
use errors::AvailabilityError;
use shard::ShardPool;
use stats::OnlineValue;
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A shard, a user, and the percentage that the semaphore was sized for.
type ShareKey = (ShardId, String, usize);

/// A semaphore per user and shard, which exists while a permit is held or awaited.
pub(crate) struct UserShares {
    /// `pool.connections_per_user_percent`.
    percent: OnlineValue,
    permits: RefCell<HashMap<ShareKey, Arc<Semaphore>>>,
}

impl UserShares {
    pub(super) fn new(percent: OnlineValue) -> Self {
        let permits = RefCell::default();
        Self { percent, permits }
    }

    pub(crate) fn are_limited(&self) -> bool {
        self.percent.get() < 100
    }

    /// Acquires a permit for one more connection of a user, with the same timeout as for the connection
    /// itself.
    pub(crate) async fn take(
        &self,
        user: &str,
        shard: ShardId,
        pool: &ShardPool,
    ) -> Result<OwnedSemaphorePermit, AvailabilityError> {
        let limits = pool.limits();
        let leases = limits.connections_max - limits.pipelines_reserved;
        let percent = self.percent.size();
        let max = (leases * percent / 100).max(1);
        let permits = {
            let mut all = self.permits.borrow_mut();
            let entry = all.entry((shard, user.to_string(), percent));
            entry.or_insert_with(|| Semaphore::new(max).into()).clone()
        };
        let permit = tokio::time::timeout(limits.wait, permits.acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| AvailabilityError::UserShareExhausted {
            user: user.to_string(),
            shard: pool.login.shard.to_string(),
            max,
        })
    }

    pub(super) fn forget_unused(&self) {
        let mut all = self.permits.borrow_mut();
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
    }
}
