//! The proxy's counters, exposed by /metrics and SHOW PROXY STATUS.
//!
//! Every counter is registered at startup, one per label value, so an increment is one relaxed atomic
//! addition with no label lookup on the statement path.

use errors::ErrorClass;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use stats::activity::{Activity, SessionWait};
use std::sync::atomic::AtomicU64;

type SecondsByLabel = Family<[(&'static str, String); 1], Counter<f64, AtomicU64>>;

/// A counter with its display name and description.
#[derive(Debug, Clone)]
struct Row {
    name: String,
    meaning: &'static str,
    counter: Counter,
}

/// Counters since startup.
#[derive(Debug)]
pub struct Metrics {
    /// Commands received from clients.
    pub commands: Counter,
    /// Statements executed by the proxy without a shard.
    pub statements_local: Counter,
    /// Statements executed on a pipelined connection.
    pub statements_pipelined: Counter,
    /// Statements executed on a leased connection.
    pub statements_exclusive: Counter,
    /// Statements executed on multiple shards.
    pub statements_multi_shard: Counter,
    /// Statements that the proxy refused or aborted, in the order of [`ErrorClass::ALL`].
    statements_refused: [Counter; ErrorClass::ALL.len()],
    /// Statements cancelled by KILL or a client disconnect.
    pub statements_cancelled: Counter,
    /// Statements retried because a pipelined connection closed before responding.
    pub retries: Counter,
    /// Reads that replicas served, on at least one shard.
    pub replica_reads: Counter,
    /// Reads that preferred a replica but ran on primaries.
    pub replica_fallbacks: Counter,
    /// Distributed transactions that committed.
    pub commits: Counter,
    /// Distributed transactions known to have committed on only some shards.
    pub commits_partial: Counter,
    /// Transactions rolled back as victims of cross-shard deadlocks.
    pub deadlocks: Counter,
    /// Distributed transactions rolled back at COMMIT.
    pub commits_refused: Counter,
    /// Distributed commits whose coordinator shard did not respond in time.
    pub commits_in_doubt: Counter,
    /// Plan cache hits.
    pub plan_cache_hits: Counter,
    /// Plan cache misses.
    pub plan_cache_misses: Counter,
    /// Sampled plans with a large scan.
    pub plans_with_scan: Counter,
    /// Other sampled plans.
    pub plans_without_scan: Counter,
    /// Plans that a server refused to give.
    pub plans_failed: Counter,
    /// Calls to the holders of sequences.
    pub id_borrows: Counter,
    /// Times that this proxy replaced the unreachable holder of a sequence.
    pub sequence_takeovers: Counter,
    /// AUTO_INCREMENT values generated without the guarantee of their order.
    pub unordered_ids: Counter,
    /// Failed logins.
    pub logins_refused: Counter,
    active: SecondsByLabel,
    registry: Registry,
    rows: Vec<Row>,
}

/// Registers counters and records their descriptions.
struct Builder {
    registry: Registry,
    rows: Vec<Row>,
}

impl Builder {
    /// Registers a counter without labels. The registry appends `_total` to its name and a full stop to its
    /// description.
    fn one(&mut self, name: &'static str, meaning: &'static str) -> Counter {
        let counter = Counter::default();
        self.registry.register(name, meaning, counter.clone());
        let name = name.to_string();
        let row = counter.clone();
        self.rows.push(Row {
            name,
            meaning,
            counter: row,
        });
        counter
    }

    /// Registers one counter per value of a label.
    fn each<const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: [(&'static str, &'static str); N],
    ) -> [Counter; N] {
        let family = Family::<[(&str, &str); 1], Counter>::default();
        self.registry.register(name, help, family.clone());
        values.map(|(value, meaning)| {
            let counter = family.get_or_create(&[(label, value)]).clone();
            self.rows.push(Row {
                name: format!("{name}_{value}"),
                meaning,
                counter: counter.clone(),
            });
            counter
        })
    }

    fn statements_executed(&mut self) -> [Counter; 4] {
        self.each(
            "statements",
            "Statements executed, by execution path",
            "path",
            [
                ("local", "Statements executed by the proxy without a shard"),
                ("pipelined", "Statements executed on a pipelined connection"),
                ("exclusive", "Statements executed on a leased connection"),
                ("cross_shard", "Statements executed on multiple shards"),
            ],
        )
    }

    fn statements_refused(&mut self) -> [Counter; ErrorClass::ALL.len()] {
        self.each(
            "statements_refused",
            "Statements refused or aborted by the proxy, by error class (docs/reference/errors.md)",
            "class",
            ErrorClass::ALL.map(|class| (class.name(), refusals_of(class))),
        )
    }

    fn transactions(&mut self) -> [Counter; 4] {
        let partly = "Distributed transactions known to have committed on only some shards";
        self.each(
            "multi_shard_transactions",
            "Distributed transactions, by outcome",
            "outcome",
            [
                ("committed", "Distributed transactions that committed"),
                (
                    "rolled_back",
                    "Distributed transactions rolled back at COMMIT",
                ),
                (
                    "in_doubt",
                    "Distributed commits whose coordinator shard did not respond in time",
                ),
                ("partially_committed", partly),
            ],
        )
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut b = Builder {
            registry: Registry::with_prefix("shardwright"),
            rows: Vec::new(),
        };
        let commands = b.one("commands", "Commands received from clients");
        let [local, pipelined, exclusive, several] = b.statements_executed();
        let refused = b.statements_refused();
        let ended = "Statements cancelled by KILL or a client disconnect";
        let cancelled = b.one("statements_cancelled", ended);
        let retried = "Statements retried because a pipelined connection closed before responding";
        let retries = b.one("statement_retries", retried);
        let replica_reads = b.one("replica_reads", "Reads that replicas served");
        let fell_back = "Reads that preferred a replica but ran on primaries";
        let replica_fallbacks = b.one("replica_fallbacks", fell_back);
        let [commits, commits_refused, commits_in_doubt, commits_partial] = b.transactions();
        let victims = "Transactions rolled back as victims of cross-shard deadlocks";
        let deadlocks = b.one("multi_shard_deadlocks", victims);
        let [plan_cache_hits, plan_cache_misses] = b.each(
            "plan_cache_lookups",
            "Plan cache lookups, by result",
            "result",
            [("hit", "Plan cache hits"), ("miss", "Plan cache misses")],
        );
        let [plans_with_scan, plans_without_scan, plans_failed] = b.each(
            "plan_samples",
            "Server plans sampled, by result",
            "result",
            [
                ("scan", "Sampled plans with a large scan"),
                ("no_scan", "Sampled plans without a large scan"),
                ("failed", "Plans that a server refused to give"),
            ],
        );
        let borrows = "Calls to other proxies for AUTO_INCREMENT values";
        let takeovers = "Replacements of the unreachable holder of a sequence";
        let unordered = "AUTO_INCREMENT values that may be out of order because of an outage";
        let active = SecondsByLabel::default();
        let help = "Sampled time in which sessions ran a statement, by wait";
        b.registry
            .register("active_session_seconds", help, active.clone());
        Metrics {
            active,
            commands,
            statements_local: local,
            statements_pipelined: pipelined,
            statements_exclusive: exclusive,
            statements_multi_shard: several,
            statements_refused: refused,
            statements_cancelled: cancelled,
            retries,
            replica_reads,
            replica_fallbacks,
            commits,
            commits_refused,
            commits_in_doubt,
            commits_partial,
            deadlocks,
            plan_cache_hits,
            plan_cache_misses,
            plans_with_scan,
            plans_without_scan,
            plans_failed,
            id_borrows: b.one("id_borrows", borrows),
            sequence_takeovers: b.one("sequence_takeovers", takeovers),
            unordered_ids: b.one("unordered_ids", unordered),
            logins_refused: b.one("logins_refused", "Failed logins"),
            registry: b.registry,
            rows: b.rows,
        }
    }
}

fn refusals_of(class: ErrorClass) -> &'static str {
    match class {
        ErrorClass::Mistake => "Invalid statements",
        ErrorClass::Denied => "Statements denied for lack of privileges",
        ErrorClass::Unsupported => "Statements that Shardwright does not support",
        ErrorClass::Unavailable => {
            "Statements that failed because a shard, the metadata service or a resource was unavailable"
        }
        ErrorClass::Aborted => "Statements aborted during execution",
        ErrorClass::Internal => "Statements that hit an internal error in Shardwright or a shard",
    }
}

impl Metrics {
    pub(crate) fn add_activity(&self, activity: &Activity) {
        for wait in SessionWait::ALL.map(SessionWait::name) {
            let rows = activity.rows.iter().filter(|row| row.labels.wait == wait);
            let seconds: f64 = rows.map(|row| row.active_us as f64 / 1e6).sum();
            let labels = [("wait", wait.replace(' ', "_"))];
            self.active.get_or_create(&labels).inc_by(seconds);
        }
    }

    /// Returns the counter of statements that failed with a proxy error of this class.
    pub fn refused(&self, class: ErrorClass) -> &Counter {
        let [mistake, denied, unsupported, unavailable, aborted, internal] =
            &self.statements_refused;
        match class {
            ErrorClass::Mistake => mistake,
            ErrorClass::Denied => denied,
            ErrorClass::Unsupported => unsupported,
            ErrorClass::Unavailable => unavailable,
            ErrorClass::Aborted => aborted,
            ErrorClass::Internal => internal,
        }
    }

    /// Returns the name, description and value of every counter.
    pub fn all(&self) -> impl Iterator<Item = (&str, &'static str, u64)> {
        let rows = self.rows.iter();
        rows.map(|r| (r.name.as_str(), r.meaning, r.counter.get()))
    }

    /// Appends the counters to `page` in the OpenMetrics text format.
    pub fn encode(&self, page: &mut String) {
        // Writing to a String cannot fail.
        let _ = encode_registry(page, &self.registry);
    }
}

/// Increments a counter.
pub(crate) fn count(counter: &Counter) {
    counter.inc();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_and_the_rows_show_the_same_value() {
        let m = Metrics::default();
        (0..3).for_each(|_| count(&m.statements_pipelined));
        count(&m.commands);
        let mut page = String::new();
        m.encode(&mut page);
        for line in [
            "shardwright_statements_total{path=\"pipelined\"} 3",
            "shardwright_statements_total{path=\"local\"} 0",
            "shardwright_commands_total 1",
            "# TYPE shardwright_commands counter",
        ] {
            assert!(page.lines().any(|l| l == line), "{line}: {page}");
        }
        let value = |name: &str| m.all().find(|(n, ..)| *n == name).map(|(.., v)| v);
        assert_eq!(value("statements_pipelined"), Some(3));
        assert_eq!(value("commands"), Some(1));
    }

    #[test]
    fn every_counter_has_a_row_and_a_line() {
        let m = Metrics::default();
        let mut page = String::new();
        m.encode(&mut page);
        let lines = page.lines().filter(|l| !l.starts_with('#')).count();
        assert_eq!(lines, m.all().count());
    }
}
