//! Serves statement statistics, their history, and the sessions behind server threads.

use crate::process_state::Shared;
use meta_client::clock::now_ms;
use peers::call::{DigestsRequest, SlowLogRequest, ThreadAddress, ThreadClientsRequest};
use stats::evidence::LockClient;
use stats::history::{HistoryQuery, HistoryReport};
use stats::{DigestReport, PartitionKey, PartitionLoad, SlowStatement};
use std::collections::BTreeSet;

impl Shared {
    /// Returns the load of each partition since startup.
    pub(super) async fn partitions(&self) -> Vec<(PartitionKey, PartitionLoad)> {
        self.collect_statistics().await;
        self.statistics.partitions()
    }

    /// Returns the slow statements that are visible to the caller.
    pub(super) fn slow_statements(&self, request: &SlowLogRequest) -> Vec<SlowStatement> {
        let is_visible = |user: &str| self.is_in_scope(&request.visible_to, user);
        let statistics = &self.statistics;
        statistics.slow_statements(request.digest, request.limit, is_visible)
    }

    /// Returns the digest statistics since startup.
    pub(super) async fn digests(&self, request: DigestsRequest) -> DigestReport {
        self.collect_statistics().await;
        self.statistics.digests(&request)
    }

    /// Queries the history, including the statements that have just ended.
    pub(super) async fn history(&self, query: HistoryQuery) -> Option<Box<HistoryReport>> {
        self.collect_statistics().await;
        let report = self.statistics.history.query(query, now_ms() / 1_000).await;
        report.ok().map(Box::new)
    }

    /// Returns the sessions that use any of the requested server threads.
    pub(super) fn thread_clients(
        &self,
        request: ThreadClientsRequest,
    ) -> Vec<(ThreadAddress, LockClient)> {
        let wanted = BTreeSet::from_iter(request.threads);
        let now_ms = self.registry.now_ms();
        let catalog = self.catalog();
        let literals = self.statistics.literals();
        if let Some(at_ms) = request.at_ms {
            let shards = self.shards();
            let past = |thread: ThreadAddress| {
                let mut all = shards.iter();
                let (name, _) = all.find(|(_, shard)| shard.login.address() == thread.server)?;
                let shard = catalog.shard_named(name)?.id.0;
                let id = thread.id as u32;
                self.registry.all().iter().find_map(|session| {
                    let is_open = session.in_transaction();
                    let number = session.with_trail(|t| t.using(shard, id, at_ms, is_open))?;
                    let mut client = session.lock_client(thread.id, now_ms, literals, &catalog);
                    client.transaction = session.with_trail(|t| t.lines(number, &catalog));
                    Some((thread.clone(), client))
                })
            };
            return wanted.into_iter().filter_map(past).collect();
        }
        let client = |thread: std::sync::Arc<shard::PooledThread>| {
            let server = thread.login.address();
            let id = thread.id.into();
            let found = wanted.get(&ThreadAddress { server, id })?;
            let session = self.registry.get(thread.session()?)?;
            Some((
                found.clone(),
                session.lock_client(id, now_ms, literals, &catalog),
            ))
        };
        shard::leased_threads()
            .into_iter()
            .filter_map(client)
            .collect()
    }
}
