//! The openraft types and configuration. No other crate depends on the Raft implementation.

pub mod log_store;
pub mod network;
pub mod state_machine;

use catalog::{ChangeResult, Proposal};
use std::io::Cursor;
use std::time::Duration;

openraft::declare_raft_types!(
    /// The types that Raft replicates.
    pub TypeConfig:
        D = Proposal,
        R = ChangeResult,
        NodeId = u64,
        Node = openraft::BasicNode,
);

/// A handle to a running Raft node.
pub type Raft = openraft::Raft<TypeConfig>;
/// A Raft storage error.
pub type StorageError = openraft::StorageError<u64>;
/// The position of an entry in the log.
pub type LogId = openraft::LogId<u64>;
/// A term and its leader.
pub type Vote = openraft::Vote<u64>;
/// A log entry: a proposal, a membership change, or the blank entry that a new leader writes.
pub type LogEntry = openraft::Entry<TypeConfig>;

/// Heartbeat interval. A failover takes the election timeout plus a vote, which is under 3 s.
const HEARTBEAT: Duration = Duration::from_millis(200);
/// Minimum and maximum election timeout.
const ELECTION: [Duration; 2] = [Duration::from_millis(700), Duration::from_millis(1_200)];
/// Number of log entries between snapshots. The log is compacted after each snapshot.
const SNAPSHOT_EVERY: u64 = 5_000;
/// Number of entries retained before a snapshot, so that a node can catch up after a short outage without
/// one.
const RETAINED_ENTRIES: u64 = 1_000;
/// Maximum snapshot bytes per message.
const SNAPSHOT_CHUNK_BYTES: u64 = 1 << 20;

/// Returns the Raft configuration.
pub fn config() -> Result<openraft::Config, Box<openraft::ConfigError>> {
    openraft::Config {
        cluster_name: "shardwright".to_string(),
        heartbeat_interval: HEARTBEAT.as_millis() as u64,
        election_timeout_min: ELECTION[0].as_millis() as u64,
        election_timeout_max: ELECTION[1].as_millis() as u64,
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: RETAINED_ENTRIES,
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        install_snapshot_timeout: 5_000,
        max_payload_entries: 500,
        ..Default::default()
    }
    .validate()
    .map_err(Box::new)
}
