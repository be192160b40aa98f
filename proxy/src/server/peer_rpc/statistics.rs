//! Collects statement statistics from the workers.

use crate::process_state::Shared;
use crate::worker_request::WorkerRequest;
use peers::call::{DigestsRequest, SlowLogRequest};
use stats::{DigestReport, PartitionKey, PartitionLoad, SlowStatement, merge_partitions};

impl Shared {
    /// Returns the load of each partition, summed over all workers.
    pub(super) async fn partitions(&self) -> Vec<(PartitionKey, PartitionLoad)> {
        let parts = self.ask_workers(WorkerRequest::Partitions).await;
        merge_partitions(parts).into_iter().collect()
    }

    /// Returns the slow statements that are visible to the caller.
    pub(super) fn slow_statements(&self, request: &SlowLogRequest) -> Vec<SlowStatement> {
        let is_visible = |user: &str| self.is_in_scope(&request.visible_to, user);
        let statistics = &self.statistics;
        statistics.slow_statements(request.digest, request.limit, is_visible)
    }

    /// Returns the digest statistics, merged over all workers.
    pub(super) async fn digests(&self, request: DigestsRequest) -> DigestReport {
        let parts = self.ask_workers(|reply| WorkerRequest::Digests(request, reply));
        DigestReport::merged(parts.await, request.order)
    }
}
