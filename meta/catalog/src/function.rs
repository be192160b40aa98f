//! Sharding functions as sharding rules specify them: partitions with their bounds and shards. A table group
//! is built from a function, and proposals describe a group by its function.

use crate::hash_slot::even_uppers;
use crate::key::KeyValue;
use crate::model::ShardId;
use serde::{Deserialize, Serialize};

/// A range bound or list value, as written in the sharding rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BoundLiteral {
    /// NULL (lists only).
    Null,
    /// A numeric literal.
    Number(String),
    /// A string literal.
    Text(String),
    /// MAXVALUE (ranges only).
    MaxValue,
}

/// A range bound that can be compared with key values. NULL sorts lowest and MAXVALUE highest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RangeBound {
    /// A key value.
    Value(KeyValue),
    /// MAXVALUE.
    MaxValue,
}

/// A hash partition: the slots from the previous partition's `upper_slot` up to, but excluding, its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashPartition {
    /// Exclusive upper bound of the partition's slots.
    pub upper_slot: u16,
    /// The shard that stores the partition.
    pub shard: ShardId,
}

/// A range partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangePartition {
    /// Partition name.
    pub name: String,
    /// Exclusive upper bound.
    pub upper: Vec<BoundLiteral>,
    /// The shard that stores the partition.
    pub shard: ShardId,
}

/// A list partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPartition {
    /// Partition name.
    pub name: String,
    /// The listed keys; `None` for the DEFAULT partition.
    pub values: Option<Vec<Vec<BoundLiteral>>>,
    /// The shard that stores the partition.
    pub shard: ShardId,
}

/// The kind of a sharding function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FunctionKind {
    /// Partitions by the CRC32 of the key's canonical text.
    Hash,
    /// Partitions by key ranges.
    Range,
    /// Partitions by lists of key values.
    List,
}

impl FunctionKind {
    /// Returns `hash`, `range` or `list`.
    pub fn name(self) -> &'static str {
        match self {
            FunctionKind::Hash => "hash",
            FunctionKind::Range => "range",
            FunctionKind::List => "list",
        }
    }
}

/// A sharding function, which maps keys to partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Function {
    /// CRC32 of the canonical text, in ascending slot ranges.
    Hash(Vec<HashPartition>),
    /// Half-open key ranges in ascending order.
    Range(Vec<RangePartition>),
    /// Lists of key values.
    List(Vec<ListPartition>),
}

/// No partition accepts the value (MySQL's ER_NO_PARTITION_FOR_GIVEN_VALUE, 1526).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no partition for this value of the sharding key")]
pub struct NoPartition;

impl Function {
    /// Builds a hash function that divides the slots evenly among `shards`.
    pub fn even_hash(shards: &[ShardId]) -> Function {
        let uppers = even_uppers(shards.len());
        let parts = uppers.into_iter().zip(shards);
        Function::Hash(
            parts
                .map(|(upper_slot, &shard)| HashPartition { upper_slot, shard })
                .collect(),
        )
    }

    /// Returns the kind of the function.
    pub fn kind(&self) -> FunctionKind {
        match self {
            Function::Hash(_) => FunctionKind::Hash,
            Function::Range(_) => FunctionKind::Range,
            Function::List(_) => FunctionKind::List,
        }
    }
}
