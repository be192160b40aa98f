//! Session counters for SHOW STATUS. The proxy counts statements and bytes. The servers' per-connection
//! counters are attributed to the session once its connections are pinned.

use smallvec::SmallVec;
use std::rc::Rc;

/// The source of a session status variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountedBy {
    Proxy,
    /// The servers, per connection.
    Connections,
}

/// Name prefixes of per-connection counters.
const CONNECTION_PREFIXES: [&str; 12] = [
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

/// Exact names of further per-connection counters.
const CONNECTION_NAMES: [&str; 16] = [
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

/// Variables of the client's TLS connection, which ends at the proxy. Other `Ssl_` variables come from the
/// servers.
const TLS_NAMES: [&str; 9] = [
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
    /// Classifies a variable of SHOW SESSION STATUS. Returns `None` for server-wide variables.
    pub(crate) fn of(name: &str) -> Option<Self> {
        let is_proxy_side = name.starts_with("Com_")
            || ["Bytes_received", "Bytes_sent", "Compression", "Questions"].contains(&name)
            || TLS_NAMES.contains(&name);
        if is_proxy_side {
            return Some(Self::Proxy);
        }
        let is_per_connection = CONNECTION_PREFIXES.iter().any(|n| name.starts_with(n))
            || CONNECTION_NAMES.contains(&name);
        is_per_connection.then_some(Self::Connections)
    }
}

/// The counters of a session.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// The session's connections are pinned, so their server-side counters belong to it.
    pub tracks_connections: bool,
    /// The `Questions` status variable.
    pub questions: u64,
    /// Bytes received and sent before the counters were last reset.
    pub bytes_before: (u64, u64),
    /// Statement counts, by the name after `Com_`.
    pub by_kind: SmallVec<[(Rc<str>, u64); 4]>,
}

impl Counters {
    /// Counts a statement under its name after `Com_`.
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

    /// Returns the number of statements of a kind.
    pub(crate) fn of_kind(&self, kind: &str) -> u64 {
        let found = self.by_kind.iter().find(|(k, _)| &**k == kind);
        found.map_or(0, |(_, n)| *n)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_classified_by_source() {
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
        let mut all = Counters::default();
        let select = Rc::from("select");
        all.count(&select);
        all.count(&Rc::from("select"));
        all.count(&Rc::from("insert"));
        assert_eq!((all.of_kind("select"), all.of_kind("begin")), (2, 0));
    }
}
