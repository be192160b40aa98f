//! What a session has done, as SHOW STATUS counts it. Statements and bytes are counted here; what servers
//! count of a connection is the session's once its connections stay with it.

use smallvec::SmallVec;
use std::rc::Rc;

/// Who counts something of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountedBy {
    Proxy,
    /// The servers, for each connection.
    Connections,
}

/// Counters of a connection, by the beginnings of their names.
const OF_CONNECTIONS: [&str; 12] = [
    "Created_tmp_disk",
    "Created_tmp_tables",
    "Feature_",
    "Handler_",
    "Last_query_",
    "Opened_table",
    "Optimizer_join_",
    "Rows_",
    "Select_",
    "Sort_",
    "Table_open_cache_hits",
    "Table_open_cache_misses",
];

/// Others, by their names.
const OF_CONNECTIONS_TOO: [&str; 16] = [
    "Busy_time",
    "Column_compressions",
    "Column_decompressions",
    "Cpu_time",
    "Delete_scan",
    "Empty_queries",
    "Executed_triggers",
    "Max_execution_time_exceeded",
    "Max_memory_used",
    "Max_statement_time_exceeded",
    "Memory_used",
    "Opened_views",
    "Query_time",
    "Slow_queries",
    "Stack_usage",
    "Update_scan",
];

/// Of a client's TLS, which ends at the proxy; the others are the servers'.
const OF_TLS: [&str; 9] = [
    "Ssl_cipher",
    "Ssl_cipher_list",
    "Ssl_default_timeout",
    "Ssl_server_not_after",
    "Ssl_server_not_before",
    "Ssl_sessions_reused",
    "Ssl_verify_depth",
    "Ssl_verify_mode",
    "Ssl_version",
];

impl CountedBy {
    /// Of a name in SHOW SESSION STATUS; `None` for what is the servers' own, whoever asks.
    pub(crate) fn of(name: &str) -> Option<Self> {
        let is_proxys = name.starts_with("Com_")
            || ["Bytes_received", "Bytes_sent", "Compression", "Questions"].contains(&name)
            || OF_TLS.contains(&name);
        if is_proxys {
            return Some(Self::Proxy);
        }
        let is_theirs = OF_CONNECTIONS.iter().any(|n| name.starts_with(n))
            || OF_CONNECTIONS_TOO.contains(&name);
        is_theirs.then_some(Self::Connections)
    }
}

/// The counters of a session.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Its connections stay with it, so that what servers count of them is its own.
    pub of_connections: bool,
    /// Commands that servers call questions.
    pub questions: u64,
    /// Bytes that came from its client and went there before they were counted anew.
    pub bytes_before: (u64, u64),
    /// Statements by the names behind `Com_`.
    pub by_kind: SmallVec<[(Rc<str>, u64); 4]>,
}

impl Counters {
    /// Counts a statement by the name behind `Com_`.
    pub(crate) fn count(&mut self, kind: &Rc<str>) {
        let known = self
            .by_kind
            .iter_mut()
            .find(|(k, _)| Rc::ptr_eq(k, kind) || k == kind);
        match known {
            Some((_, n)) => *n += 1,
            None => self.by_kind.push((kind.clone(), 1)),
        }
    }

    /// Statements of a kind.
    pub(crate) fn of_kind(&self, kind: &str) -> u64 {
        let found = self.by_kind.iter().find(|(k, _)| &**k == kind);
        found.map_or(0, |(_, n)| *n)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_counts_what() {
        let of = CountedBy::of;
        assert_eq!(of("Com_select"), Some(CountedBy::Proxy));
        assert_eq!(of("Ssl_cipher"), Some(CountedBy::Proxy));
        assert_eq!(of("Handler_read_key"), Some(CountedBy::Connections));
        assert_eq!(of("Uptime"), None);
        assert_eq!(of("Ssl_accepts"), None);
        assert_eq!(of("Created_tmp_files"), None);
    }

    #[test]
    fn kinds_are_counted() {
        let (mut all, select) = (Counters::default(), Rc::from("select"));
        all.count(&select);
        all.count(&Rc::from("select"));
        all.count(&Rc::from("insert"));
        assert_eq!((all.of_kind("select"), all.of_kind("begin")), (2, 0));
    }
}
