//! What the workers have counted by digest.

use crate::process_state::Shared;
use crate::questions::Question;
use peers::call::{DigestsAsked, SlowAsked};
use stats::{DigestSums, PartitionKey, PartitionLoad, SlowStatement, merge_partitions};

impl Shared {
    /// How much each partition is used, by all workers.
    pub(super) async fn partitions(&self) -> Vec<(PartitionKey, PartitionLoad)> {
        let parts = self.ask_workers(Question::Partitions).await;
        merge_partitions(parts).into_iter().collect()
    }

    /// Slow statements that somebody may see.
    pub(super) fn slow_statements(&self, asked: &SlowAsked) -> Vec<SlowStatement> {
        let is_visible = |user: &str| self.is_among(&asked.visible_to, user);
        let statistics = &self.statistics;
        statistics.slow_statements(asked.digest, asked.limit, is_visible)
    }

    /// The digests of all workers.
    pub(super) async fn digests(&self, asked: DigestsAsked) -> DigestSums {
        let parts = self.ask_workers(|reply| Question::Digests(asked, reply));
        DigestSums::merged(parts.await, asked.order)
    }
}
