//! Column definitions of the virtual tables in the `shardwright` database.

use ColumnKind::{Number, Text, Timestamp};
use router::analyze::system_tables::virtual_tables::VirtualTable;

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnKind {
    Text,
    Number,
    Timestamp,
}

impl ColumnKind {
    /// Returns the type as a server describes it.
    pub(crate) fn sql_type(self) -> &'static str {
        match self {
            Text => "longtext",
            Number => "bigint(20) unsigned",
            Timestamp => "datetime(3)",
        }
    }

    /// Returns a NULL expression of this type.
    pub(crate) fn null(self) -> &'static str {
        match self {
            Text => "CAST(NULL AS CHAR)",
            Number => "CAST(NULL AS UNSIGNED)",
            Timestamp => "CAST(NULL AS DATETIME(3))",
        }
    }
}

/// Column names and types, in order.
pub(crate) type Columns = &'static [(&'static str, ColumnKind)];

const DIGESTS: Columns = &[
    ("digest", Text),
    ("db", Text),
    ("statement", Text),
    ("count", Number),
    ("errors", Number),
    ("total_us", Number),
    ("mean_us", Number),
    ("p95_us", Number),
    ("max_us", Number),
    ("wait_us", Number),
    ("client_us", Number),
    ("merge_us", Number),
    ("rows_sent", Number),
    ("rows_changed", Number),
    ("bytes", Number),
    ("shards", Text),
    ("first_seen", Timestamp),
    ("last_seen", Timestamp),
];
const SLOW_LOG: Columns = &[
    ("ended", Timestamp),
    ("proxy", Text),
    ("session", Number),
    ("user", Text),
    ("host", Text),
    ("db", Text),
    ("digest", Text),
    ("statement", Text),
    ("total_us", Number),
    ("wait_us", Number),
    ("client_us", Number),
    ("merge_us", Number),
    ("rows_sent", Number),
    ("rows_changed", Number),
    ("bytes", Number),
    ("error", Number),
    ("shards", Text),
    ("waited_for", Text),
    ("gid", Text),
    ("cause", Text),
];
const SESSIONS: Columns = &[
    ("proxy", Text),
    ("id", Number),
    ("user", Text),
    ("host", Text),
    ("db", Text),
    ("command", Text),
    ("seconds", Number),
    ("statement", Text),
    ("in_transaction", Number),
    ("pinned", Text),
];
const SHARDS: Columns = &[
    ("shard", Text),
    ("host", Text),
    ("port", Number),
    ("up", Number),
    ("version", Text),
    ("error", Text),
    ("disabled", Number),
];
const INSTANCES: Columns = &[
    ("shard", Text),
    ("role", Text),
    ("host", Text),
    ("port", Number),
    ("zone", Text),
    ("name", Text),
    ("state", Text),
    ("up", Number),
    ("replicating", Number),
    ("semi_sync", Text),
    ("lag_ms", Number),
];
const POOLS: Columns = &[
    ("proxy", Text),
    ("shard", Text),
    ("leased", Number),
    ("pipelined", Number),
    ("idle", Number),
    ("waiting", Number),
];
const PARTITIONS: Columns = &[
    ("db", Text),
    ("table_name", Text),
    ("table_group", Number),
    ("partition_name", Text),
    ("shard", Text),
    ("group_reads", Number),
    ("group_writes", Number),
    ("group_rows", Number),
    ("shard_rows", Number),
    ("shard_bytes", Number),
];
const GLOBAL_TRANSACTIONS: Columns = &[
    ("gid", Text),
    ("coordinator", Text),
    ("shard", Text),
    ("age_ms", Number),
    ("state", Text),
];
const JOBS: Columns = &[
    ("job", Number),
    ("objects", Text),
    ("statement", Text),
    ("shard", Text),
    ("progress", Text),
];
const SETTINGS: Columns = &[
    ("name", Text),
    ("value", Text),
    ("default_value", Text),
    ("help", Text),
];
const AUDIT: Columns = &[
    ("number", Number),
    ("changed", Timestamp),
    ("who", Text),
    ("what", Text),
    ("epoch", Number),
];
const TRAFFIC_RULES: Columns = &[
    ("rule", Number),
    ("whose", Text),
    ("effect", Text),
    ("reason", Text),
    ("until", Timestamp),
    ("hits_here", Number),
];

/// Returns the columns of a virtual table.
pub(crate) fn of(table: VirtualTable) -> Columns {
    match table {
        VirtualTable::Digests => DIGESTS,
        VirtualTable::SlowLog => SLOW_LOG,
        VirtualTable::Sessions => SESSIONS,
        VirtualTable::Shards => SHARDS,
        VirtualTable::Instances => INSTANCES,
        VirtualTable::Pools => POOLS,
        VirtualTable::Partitions => PARTITIONS,
        VirtualTable::GlobalTransactions => GLOBAL_TRANSACTIONS,
        VirtualTable::Jobs => JOBS,
        VirtualTable::Settings => SETTINGS,
        VirtualTable::Audit => AUDIT,
        VirtualTable::TrafficRules => TRAFFIC_RULES,
    }
}
