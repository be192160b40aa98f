//! How many connections to a shard the sessions of one user may hold, so that other users find some.

use catalog::ShardId;
use errors::AvailabilityError;
use shard::ShardPool;
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The places of each user on each shard, for as long as one is taken or waited for.
pub(crate) struct UserShares {
    /// `pool.connections_per_user_percent`.
    percent: usize,
    places: RefCell<HashMap<(ShardId, String), Arc<Semaphore>>>,
}

impl UserShares {
    pub(super) fn new(percent: usize) -> Self {
        let places = RefCell::default();
        Self { percent, places }
    }

    pub(crate) fn are_limited(&self) -> bool {
        self.percent < 100
    }

    /// A place for one more connection of a user, waited for like the connection itself.
    pub(crate) async fn take(
        &self,
        user: &str,
        (shard, pool): (ShardId, &ShardPool),
    ) -> Result<OwnedSemaphorePermit, AvailabilityError> {
        let limits = pool.limits();
        let leases = limits.connections_max - limits.pipelines_reserved;
        let max = (leases * self.percent / 100).max(1);
        let places = {
            let mut all = self.places.borrow_mut();
            let entry = all.entry((shard, user.to_string()));
            entry.or_insert_with(|| Semaphore::new(max).into()).clone()
        };
        let place = tokio::time::timeout(limits.wait, places.acquire_owned()).await;
        let place = place.ok().and_then(Result::ok);
        place.ok_or_else(|| AvailabilityError::UserShareExhausted {
            user: user.to_string(),
            shard: pool.login.shard.to_string(),
            max,
        })
    }

    pub(super) fn forget_unused(&self) {
        let mut all = self.places.borrow_mut();
        all.retain(|_, places| Arc::strong_count(places) > 1);
    }
}
