//! The messages between clients and nodes of the metadata service, sent as JSON over HTTP.

use catalog::{Catalog, Command, PeerPort};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum time that a node holds a long poll for catalog updates.
pub const LONG_POLL_MS_MAX: u64 = 30_000;

/// The catalog updates after a given epoch. Both fields are empty if the long poll timed out.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CatalogUpdateResponse {
    /// The commands to apply, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Command>,
    /// The whole catalog, if incremental changes are not available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catalog: Option<Catalog>,
}

/// A proxy's heartbeat, which renews its lease.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Renew {
    /// The proxy's incarnation.
    pub incarnation: u64,
    /// The catalog epoch that all of the proxy's workers have reached.
    pub epoch: u64,
}

/// The response to [`Renew`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenewReply {
    /// The lease was renewed.
    Leased {
        /// Lease duration in milliseconds, counted from when the request was sent.
        lease_ms: u64,
        /// True if the proxy must drain its clients.
        #[serde(default)]
        draining: bool,
        /// The current generation of the sequence holders; `None` if no majority confirmed it.
        #[serde(default)]
        generation: Option<u64>,
    },
    /// The incarnation is fenced, and the proxy must register again.
    Fenced,
}

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Orders and commits changes.
    Leader,
    /// Replicates the log and votes.
    Follower,
    /// Replicates the log, but does not vote until it is promoted.
    Learner,
}

impl std::fmt::Display for MemberRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            MemberRole::Leader => "leader",
            MemberRole::Follower => "follower",
            MemberRole::Learner => "learner",
        })
    }
}

/// What a node reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeInfo {
    /// Software version.
    pub version: String,
    /// The highest catalog format that the node supports.
    pub format: u32,
    /// When the node's TLS certificate expires, in Unix milliseconds.
    pub certificate_expires_ms: Option<u64>,
}

/// A node of the service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    /// Node id.
    pub id: u64,
    /// Host and port.
    pub address: String,
    /// Raft role.
    pub role: MemberRole,
    /// Index of the last log entry that the node is known to have. Followers know only their own.
    pub log_index: Option<u64>,
    /// The node's last report, if the responding node has received one.
    #[serde(default)]
    pub info: Option<NodeInfo>,
}

/// The state of the Raft cluster as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterView {
    /// Id of the responding node.
    pub node: u64,
    /// Id of the leader, if there is one.
    pub leader: Option<u64>,
    /// The current Raft term.
    pub term: u64,
    /// Index of the last applied log entry.
    pub applied_index: Option<u64>,
    /// Epoch of the catalog.
    pub epoch: u64,
    /// All nodes.
    pub members: Vec<MemberView>,
    /// The report of the responding node.
    pub info: NodeInfo,
}

/// A change of the Raft membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberChange {
    /// Adds a node as a learner and replicates the state to it.
    Add {
        /// Node id.
        id: u64,
        /// Host and port.
        address: String,
    },
    /// Promotes a learner to a voter.
    Promote {
        /// Node id.
        id: u64,
    },
    /// Removes a node.
    Remove {
        /// Node id.
        id: u64,
    },
}

/// A registered proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProxyView {
    /// The proxy's incarnation.
    pub incarnation: u64,
    /// Proxy name.
    pub name: String,
    /// The address that clients connect to.
    pub address: String,
    /// Software version.
    pub version: String,
    /// Registration time, in Unix milliseconds.
    pub since_ms: u64,
    /// The last catalog epoch that the proxy acknowledged; unknown right after a leader change.
    pub epoch: Option<u64>,
    /// Time since the last heartbeat, in milliseconds.
    pub silent_ms: Option<u64>,
    /// True if the proxy accepts no new clients.
    pub draining: bool,
    /// The endpoint at which other proxies reach it, if any.
    #[serde(default)]
    pub peer: Option<PeerPort>,
    /// The proxy number that prefixes its session ids; 0 if the ids are unique only within the proxy.
    #[serde(default)]
    pub number: u16,
    /// True for a resharding worker, which never accepts clients.
    #[serde(default)]
    pub resharding_worker: bool,
}
