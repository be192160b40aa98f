//! Shards and their server instances.

use crate::Rejected;
use crate::model::ShardId;
use serde::{Deserialize, Serialize};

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

/// One server process of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Instance id.
    pub id: InstanceId,
    /// Host name or IP address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Primary or replica.
    pub role: Role,
    /// The availability zone; empty if not specified.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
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
    #[serde(default, skip_serializing_if = "is_first_term")]
    pub term: u16,
    /// The primary comes first; [`Shard::new`] and deserialization ensure this.
    instances: Vec<Instance>,
}

fn is_first_term(term: &u16) -> bool {
    *term == 0
}

impl Shard {
    /// Builds a shard that has only a primary.
    pub fn new(id: ShardId, name: &str, primary: InstanceId, (host, port): (&str, u16)) -> Shard {
        let primary = Instance {
            id: primary,
            host: host.to_string(),
            port,
            role: Role::Primary,
            zone: String::new(),
        };
        Shard {
            id,
            name: name.to_string(),
            disabled: false,
            term: 0,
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

    /// Sets the primary's address. A new address starts a new term.
    pub(crate) fn move_primary(&mut self, host: &str, port: u16) {
        let primary = &mut self.instances[0];
        if primary.address() != (host, port) {
            self.term = self.term.wrapping_add(1);
        }
        (primary.host, primary.port) = (host.to_string(), port);
    }
}

impl Instance {
    /// Returns the host and port.
    pub fn address(&self) -> (&str, u16) {
        (&self.host, self.port)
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
    instances: Vec<Instance>,
}

impl TryFrom<StoredShard> for Shard {
    type Error = Rejected;

    fn try_from(s: StoredShard) -> Result<Shard, Rejected> {
        let mut instances = s.instances;
        // The sort is stable, so replicas keep their order.
        instances.sort_by_key(|i| i.role != Role::Primary);
        match instances.iter().filter(|i| i.role == Role::Primary).count() {
            1 => Ok(Shard {
                id: s.id,
                name: s.name,
                disabled: s.disabled,
                term: s.term,
                instances,
            }),
            n => Err(Rejected::Invalid(format!(
                "shard {} has {n} primaries instead of one",
                s.name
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
            format!(r#"{{"id":{id},"host":"h{id}","port":1,"role":"{role}","zone":"z"}}"#)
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
