//! Shards and their server instances.

use crate::Rejected;
use crate::job::JobId;
use crate::model::ShardId;
use crate::replication::ReplicaVerification;
use crate::replication::{FailoverMode, PrimaryChange, PrimaryChangeOutcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Instance id. It is unique in the catalog and does not change with the instance's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct InstanceId(pub u32);

/// The role of an instance in its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Accepts writes. Each shard has exactly one primary.
    Primary,
    /// Replicates from the primary.
    Replica,
}

impl Role {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Replica => "replica",
        }
    }
}

/// Whether a replica takes part in its shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InstanceState {
    /// The primary, or a replica that replicates from it or should.
    #[default]
    Active,
    /// A job copies the shard's data to the instance.
    Provisioning {
        /// Job id.
        job: JobId,
        /// The incarnation that runs the job; 0 if none does.
        owner: u64,
        /// True if the job waits for an operator to resume it.
        #[serde(default, skip_serializing_if = "is_default")]
        paused: bool,
        /// True if the instance's data was found to differ, so that only the primary is to be trusted.
        #[serde(default, skip_serializing_if = "is_default")]
        needs_primary: bool,
    },
    /// The instance has transactions that the primary lacks. It is not used until it is rebuilt.
    Quarantined {
        /// The errant GTIDs.
        errant: String,
    },
    /// The instance's data may differ from the primary's although its GTIDs do not show that. Only a rebuild
    /// ends this state.
    Diverged {
        /// What has happened.
        why: String,
        /// True if it may have acknowledged commits that the primary lacks.
        may_hold_only_copy: bool,
    },
    /// The instance is removed as soon as no commit depends on it.
    Leaving,
}

impl InstanceState {
    /// Returns the name that users see.
    pub fn name(&self) -> &'static str {
        match self {
            InstanceState::Active => "active",
            InstanceState::Provisioning { .. } => "provisioning",
            InstanceState::Quarantined { .. } => "quarantined",
            InstanceState::Diverged { .. } => "diverged",
            InstanceState::Leaving => "leaving",
        }
    }
}

/// One server process of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Instance id.
    pub id: InstanceId,
    /// The name used in commands and messages, unique in the catalog: `s1-2`, for example.
    pub name: String,
    /// Host name or IP address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Primary or replica.
    pub role: Role,
    /// The availability zone; empty if not specified.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Whether the instance takes part in its shard.
    #[serde(default, skip_serializing_if = "is_default")]
    pub state: InstanceState,
    /// True if the replica may acknowledge semi-synchronous commits. It is set before the replica does, and
    /// cleared after it no longer can, so every acknowledged commit is on one of these replicas.
    #[serde(default, skip_serializing_if = "is_default")]
    pub acknowledges: bool,
    /// The comparisons of the replica's rows with the primary's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verification: ReplicaVerification,
}

/// What the catalog knows of a PostgreSQL shard besides the address of its primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresServers {
    /// The PostgreSQL database whose schemas are the cluster's databases.
    pub database: String,
    /// Every host and port that may become the primary.
    pub hosts: Vec<(String, u16)>,
    /// True if the primary was last seen to wait for a standby at every commit.
    pub is_synchronous: bool,
}

/// A PostgreSQL shard to add or update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresShard {
    /// Shard name.
    pub name: String,
    /// Host and port of the primary.
    pub primary: (String, u16),
    /// The database and the other hosts.
    pub servers: PostgresServers,
}

impl PostgresShard {
    pub(crate) fn audit_text(&self) -> String {
        let name = &self.name;
        let (host, port) = &self.primary;
        let commit_mode = if self.servers.is_synchronous {
            "synchronous"
        } else {
            "not synchronous"
        };
        format!(
            "set the primary of PostgreSQL shard {name} to {host}:{port}; its commits are {commit_mode}"
        )
    }
}

/// A replica set that stores part of the data: a primary and its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredShard")]
pub struct Shard {
    /// Shard id.
    pub id: ShardId,
    /// The name used in sharding rules and messages.
    pub name: String,
    /// True if no new databases or unsharded tables are placed on the shard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// How many times the primary has been replaced. Wraps around.
    #[serde(default, skip_serializing_if = "is_default")]
    pub term: u16,
    /// The state of replication and failover.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replication: ReplicationState,
    /// Set for a PostgreSQL shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres: Option<PostgresServers>,
    /// The primary comes first; [`Shard::new`] and deserialization ensure this.
    pub(crate) instances: Vec<Instance>,
}

/// The part of a shard that changes through [`crate::replication`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationState {
    /// Increases with every replication step.
    pub version: u64,
    /// Who replaces a failed primary.
    pub failover: FailoverMode,
    /// True if the primary carries a term marker, which every new connection verifies.
    pub is_marked: bool,
    /// The failover or switchover in progress.
    pub change: Option<PrimaryChange>,
    /// How the last failover or switchover ended.
    pub last_outcome: Option<PrimaryChangeOutcome>,
    /// When the last automatic failover that replaced the primary began, in Unix milliseconds.
    pub last_failover_ms: u64,
    /// The `server_uuid`, or on MariaDB the `server_id`, of primaries that were replaced without loss. Their
    /// errant transactions were never acknowledged. Kept until all instances have rejoined.
    #[serde(skip_serializing_if = "is_default")]
    pub failed_primaries: BTreeSet<String>,
    /// True if the primary of this term was seen to commit without flushing its logs.
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_durability: bool,
    /// True if the primary was seen with a closed binlog, so that it may have changes that no replica gets.
    #[serde(skip_serializing_if = "is_default")]
    pub has_binlog_gap: bool,
    /// How often all replicas were given up because they could not follow the primary's binlog.
    #[serde(skip_serializing_if = "is_default")]
    pub binlog_generation: u32,
    /// How often an instance was found to have other data than its GTIDs say. An earlier backup may have that
    /// data, or lack commits that no binlog has.
    #[serde(skip_serializing_if = "is_default")]
    pub divergences: u32,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Shard {
    /// Builds a shard that has only a primary.
    pub fn new(id: ShardId, name: &str, primary: InstanceId, host: &str, port: u16) -> Shard {
        let primary = Instance {
            id: primary,
            name: format!("{name}-1"),
            host: host.to_string(),
            port,
            role: Role::Primary,
            zone: String::new(),
            state: InstanceState::Active,
            acknowledges: false,
            verification: ReplicaVerification::default(),
        };
        Shard {
            id,
            name: name.to_string(),
            disabled: false,
            term: 0,
            replication: ReplicationState::default(),
            postgres: None,
            instances: vec![primary],
        }
    }

    /// Returns the primary.
    pub fn primary(&self) -> &Instance {
        &self.instances[0]
    }

    /// Returns all instances, the primary first.
    pub fn instances(&self) -> &[Instance] {
        &self.instances
    }

    /// Returns all instances but the primary, whatever their state.
    pub fn replicas(&self) -> &[Instance] {
        &self.instances[1..]
    }

    /// Returns the replicas that may acknowledge commits.
    pub fn acknowledgers(&self) -> impl Iterator<Item = &Instance> + Clone {
        self.replicas().iter().filter(|r| r.acknowledges)
    }

    /// Looks up an instance by id.
    pub fn instance(&self, id: InstanceId) -> Option<&Instance> {
        self.instances.iter().find(|i| i.id == id)
    }

    /// Sets the primary's address. A new address starts a new term.
    pub(crate) fn move_primary(&mut self, host: &str, port: u16) {
        let primary = &mut self.instances[0];
        if primary.address() != (host, port) {
            self.term = self.term.wrapping_add(1);
        }
        primary.host = host.to_string();
        primary.port = port;
    }
}

impl Instance {
    /// Returns the host and port.
    pub fn address(&self) -> (&str, u16) {
        (&self.host, self.port)
    }

    /// Returns true unless the instance is being provisioned or removed, or is quarantined.
    pub fn is_active(&self) -> bool {
        self.state == InstanceState::Active
    }
}

/// A deserialized shard whose instances have not been validated yet.
#[derive(Deserialize)]
struct StoredShard {
    id: ShardId,
    name: String,
    #[serde(default)]
    disabled: bool,
    #[serde(default)]
    term: u16,
    #[serde(default)]
    replication: ReplicationState,
    #[serde(default)]
    postgres: Option<PostgresServers>,
    instances: Vec<Instance>,
}

impl TryFrom<StoredShard> for Shard {
    type Error = Rejected;

    fn try_from(shard: StoredShard) -> Result<Shard, Rejected> {
        let mut instances = shard.instances;
        // The sort is stable, so replicas keep their order.
        instances.sort_by_key(|i| i.role != Role::Primary);
        match instances.iter().filter(|i| i.role == Role::Primary).count() {
            1 => Ok(Shard {
                id: shard.id,
                name: shard.name,
                disabled: shard.disabled,
                term: shard.term,
                replication: shard.replication,
                postgres: shard.postgres,
                instances,
            }),
            n => Err(Rejected::Invalid(format!(
                "shard {} has {n} primaries instead of one",
                shard.name
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Shard, String> {
        serde_json::from_str(json).map_err(|e| e.to_string())
    }

    #[test]
    fn there_is_exactly_one_primary_and_it_comes_first() {
        let instance = |id: u32, role: &str| {
            format!(
                r#"{{"id":{id},"name":"i","host":"h{id}","port":1,"role":"{role}","zone":"z"}}"#
            )
        };
        let shard = |list: &[String]| {
            let list = list.join(",");
            read(&format!(r#"{{"id":1,"name":"s1","instances":[{list}]}}"#))
        };
        let s = shard(&[instance(7, "replica"), instance(5, "primary")]).unwrap();
        assert_eq!(s.primary().host, "h5");
        assert_eq!(s.instances()[1].zone, "z");
        for bad in [
            vec![],
            vec![instance(1, "replica")],
            vec![instance(1, "primary"), instance(2, "primary")],
        ] {
            assert!(shard(&bad).unwrap_err().contains("instead of one"));
        }
    }
}
