//! Admin queries that fan out to all proxies by peer RPC: sessions, log filters and counters.

use admin_types::counters::{CounterList, ProxyCounters};
use admin_types::log::{LogList, ProxyLog};
use admin_types::session::{ClientSession, SessionList, UnreachableProxy};
use catalog::Change;
use peers::call::ids::ExcludeIds;
use peers::call::{
    Counters, CountersRequest, LogFilterRequest, LogFilterResult, SessionView, SessionsRequest,
};
use peers::{PeerOutcome, PeerReplies, Peers, SessionScope};

/// RPC client for all proxies of the cluster.
#[derive(Clone)]
pub struct Proxies(pub Peers);

impl Proxies {
    /// Lists the client sessions of all proxies.
    pub async fn sessions(&self) -> SessionList {
        let visible_to = SessionScope::All;
        let replies = self.0.call_all(SessionsRequest { visible_to }).await;
        let unreachable = unreachable_proxies(&replies);
        let convert = |h: PeerOutcome<Vec<SessionView>>| {
            let sessions = h.result.unwrap_or_default().into_iter();
            sessions.map(move |s| session(&h.proxy.name, s))
        };
        SessionList {
            sessions: replies.per_proxy.into_iter().flat_map(convert).collect(),
            unreachable,
            stale: replies.stale,
        }
    }

    /// Returns each proxy's log filter, after setting it to `filter` if one is given.
    pub async fn log(&self, filter: Option<String>) -> LogList {
        let replies = self.0.call_all(LogFilterRequest { filter }).await;
        let unreachable = unreachable_proxies(&replies);
        let convert = |h: PeerOutcome<LogFilterResult>| {
            let (filter, error) = match h.result.ok()? {
                Ok(filter) => (filter, None),
                Err(why) => (String::new(), Some(why.0)),
            };
            let proxy = h.proxy.name;
            Some(ProxyLog {
                proxy,
                filter,
                error,
            })
        };
        LogList {
            proxies: replies.per_proxy.into_iter().filter_map(convert).collect(),
            unreachable,
            stale: replies.stale,
        }
    }

    /// Makes a committed change of a sequence take effect at once. A proxy that misses the call learns of
    /// the change through its heartbeats.
    pub(crate) async fn announce(&self, change: &Change) {
        if let Change::RaiseSequence { table, next } = *change {
            let ids = std::iter::once(0..next).collect();
            self.0.call_all(ExcludeIds { table, ids }).await;
        }
    }

    /// Returns the counters of each proxy.
    pub async fn counters(&self) -> CounterList {
        let replies = self.0.call_all(CountersRequest {}).await;
        let unreachable = unreachable_proxies(&replies);
        let convert = |h: PeerOutcome<Counters>| {
            let counters = h.result.ok()?;
            Some(ProxyCounters {
                proxy: h.proxy.name,
                incarnation: h.proxy.incarnation,
                uptime_s: counters.uptime_s,
                sessions: counters.sessions,
                epoch: counters.epoch,
                prepared: counters.prepared,
                prepared_oldest_ms: counters.prepared_oldest_ms,
                blocked: counters.blocked,
                counts: counters.counts,
            })
        };
        CounterList {
            proxies: replies.per_proxy.into_iter().filter_map(convert).collect(),
            unreachable,
            stale: replies.stale,
        }
    }
}

/// Lists the proxies that did not reply.
pub(crate) fn unreachable_proxies<T>(replies: &PeerReplies<T>) -> Vec<UnreachableProxy> {
    let unreachable = |h: &PeerOutcome<T>| {
        Some(UnreachableProxy {
            proxy: h.proxy.name.clone(),
            address: h.proxy.address.clone(),
            error: h.result.as_ref().err()?.to_string(),
        })
    };
    replies.per_proxy.iter().filter_map(unreachable).collect()
}

fn session(proxy: &str, session_view: SessionView) -> ClientSession {
    ClientSession {
        proxy: proxy.to_string(),
        id: session_view.id,
        user: session_view.user,
        host: session_view.host,
        database: session_view.database,
        command: session_view.command,
        seconds: session_view.seconds,
        statement: session_view.statement,
        last_statement: session_view.last_statement,
        transaction: session_view.transaction,
        in_transaction: session_view.in_transaction,
        pins: session_view.pins,
        state: session_view.state,
    }
}
