//! Table groups: a set of partitions, with their bounds and shards, that all tables of the group share.

mod compiled_function;

pub use compiled_function::{CompiledFunction, MovedKeys, PartitionKeys};

use crate::function::{
    BoundLiteral, Function, FunctionKind, HashPartition, ListPartition, NoPartition, RangePartition,
};
use crate::key::{KeyType, KeyValue};
use crate::model::{GroupId, KeyColumn, ShardId};
use crate::{Rejected, SameName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A validation message that says why a sharding function, key or key value is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSharding(pub(crate) String);

impl From<InvalidSharding> for Rejected {
    fn from(e: InvalidSharding) -> Self {
        Rejected::Invalid(e.0)
    }
}

/// Id of a partition within its table group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionId(pub u32);

/// The keys that belong to a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bounds {
    /// Hash partition: half-open ranges of slots.
    Slots(Vec<(u16, u16)>),
    /// Range partition: keys below this bound and at or above the previous partition's bound.
    Below(Vec<BoundLiteral>),
    /// List partition: the listed keys.
    Values(Vec<Vec<BoundLiteral>>),
    /// List partition: all keys that no other partition lists.
    Default,
}

/// The state of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionState {
    /// The partition's rows are stored only on its shard.
    #[default]
    Normal,
}

/// A subset of the rows of a group's tables, stored on one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Partition id.
    pub id: PartitionId,
    /// Partition name. Hash partitions are named p0, p1 and so on, as in MySQL.
    pub name: String,
    /// The keys that belong to the partition.
    pub bounds: Bounds,
    /// The shard that stores the partition.
    pub shard: ShardId,
    /// The partition's state.
    #[serde(default, skip_serializing_if = "PartitionState::is_normal")]
    pub state: PartitionState,
}

impl PartitionState {
    fn is_normal(&self) -> bool {
        *self == PartitionState::Normal
    }
}

/// The partitioning that colocated tables share: rows with equal sharding keys are on the same shard.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "StoredGroup")]
pub struct TableGroup {
    /// Group id; 0 until the catalog assigns one.
    pub id: GroupId,
    kind: FunctionKind,
    /// Key column types, each widened to its maximum so that tables with narrower types can share the group.
    key: Vec<KeyType>,
    /// Range partitions are in ascending order.
    partitions: Vec<Partition>,
    #[serde(skip)]
    compiled: CompiledFunction,
    /// The distinct shards that store a partition, in ascending order.
    #[serde(skip)]
    shards: Vec<ShardId>,
}

impl PartialEq for TableGroup {
    fn eq(&self, o: &Self) -> bool {
        self.id == o.id && self.is_placed_like(o)
    }
}

impl Eq for TableGroup {}

#[derive(Deserialize)]
struct StoredGroup {
    id: GroupId,
    kind: FunctionKind,
    key: Vec<KeyType>,
    partitions: Vec<Partition>,
}

impl TryFrom<StoredGroup> for TableGroup {
    type Error = InvalidSharding;
    fn try_from(g: StoredGroup) -> Result<Self, InvalidSharding> {
        TableGroup::new(g.id, g.kind, g.key, g.partitions)
    }
}

impl TableGroup {
    /// Builds a group. Fails if the partitions do not fit the key types or conflict with each other.
    pub fn new(
        id: GroupId,
        kind: FunctionKind,
        key: Vec<KeyType>,
        partitions: Vec<Partition>,
    ) -> Result<TableGroup, InvalidSharding> {
        let compiled = CompiledFunction::new(kind, &key, &partitions).map_err(InvalidSharding)?;
        let mut shards: Vec<_> = partitions.iter().map(|p| p.shard).collect();
        shards.sort_unstable();
        shards.dedup();
        Ok(TableGroup {
            id,
            kind,
            key,
            partitions,
            compiled,
            shards,
        })
    }

    /// Builds the group for a sharding function and key.
    pub(crate) fn of_function(
        id: GroupId,
        function: &Function,
        key: &[KeyColumn],
    ) -> Result<TableGroup, InvalidSharding> {
        let key = key.iter().map(|k| k.kind.widest()).collect();
        TableGroup::new(id, function.kind(), key, partitions(function))
    }

    /// Builds a group of the same kind and key types with other partitions, and numbers them.
    pub fn with_partitions(&self, mut all: Vec<Partition>) -> Result<TableGroup, InvalidSharding> {
        (1..).zip(&mut all).for_each(|(n, p)| p.id = PartitionId(n));
        TableGroup::new(GroupId(0), self.kind, self.key.clone(), all)
    }

    /// Returns the kind of the sharding function.
    pub fn kind(&self) -> FunctionKind {
        self.kind
    }

    /// Returns the partitions. [`CompiledFunction::partition`] returns indexes into this list.
    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// Returns the distinct shards that store a partition, in ascending order.
    pub fn shards(&self) -> &[ShardId] {
        &self.shards
    }

    /// Returns the compiled sharding function.
    pub fn compiled(&self) -> &CompiledFunction {
        &self.compiled
    }

    /// Returns true if both groups place equal keys identically, regardless of their ids.
    pub fn is_placed_like(&self, o: &TableGroup) -> bool {
        (self.kind, &self.key, &self.partitions) == (o.kind, &o.key, &o.partitions)
    }

    /// Returns the sharding function as a rule would specify it, without the names of hash partitions.
    pub fn function(&self) -> Function {
        let parts = self.partitions.iter();
        match self.kind {
            FunctionKind::Hash => Function::Hash(hash_parts(&self.partitions)),
            FunctionKind::Range => {
                let part = |p: &Partition| match &p.bounds {
                    Bounds::Below(upper) => Some(RangePartition {
                        name: p.name.clone(),
                        upper: upper.clone(),
                        shard: p.shard,
                    }),
                    _ => None,
                };
                Function::Range(parts.filter_map(part).collect())
            }
            FunctionKind::List => {
                let part = |p: &Partition| ListPartition {
                    name: p.name.clone(),
                    values: match &p.bounds {
                        Bounds::Values(v) => Some(v.clone()),
                        _ => None,
                    },
                    shard: p.shard,
                };
                Function::List(parts.map(part).collect())
            }
        }
    }
}

fn hash_parts(partitions: &[Partition]) -> Vec<HashPartition> {
    let ranges = |p: &Partition| match &p.bounds {
        Bounds::Slots(ranges) => ranges.iter().map(|r| (r.1, p.shard)).collect(),
        _ => Vec::new(),
    };
    let mut uppers: Vec<_> = partitions.iter().flat_map(ranges).collect();
    uppers.sort_unstable();
    uppers
        .into_iter()
        .map(|(upper_slot, shard)| HashPartition { upper_slot, shard })
        .collect()
}

fn partitions(function: &Function) -> Vec<Partition> {
    let parts: Vec<(String, Bounds, ShardId)> = match function {
        Function::Hash(parts) => {
            let froms = std::iter::once(0).chain(parts.iter().map(|p| p.upper_slot));
            let slots = froms.zip(parts).enumerate();
            slots
                .map(|(n, (from, p))| {
                    let range = (from, p.upper_slot);
                    (format!("p{n}"), Bounds::Slots(vec![range]), p.shard)
                })
                .collect()
        }
        Function::Range(parts) => parts
            .iter()
            .map(|p| (p.name.clone(), Bounds::Below(p.upper.clone()), p.shard))
            .collect(),
        Function::List(parts) => parts
            .iter()
            .map(|p| {
                let bounds = p.values.clone().map_or(Bounds::Default, Bounds::Values);
                (p.name.clone(), bounds, p.shard)
            })
            .collect(),
    };
    let numbered = (1..).zip(parts);
    numbered
        .map(|(n, (name, bounds, shard))| Partition {
            id: PartitionId(n),
            name,
            bounds,
            shard,
            state: PartitionState::Normal,
        })
        .collect()
}

/// The placement of a sharded table: its sharding key and its table group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Sharding {
    /// The sharding key.
    pub key: Vec<KeyColumn>,
    /// The table group, shared by its tables. Serialized as its id.
    #[serde(serialize_with = "serialize_id")]
    pub group: Arc<TableGroup>,
}

fn serialize_id<S: serde::Serializer>(group: &Arc<TableGroup>, s: S) -> Result<S::Ok, S::Error> {
    group.id.serialize(s)
}

impl Sharding {
    /// Builds a sharding with a new table group for `function`.
    pub fn new(
        key: Vec<KeyColumn>,
        function: Function,
        group: GroupId,
    ) -> Result<Self, InvalidSharding> {
        let group = TableGroup::of_function(group, &function, &key)?;
        let group = Arc::new(group);
        Ok(Self { key, group })
    }

    /// Builds a sharding in an existing group. Fails unless the key types hash and compare like the group's.
    pub fn in_group(key: Vec<KeyColumn>, group: Arc<TableGroup>) -> Result<Self, InvalidSharding> {
        let widest = key.iter().map(|k| k.kind.widest());
        if !widest.eq(group.key.iter().cloned()) {
            return Err(InvalidSharding("the sharding key types differ".into()));
        }
        Ok(Self { key, group })
    }

    /// Returns true if both tables store rows with equal keys on the same shard.
    pub fn is_placed_like(&self, other: &Sharding) -> bool {
        Arc::ptr_eq(&self.group, &other.group) || self.group.is_placed_like(&other.group)
    }

    /// Returns the position of a column in the sharding key, ignoring case.
    pub fn key_index(&self, column: &str) -> Option<usize> {
        self.key.iter().position(|k| k.name.is_name(column))
    }

    /// Returns the distinct shards that store a partition, in ascending order.
    pub fn shards(&self) -> &[ShardId] {
        self.group.shards()
    }

    /// Returns the shard for a complete key.
    pub fn shard(&self, key: &[KeyValue]) -> Result<ShardId, NoPartition> {
        self.group.compiled.shard(key)
    }
}

#[cfg(test)]
mod tests;
