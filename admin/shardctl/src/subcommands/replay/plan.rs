//! What the output of EXPLAIN SHARD tells about a statement.

use super::comparison::ReplayFailure;
use std::collections::BTreeSet;

/// The summary of a statement's plan.
#[derive(Default)]
pub(super) struct ExplainedPlan {
    /// The name of the root operator.
    pub kind: String,
    pub shards: BTreeSet<String>,
    pub tables: Vec<String>,
    /// The error that the statement would get.
    pub error: Option<ReplayFailure>,
}

impl ExplainedPlan {
    /// Takes a row. The items of child operators are indented.
    pub(super) fn add(&mut self, item: &str, value: &str) {
        let shards = match item.trim_start() {
            "shards" | "gather shard" => Some(value),
            "fetch" => value
                .split_once(" from ")
                .and_then(|(_, rest)| rest.split(':').next()),
            other => other.strip_prefix("rows on "),
        };
        if let Some(shards) = shards {
            self.shards.extend(shards.split(", ").map(String::from));
        }
        match item {
            "kind" => self.kind = value.into(),
            "table" => self
                .tables
                .extend(value.rsplit_once(" (").map(|(name, _)| name.to_string())),
            "error" => {
                self.error = Some(ReplayFailure {
                    code: value.split(' ').next().and_then(|code| code.parse().ok()),
                    message: value
                        .split_once("): ")
                        .map_or(value, |(_, message)| message)
                        .into(),
                });
            }
            _ => {}
        }
    }

    pub(super) fn shard_count(&self) -> usize {
        if self.kind == "any shard" {
            1
        } else {
            self.shards.len()
        }
    }
}
