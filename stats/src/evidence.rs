//! What the servers report about a statement while it runs.

use crate::formatting::row_count;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;
use utoipa::ToSchema;

/// A client that holds or waits for a lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LockClient {
    /// CONNECTION_ID() of the session; `None` for a server thread that serves no session of a proxy.
    pub session: Option<u32>,
    /// The server's thread id; 0 for a prepared transaction without a connection.
    pub thread: u64,
    /// User name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// The running or last statement, without literals unless `slow_log.values` is set; empty if unknown.
    pub statement: String,
    /// False if the client is idle.
    pub is_running: bool,
    /// Seconds since the statement began, or since the client became idle.
    pub seconds: u64,
    /// The latest finished statements of its transaction, without literals; in a deadlock also its locks.
    #[serde(default, serialize_with = "to_json", deserialize_with = "from_json")]
    pub transaction: Vec<String>,
}

/// Leaves a field out of the history's binary records, whose layout is fixed.
fn to_json<S: Serializer>(lines: &[String], to: S) -> Result<S::Ok, S::Error> {
    if to.is_human_readable() {
        return lines.serialize(to);
    }
    to.serialize_unit()
}

fn from_json<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    if from.is_human_readable() {
        return Vec::deserialize(from);
    }
    Ok(Vec::new())
}

/// Executions of one digest in a row by one session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Repetition {
    /// Their number.
    pub count: u64,
    /// The digest text of the statement just before them.
    #[schema(value_type = Option<String>)]
    pub after: Option<Arc<str>>,
}

impl fmt::Display for LockClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.session, self.thread) {
            (Some(id), _) => write!(f, "session {id}")?,
            (None, 0) => return f.write_str("a prepared transaction"),
            (None, id) => write!(f, "server thread {id}")?,
        }
        if self.user.is_empty() {
            return Ok(());
        }
        write!(f, " ({} from {})", self.user, self.host)
    }
}

/// A wait for a lock on one server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObservedWait {
    /// Name of the shard or replica, or `the proxy`.
    pub shard: String,
    /// The kind of lock, such as `row lock` or `table metadata lock`.
    pub lock: String,
    /// The blocking clients; empty if the server does not name them.
    pub blockers: Vec<LockClient>,
    /// False if `blockers` are only the candidates, because the server does not name the holder.
    pub is_certain: bool,
}

/// What a schema change waits for while others use its table.
pub const METADATA_LOCK: &str = "table metadata lock";

/// One row of a server's EXPLAIN output. It holds no literals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainRow {
    /// The table's alias.
    pub table: String,
    /// The join type, such as `ALL` or `ref`.
    pub access: String,
    /// The index used; empty for none.
    pub key: String,
    /// The server's estimate of the rows per scan.
    pub rows: u64,
    /// The `Extra` column.
    pub extra: String,
}

/// A scan of fewer rows needs no index.
pub const SCAN_ROWS_MIN: u64 = 1_000;

impl ExplainRow {
    /// True if the server walks an index and discards rows. Under a LIMIT, `rows` may assume that all match.
    pub fn is_filtered_index_scan(&self) -> bool {
        self.access == "index" && self.extra.contains("Using where")
    }

    /// True if the server reads a whole table or index of many rows.
    pub fn is_large_scan(&self) -> bool {
        let access = self.access.trim_start_matches("hash_");
        matches!(access, "ALL" | "index") && self.rows >= SCAN_ROWS_MIN
    }
}

impl fmt::Display for ExplainRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} ", self.table, self.access, self.key)?;
        write!(f, "{}  {}", row_count(self.rows), self.extra)
    }
}

/// An index that would spare the server a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingIndex {
    /// The qualified table name.
    pub table: String,
    /// The server's estimate of the rows per scan.
    pub rows: u64,
    /// The CREATE INDEX statement.
    pub create: String,
}

/// How a server was executing a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObservedExecution {
    /// Name of the shard or replica.
    pub shard: String,
    /// The thread state, as in SHOW PROCESSLIST.
    pub state: String,
    /// The server's plan; empty if it reported none.
    pub plan: Vec<ExplainRow>,
    /// Rows that this server had examined so far, if it reports them: a lower bound.
    pub rows_examined: Option<u64>,
    /// Indexes that would spare the server its scans.
    pub missing_indexes: Vec<MissingIndex>,
    /// A table and its sharding key, if the statement looks up its rows by other columns only.
    pub unused_key: Option<(String, String)>,
}

/// What one sample found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sample {
    /// A server was waiting for a lock.
    Waiting(ObservedWait),
    /// A server was executing the statement.
    Executing(ObservedExecution),
    /// The named shard did not respond even to the sampler's trivial query.
    Unresponsive(String),
}

/// The samples of one statement. Each stands for the time since the previous one, and the last also for the
/// rest of the statement, so the times are estimates, in microseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evidence {
    /// Number of samples.
    pub samples: u32,
    /// Time in lock waits.
    pub lock_us: u64,
    /// Time in which a server executed the statement.
    pub executing_us: u64,
    /// Time in which a server did not respond.
    pub unresponsive_us: u64,
    /// The latest lock wait.
    pub wait: Option<ObservedWait>,
    /// The latest execution state.
    pub execution: Option<ObservedExecution>,
    /// The shard that did not respond.
    pub unresponsive: Option<String>,
}

/// Collects the samples of a running statement.
#[derive(Debug, Clone, Default)]
pub struct Samples {
    evidence: Evidence,
    /// The latest sample, whose time is still growing.
    latest: Option<Sample>,
    /// The statement's age at the sample before the latest, and at the latest, in microseconds.
    ages_us: (u64, u64),
}

impl Samples {
    /// The lock wait that the latest sample found.
    pub fn latest_wait(&self) -> Option<&ObservedWait> {
        match &self.latest {
            Some(Sample::Waiting(wait)) => Some(wait),
            _ => None,
        }
    }

    /// Adds a sample that was taken when the statement had run for `age_us`.
    pub fn add(&mut self, age_us: u64, sample: Sample) {
        self.settle(self.ages_us.1);
        self.ages_us = (self.ages_us.1, age_us);
        self.latest = Some(sample);
    }

    /// The evidence about a statement that has ended after `total_us`; `None` without samples.
    pub fn finish(mut self, total_us: u64) -> Option<Evidence> {
        self.settle(total_us);
        (self.evidence.samples > 0).then_some(self.evidence)
    }

    fn settle(&mut self, until_us: u64) {
        let e = &mut self.evidence;
        let us = until_us.saturating_sub(self.ages_us.0);
        match self.latest.take() {
            None => return,
            Some(Sample::Waiting(wait)) => {
                e.lock_us += us;
                e.wait = Some(wait);
            }
            Some(Sample::Unresponsive(shard)) => {
                e.unresponsive_us += us;
                e.unresponsive = Some(shard);
            }
            Some(Sample::Executing(execution)) => {
                e.executing_us += us;
                // A statement that is finishing has no plan any more.
                let detail = |x: &ObservedExecution| (x.missing_indexes.len(), x.plan.len());
                if e.execution.as_ref().map(detail) <= Some(detail(&execution)) {
                    e.execution = Some(execution);
                }
            }
        }
        e.samples += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_share_the_whole_time() {
        assert_eq!(Samples::default().finish(9), None);
        let mut samples = Samples::default();
        samples.add(500, Sample::Waiting(Default::default()));
        samples.add(1_000, Sample::Waiting(Default::default()));
        samples.add(2_000, Sample::Executing(Default::default()));
        let e = samples.finish(2_300).unwrap();
        assert_eq!((e.samples, e.lock_us, e.executing_us), (3, 1_000, 1_300));
    }
}
