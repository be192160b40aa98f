//! Status variables (SHOW STATUS) and their aggregation across servers.

use crate::conn::{ServerConn, TextRow};
use crate::error::ShardError;
use std::collections::HashMap;
use wire::column::ResultColumn;

/// The scope of SHOW STATUS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Counters of the connection.
    Session,
    /// Counters of the whole server.
    Global,
}

/// Names and values of SHOW STATUS, in the server's order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusVariables(pub Vec<(String, String)>);

/// Session status variables that are gauges (current or last values) rather than counters.
const GAUGES: [&str; 5] = [
    "Last_query_cost",
    "Last_query_partial_plans",
    "Max_memory_used",
    "Memory_used",
    "Stack_usage",
];

/// How a status variable is aggregated across servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregation {
    Sum,
    Least,
    Largest,
    First,
}

impl Aggregation {
    fn of(name: &str) -> Self {
        let is = |what: &[&str]| what.iter().any(|w| name.contains(w));
        match name {
            _ if name.starts_with("Uptime") => Self::Least,
            _ if is(&[
                "Last_query_",
                "Max_used",
                "Max_memory",
                "_time_max",
                "_time_avg",
                "_pct",
            ]) =>
            {
                Self::Largest
            }
            // Sizes, limits and identifiers.
            _ if name.starts_with("wsrep_") && !is(&["_bytes", "_aborts", "_failures"]) => {
                Self::First
            }
            _ if is(&[
                "page_size",
                "_lsn",
                "checkpoint_max",
                "max_trx_id",
                "_period",
            ]) =>
            {
                Self::First
            }
            _ if is(&[
                "Ssl_ctx",
                "Ssl_verify",
                "Ssl_default",
                "Ssl_session_cache_size",
            ]) =>
            {
                Self::First
            }
            _ => Self::Sum,
        }
    }
}

impl StatusVariables {
    /// Returns the value of a status variable.
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(n, _)| n == name);
        found.map(|(_, value)| &value[..])
    }

    /// Merges in the status variables of another server.
    pub fn add(&mut self, other: &StatusVariables) {
        let others = other.by_name();
        for (name, value) in &mut self.0 {
            let Some(other) = others.get(&name[..]) else {
                continue;
            };
            let aggregated = match Aggregation::of(name) {
                Aggregation::Sum => combined(value, other, u64::saturating_add, |a, b| a + b),
                Aggregation::Least => combined(value, other, u64::min, f64::min),
                Aggregation::Largest => combined(value, other, u64::max, f64::max),
                Aggregation::First => None,
            };
            if let Some(aggregated) = aggregated {
                *value = aggregated;
            }
        }
    }

    /// Returns the increase since an earlier reading of the same connection.
    pub fn since(&self, before: &StatusVariables) -> StatusVariables {
        let before = before.by_name();
        let less = |(name, value): &(String, String)| {
            if GAUGES.contains(&&name[..]) {
                return (name.clone(), value.clone());
            }
            let earlier = before.get(&name[..]);
            let rest = earlier.and_then(|b| combined(value, b, u64::saturating_sub, |a, b| a - b));
            (name.clone(), rest.unwrap_or_else(|| value.clone()))
        };
        StatusVariables(self.0.iter().map(less).collect())
    }

    fn by_name(&self) -> HashMap<&str, &str> {
        let pairs = self.0.iter().map(|(name, value)| (&name[..], &value[..]));
        pairs.collect()
    }
}

/// Combines two numeric values; returns `None` if either is not a number.
fn combined(
    a: &str,
    b: &str,
    whole: fn(u64, u64) -> u64,
    fraction: fn(f64, f64) -> f64,
) -> Option<String> {
    if let (Ok(a), Ok(b)) = (a.parse(), b.parse()) {
        return Some(whole(a, b).to_string());
    }
    let x: f64 = a.parse().ok()?;
    let y: f64 = b.parse().ok()?;
    let digits = a.split_once('.').map_or(0, |(_, digits)| digits.len());
    Some(format!("{:.digits$}", fraction(x, y)))
}

impl ServerConn {
    /// Runs a SHOW statement about the server. `what` holds keywords such as `GLOBAL STATUS`, never client
    /// input.
    pub async fn show(
        &mut self,
        what: &str,
    ) -> Result<(Vec<ResultColumn>, Vec<TextRow>), ShardError> {
        let response = self.run(&format!("SHOW {what}")).await?;
        response.rows().map_err(|e| self.broken(e))
    }

    /// Runs SHOW STATUS; `like` is a quoted pattern. The query itself is not counted.
    pub async fn counted(
        &mut self,
        scope: Scope,
        like: Option<&str>,
    ) -> Result<StatusVariables, ShardError> {
        let scope = match scope {
            Scope::Session => "SESSION",
            Scope::Global => "GLOBAL",
        };
        let like = like.map(|text| format!(" LIKE {text}")).unwrap_or_default();
        let rows = self
            .internal_rows(&format!("SHOW {scope} STATUS{like}"))
            .await?;
        let pair = |row: Vec<String>| {
            let mut cells = row.into_iter();
            Some((cells.next()?, cells.next()?))
        };
        Ok(StatusVariables(rows.into_iter().filter_map(pair).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(list: &[(&str, &str)]) -> StatusVariables {
        let pair = |(n, v): &(&str, &str)| (n.to_string(), v.to_string());
        StatusVariables(list.iter().map(pair).collect())
    }

    #[test]
    fn status_is_aggregated_across_servers() {
        let mut all = counted(&[
            ("Busy_time", "1.500000"),
            ("Innodb_page_size", "16384"),
            ("Max_used_connections", "5"),
            ("Questions", "10"),
            ("Rpl_semi_sync_status", "OFF"),
            ("Uptime", "700"),
        ]);
        let other = counted(&[
            ("Questions", "32"),
            ("Busy_time", "0.250000"),
            ("Innodb_page_size", "16384"),
            ("Max_used_connections", "9"),
            ("Rpl_semi_sync_status", "ON"),
            ("Uptime", "30"),
        ]);
        all.add(&other);
        let sums = ["1.750000", "16384", "9", "42", "OFF", "30"];
        let values: Vec<_> = all.0.iter().map(|(_, v)| &v[..]).collect();
        assert_eq!(values, sums);
    }

    #[test]
    fn since_subtracts_earlier_reading() {
        let before = counted(&[("Handler_read_key", "7"), ("Query_time", "0.5")]);
        let now = counted(&[
            ("Handler_read_key", "9"),
            ("Query_time", "0.7"),
            ("New", "1"),
        ]);
        let since = now.since(&before);
        assert_eq!(since.get("Handler_read_key"), Some("2"));
        assert_eq!(since.get("Query_time"), Some("0.2"));
        assert_eq!(since.get("New"), Some("1"));
    }
}
