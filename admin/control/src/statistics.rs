//! Statement statistics merged from all proxies, and cluster-wide KILL.

use crate::proxies::{Proxies, unreachable_proxies};
use admin_types::statistics::{DigestList, LoadList, SlowList, SlowView};
use peers::call::{
    DigestsRequest, KillOutcome, KillRequest, LoadRequest, PartitionsRequest, SlowLogRequest,
};
use peers::{PeerOutcome, SessionScope};
use stats::{
    DigestReport, PartitionKey, PartitionLoad, SlowStatement, merge_partitions, merge_seconds,
};
use std::collections::BTreeMap;

/// Why the session with the given id was not killed.
#[derive(Debug, thiserror::Error)]
pub enum KillError {
    /// More than one proxy has a session with this id.
    #[error("several proxies have a session {0}: connect to the proxy directly and run KILL there")]
    Ambiguous(u32),
    /// The session may be on a proxy that did not respond: session id, proxy name and error.
    #[error("session {0} was not found, and proxy {1} {2}")]
    Unreachable(u32, String, String),
    /// No proxy has the session.
    #[error("there is no session {0}")]
    NotFound(u32),
}

impl Proxies {
    /// Returns statement statistics by digest.
    pub async fn digests(&self, request: DigestsRequest) -> DigestList {
        let replies = self.0.call_all(request).await;
        let unreachable = unreachable_proxies(&replies);
        let sums = replies.per_proxy.into_iter().filter_map(|h| h.result.ok());
        let sum = DigestReport::merged(sums, request.order, request.limit);
        DigestList {
            digests: sum.digests,
            others: sum.others,
            unreachable,
            stale: replies.stale,
        }
    }

    /// Returns slow statements, newest first.
    pub async fn slow_statements(&self, request: SlowLogRequest) -> SlowList {
        let limit = request.limit;
        let replies = self.0.call_all(request).await;
        let unreachable = unreachable_proxies(&replies);
        let convert = |h: PeerOutcome<Vec<SlowStatement>>| {
            let proxy = h.proxy.name;
            let statements = h.result.unwrap_or_default().into_iter();
            statements.map(move |statement| SlowView {
                proxy: proxy.clone(),
                statement,
            })
        };
        let mut statements: Vec<_> = replies.per_proxy.into_iter().flat_map(convert).collect();
        statements.sort_by_key(|s| std::cmp::Reverse(s.statement.at_ms));
        statements.truncate(limit);
        SlowList {
            statements,
            unreachable,
            stale: replies.stale,
        }
    }

    /// Returns the load of each partition, summed over the responding proxies since each started.
    pub async fn partitions(&self) -> BTreeMap<PartitionKey, PartitionLoad> {
        let replies = self.0.call_all(PartitionsRequest {}).await;
        merge_partitions(replies.per_proxy.into_iter().filter_map(|h| h.result.ok()))
    }

    /// Returns the per-second load after `after_s` (seconds since the Unix epoch).
    pub async fn load(&self, after_s: u64) -> LoadList {
        let replies = self.0.call_all(LoadRequest { after_s }).await;
        let unreachable = unreachable_proxies(&replies);
        let results = replies.per_proxy.into_iter().filter_map(|h| h.result.ok());
        let results: Vec<_> = results.collect();
        LoadList {
            proxies: results.len() as u64,
            seconds: merge_seconds(results),
            unreachable,
            stale: replies.stale,
        }
    }

    /// Kills a session, or only its running statement if `query` is set, on whichever proxy has it.
    pub async fn kill(&self, id: u32, query: bool) -> Result<(), KillError> {
        // Ids are unique among registered proxies, but an unregistered proxy may use the same ones.
        let sessions = self.sessions().await.sessions;
        if sessions.iter().filter(|s| s.id == id).count() > 1 {
            return Err(KillError::Ambiguous(id));
        }
        let request = KillRequest {
            id,
            query,
            by: SessionScope::All,
        };
        let replies = self.0.call_all(request).await;
        let unreachable = unreachable_proxies(&replies);
        let mut results = replies
            .per_proxy
            .iter()
            .filter_map(|h| h.result.as_ref().ok());
        if results.any(|a| *a == KillOutcome::Done) {
            return Ok(());
        }
        Err(match unreachable.first() {
            Some(s) => KillError::Unreachable(id, s.proxy.clone(), s.error.clone()),
            None => KillError::NotFound(id),
        })
    }
}
