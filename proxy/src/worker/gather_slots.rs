//! Limits the statements that fill temporary tables. Each needs two connections to one shard at once, so
//! without a limit they could all hold one and wait for another.

use errors::AvailabilityError;
use shard::ShardPool;
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A semaphore for each number of slots, since pools differ in size and are resized.
#[derive(Default)]
pub(crate) struct GatherSlots(RefCell<HashMap<usize, Arc<Semaphore>>>);

impl GatherSlots {
    /// Waits for a slot as long as for a connection of `pool`, the pool of the gather shard.
    pub(crate) async fn take(
        &self,
        pool: &ShardPool,
    ) -> Result<OwnedSemaphorePermit, AvailabilityError> {
        let limits = pool.limits();
        // One connection stays available for estimates and for other statements.
        let leases = limits
            .connections_max
            .saturating_sub(limits.pipelines_reserved + 1);
        let max = (leases / 2).max(1);
        let slots = {
            let mut all = self.0.borrow_mut();
            all.retain(|size, slots| *size == max || Arc::strong_count(slots) > 1);
            all.entry(max)
                .or_insert_with(|| Semaphore::new(max).into())
                .clone()
        };
        let slot = tokio::time::timeout(limits.wait, slots.acquire_owned()).await;
        let slot = slot.ok().and_then(Result::ok);
        slot.ok_or(AvailabilityError::TooManyGathers {
            max,
            waited_ms: limits.wait.as_millis() as u64,
        })
    }
}
