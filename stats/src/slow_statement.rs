//! Slow statement records, and a ring buffer of the most recent ones.

use crate::cause::Diagnosis;
use crate::digest::DigestId;
use crate::evidence::Evidence;
use crate::totals::shard_time_us;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use utoipa::ToSchema;

/// Timing of one shard call of a statement. Times are in microseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardTime {
    /// Shard name.
    pub shard: String,
    /// The commit step, if the call is part of a commit; empty for the statement itself.
    pub step: String,
    /// Time from the first byte of the statement until the request was sent.
    pub asked_us: u64,
    /// Time from the request until the last response was read.
    pub took_us: u64,
    /// The shard's response time, even if the proxy was reading another shard's response meanwhile.
    pub waited_us: u64,
}

impl fmt::Display for ShardTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shard)?;
        match self.step.as_str() {
            "" => Ok(()),
            step => write!(f, " ({step})"),
        }
    }
}

/// A slow statement. Times are in microseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowStatement {
    /// Sequence number within the proxy, from 1.
    pub number: u64,
    /// End time, in Unix milliseconds.
    pub at_ms: u64,
    /// CONNECTION_ID() of the session.
    pub session: u32,
    /// User name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// The current database; empty for none.
    pub database: String,
    /// The digest, if the statement could be tokenized.
    #[schema(value_type = Option<String>)]
    pub digest: Option<DigestId>,
    /// The SQL, without literals unless `slow_log.values` is set.
    pub text: String,
    /// Time from the first byte of the statement to the end of its response.
    pub total_us: u64,
    /// Time spent waiting for a server connection.
    pub wait_us: u64,
    /// The part of the wait for a connection in which the pool had none free.
    #[serde(default)]
    pub pool_wait_us: u64,
    /// Time spent waiting for the client to read the result.
    pub client_us: u64,
    /// Time the proxy spent merging results from several shards.
    #[serde(default)]
    pub merge_us: u64,
    /// Rows sent to the client.
    pub rows_sent: u64,
    /// Rows affected.
    pub rows_changed: u64,
    /// Bytes received from the shards.
    pub bytes: u64,
    /// MySQL error code, if the statement failed.
    pub error: Option<u16>,
    /// The shards involved.
    pub shards: Vec<String>,
    /// Timing of the shard calls, longest wait first.
    #[serde(default)]
    pub waits: Vec<ShardTime>,
    /// The operator and other lines of the plan.
    pub plan: Vec<(String, String)>,
    /// Id of the distributed transaction that the statement belonged to.
    pub transaction: Option<String>,
    /// What the servers reported while the statement ran; `None` if it was not sampled.
    #[serde(default)]
    pub evidence: Option<Evidence>,
    /// The cause; `None` if it is unknown.
    #[serde(default)]
    pub diagnosis: Option<Diagnosis>,
}

impl SlowStatement {
    /// Estimated time in lock waits; `None` if no sample found one.
    pub fn lock_us(&self) -> Option<u64> {
        let evidence = self.evidence.as_ref().filter(|e| e.wait.is_some())?;
        Some(evidence.lock_us.min(self.shards_us()))
    }

    /// A lower bound of the rows examined; `None` if no server reported one.
    pub fn rows_examined(&self) -> Option<u64> {
        self.evidence.as_ref()?.execution.as_ref()?.rows_examined
    }

    /// The name of the cause, or `unknown`.
    pub fn cause_name(&self) -> &'static str {
        let diagnosis = self.diagnosis.as_ref();
        diagnosis.map_or("unknown", |d| d.cause.name())
    }

    /// Time on the shards.
    pub fn shards_us(&self) -> u64 {
        shard_time_us(self.total_us, [self.wait_us, self.client_us, self.merge_us])
    }
}

/// Ring buffer of a proxy's most recent slow statements.
#[derive(Debug)]
pub struct SlowRing {
    all: VecDeque<Arc<SlowStatement>>,
    max: usize,
    last: u64,
}

impl SlowRing {
    /// Creates a ring that holds at most `max` statements.
    pub fn new(max: usize) -> Self {
        Self {
            all: VecDeque::new(),
            max,
            last: 0,
        }
    }

    /// Assigns the next sequence number to a statement and stores it.
    pub fn add(&mut self, mut statement: SlowStatement) -> Arc<SlowStatement> {
        self.last += 1;
        statement.number = self.last;
        let statement = Arc::new(statement);
        self.all.push_back(statement.clone());
        if self.all.len() > self.max {
            self.all.pop_front();
        }
        statement
    }

    /// Iterates over the statements, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &Arc<SlowStatement>> {
        self.all.iter().rev()
    }
}
