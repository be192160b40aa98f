//! The operators that send a statement unchanged to one shard or to several.

use crate::bind::explain::Explanation;
use crate::bind::node::{Node, Properties, Steps};
use crate::plan::Shards;
use crate::plan::select::strategy::Strategy;
use catalog::ShardId;

/// A statement that each of several shards runs unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScatterRoute {
    /// The shards that run the statement.
    pub shards: Shards,
    /// How their responses combine.
    pub effect: ScatterEffect,
}

/// What a scattered statement does on its shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScatterEffect {
    /// The shards' rows are concatenated.
    Read,
    /// Each shard modifies its own rows; the statement is atomic.
    Write,
    /// Like `Write`, between two reads of the rows' global keys.
    TrackedWrite,
    /// Every shard runs the same write; affected rows are counted once.
    Replicate,
    /// Every shard locks the same rows, and the first shard returns the result.
    Lock,
}

impl Node for ScatterRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: match self.effect {
                ScatterEffect::Read => "scatter",
                ScatterEffect::TrackedWrite if self.shards.len() == 1 => "single shard",
                ScatterEffect::Write | ScatterEffect::TrackedWrite => "write",
                ScatterEffect::Replicate => "replicate",
                ScatterEffect::Lock => "lock all shards",
            },
            shards: &self.shards,
            strategy: (self.effect == ScatterEffect::TrackedWrite)
                .then_some(Strategy::TrackedWrite),
            only_streams: self.effect == ScatterEffect::Read,
            is_replicated: matches!(self.effect, ScatterEffect::Replicate | ScatterEffect::Lock),
            steps: match self.effect {
                ScatterEffect::Read => Steps::Statement,
                _ => Steps::Internal,
            },
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        match self.effect {
            ScatterEffect::Read => out.put("merge", "concatenate the shards' rows"),
            ScatterEffect::Write => out.put("effect", "each shard writes its own rows, atomically"),
            ScatterEffect::Replicate => {
                out.put("effect", "the same write on every shard, counted once")
            }
            ScatterEffect::TrackedWrite => {
                if let Some(change) = out.query.and_then(|f| f.tracked_change()) {
                    out.global_keys(&change.keys, !change.deletes);
                }
            }
            ScatterEffect::Lock => {}
        }
    }
}

impl Node for ShardId {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "single shard",
            shards: std::slice::from_ref(self),
            ..Properties::default()
        }
    }
}

/// A statement for which every shard returns the same result.
pub(super) struct AnyShard;

impl Node for AnyShard {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "any shard",
            ..Properties::default()
        }
    }
}
