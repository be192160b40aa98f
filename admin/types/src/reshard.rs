//! Redistributions, as the admin port asks for and shows them.

use catalog::DayWindow;
use catalog::reshard::{Goal, ReshardLimits, TableProgress};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

fn one_or_several<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Names {
        One(String),
        Several(Vec<String>),
    }
    Ok(match Names::deserialize(from)? {
        Names::One(name) => vec![name],
        Names::Several(names) => names,
    })
}

/// What is to move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ReshardWhat {
    /// Sharded tables are spread evenly over all shards that are enabled.
    Spread {
        /// Only the table group of this table, `database.table`.
        #[serde(default)]
        table: Option<String>,
        /// Partitions of ranges and lists count by the statements on them, not each as one.
        #[serde(default)]
        by_load: bool,
        /// They count by their bytes.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_size: bool,
    },
    /// Every row leaves some shards.
    Drain {
        /// Their names; earlier versions had one `shard`.
        #[serde(alias = "shard", deserialize_with = "one_or_several")]
        shards: Vec<String>,
    },
    /// A shard that has no rows of its own any more leaves the cluster.
    Remove {
        /// Its name.
        shard: String,
    },
    /// One partition of a table group goes to another shard.
    Move {
        /// A table of the group, `database.table`.
        table: String,
        /// The partition.
        partition: String,
        /// Name of the shard.
        shard: String,
    },
    /// Hash slots of a table group go to another shard.
    Slots {
        /// A table of the group, `database.table`.
        table: String,
        /// The first slot, counted from 0.
        first: u16,
        /// The last one that moves.
        last: u16,
        /// Name of the shard.
        shard: String,
    },
    /// The rows of one sharding key of a table group go to another shard.
    Key {
        /// A table of the group, `database.table`.
        table: String,
        /// Its value, without quotes; those of several columns with commas between.
        key: String,
        /// Name of the shard.
        shard: String,
    },
    /// Tables, with those of their groups, get other rules; foreign keys between them go with them.
    Rules {
        /// Tables and rules.
        tables: Vec<TableRule>,
    },
}

impl ReshardWhat {
    /// The tables that it names.
    pub(crate) fn tables_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Spread { table, .. } => table.iter_mut().collect(),
            Self::Move { table, .. } | Self::Slots { table, .. } | Self::Key { table, .. } => {
                vec![table]
            }
            Self::Rules { tables } => tables.iter_mut().map(|rule| &mut rule.table).collect(),
            Self::Drain { .. } | Self::Remove { .. } => Vec::new(),
        }
    }
}

/// A table and the rule that it is to have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableRule {
    /// The table, `database.table`.
    pub table: String,
    /// What would follow SHARD BY, `SINGLE ON s1` and `REFERENCE` among it.
    pub clause: String,
}

/// What a DBA has to decide of tables that change the kind of server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GuestChoices {
    /// Collations that the other kind lacks, and those that texts get instead.
    pub collations: BTreeMap<String, String>,
    /// Tables may go to a guest, where the proxies do not serve them.
    pub to_guest: bool,
}

impl GuestChoices {
    /// True if nothing was chosen.
    pub fn is_empty(&self) -> bool {
        *self == GuestChoices::default()
    }
}

/// Other limits; what is not given stays.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitChange {
    /// Copying and switching stop, or go on.
    pub paused: Option<bool>,
    /// See [`ReshardLimits::rows_per_second`].
    pub rows_per_second: Option<u64>,
    /// See [`ReshardLimits::threads_running_max`].
    pub threads_running_max: Option<u32>,
    /// See [`ReshardLimits::replica_lag_s_max`].
    pub replica_lag_s_max: Option<u32>,
    /// See [`ReshardLimits::commit_ms_max`].
    pub commit_ms_max: Option<u32>,
    /// See [`ReshardLimits::work_percent_max`].
    pub work_percent_max: Option<u8>,
    /// See [`ReshardLimits::streams_max`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams_max: Option<u16>,
    /// See [`ReshardLimits::pause_ms_max`].
    pub pause_ms_max: Option<u32>,
    /// See [`ReshardLimits::way_back_s`].
    pub way_back_s: Option<u64>,
    /// See [`ReshardLimits::transaction_s_max`].
    pub transaction_s_max: Option<u32>,
    /// See [`ReshardLimits::between`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub between: Option<DayWindow>,
}

impl LimitChange {
    /// These limits with the change.
    pub fn on(&self, limits: &ReshardLimits) -> ReshardLimits {
        ReshardLimits {
            paused: self.paused.unwrap_or(limits.paused),
            rows_per_second: self.rows_per_second.unwrap_or(limits.rows_per_second),
            threads_running_max: self
                .threads_running_max
                .unwrap_or(limits.threads_running_max),
            replica_lag_s_max: self.replica_lag_s_max.unwrap_or(limits.replica_lag_s_max),
            commit_ms_max: self.commit_ms_max.unwrap_or(limits.commit_ms_max),
            work_percent_max: self.work_percent_max.unwrap_or(limits.work_percent_max),
            streams_max: self.streams_max.unwrap_or(limits.streams_max),
            pause_ms_max: self.pause_ms_max.unwrap_or(limits.pause_ms_max),
            way_back_s: self.way_back_s.unwrap_or(limits.way_back_s),
            transaction_s_max: self.transaction_s_max.unwrap_or(limits.transaction_s_max),
            between: self.between.unwrap_or(limits.between),
        }
    }
}

/// How the load and the bytes of a table group are spread.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshardAdvice {
    /// Its tables.
    pub tables: String,
    /// The share of each shard.
    pub shards: Vec<ShardShare>,
    /// Partitions that had better be elsewhere.
    pub moves: Vec<AdvisedMove>,
    /// What there is to say of its load.
    pub note: String,
    /// A shard has much more of its bytes than its share.
    #[serde(default)]
    pub is_uneven_in_size: bool,
}

/// What a shard has of a table group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardShare {
    /// Its name.
    pub shard: String,
    /// Statements since the proxies have started, about.
    pub statements: u64,
    /// What it would have had after the moves.
    pub after: u64,
    /// Rows and indexes, as its server estimates them; `None` if that has not answered.
    #[serde(default)]
    pub bytes: Option<u64>,
}

/// A partition that had better be on another shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvisedMove {
    /// The partition.
    pub partition: String,
    /// That shard.
    pub shard: String,
}

/// A redistribution.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReshardView {
    /// Its number.
    pub job: u64,
    /// What was asked for.
    pub text: String,
    /// `copying`, `held`, `switched`, `held_back` or `ending`.
    pub phase: String,
    /// What it does, in words.
    pub stage: String,
    /// True if it brings the reference tables to a new shard.
    #[serde(default)]
    pub joins: bool,
    /// How far it is to go by itself.
    pub goal: Goal,
    /// How fast, and how patiently.
    pub limits: ReshardLimits,
    /// The proxy that drives it; empty while nobody does.
    pub driver: String,
    /// Its tables, and how far they are.
    pub tables: Vec<TableProgress>,
    /// Rows copied in a second, lately.
    pub rows_per_second: u64,
    /// How old the oldest change is that is not copied yet, in milliseconds.
    pub lag_ms: u64,
    /// For how long statements waited for the switch, in milliseconds.
    pub pause_ms: Option<u64>,
    /// Attempts to switch that were given up.
    pub attempts_given_up: u32,
    /// Connections that were ended because their transactions kept it waiting.
    #[serde(default)]
    pub transactions_ended: u32,
    /// What stands in the way, or went wrong last.
    pub trouble: String,
}

impl ReshardView {
    /// True once the new copies serve.
    pub fn is_switched(&self) -> bool {
        self.phase == "switched"
    }

    /// Rows copied, and about how many there are.
    pub fn rows(&self) -> (u64, u64) {
        let copied = self.tables.iter().map(|t| t.copied).sum();
        let total: u64 = self.tables.iter().map(|t| t.total).sum();
        (copied, total.max(copied))
    }
}
