//! Finds the virtual tables of the database `shardwright` in a query. They are served from the proxies'
//! state.

use super::{SystemTableName, find_names};
use crate::parse::tokens::is_word;
use catalog::Catalog;
use catalog::user::VIRTUAL_DATABASE;
use sql::lexer::Token;

/// A virtual table of the database `shardwright`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VirtualTable {
    /// Statistics per statement digest.
    Digests,
    /// The slow query log.
    SlowLog,
    /// Client sessions.
    Sessions,
    /// Shards and their health.
    Shards,
    /// The servers of each shard.
    Instances,
    /// The connection pools from each proxy to each shard.
    Pools,
    /// Partitions and their shards.
    Partitions,
    /// Unresolved branches of distributed transactions.
    GlobalTransactions,
    /// Jobs in progress.
    Jobs,
    /// Cluster settings.
    Settings,
    /// The audit log.
    Audit,
    /// Rules that block or throttle statements.
    TrafficRules,
}

impl VirtualTable {
    /// All virtual tables.
    pub const ALL: [VirtualTable; 12] = [
        VirtualTable::Digests,
        VirtualTable::SlowLog,
        VirtualTable::Sessions,
        VirtualTable::Shards,
        VirtualTable::Instances,
        VirtualTable::Pools,
        VirtualTable::Partitions,
        VirtualTable::GlobalTransactions,
        VirtualTable::Jobs,
        VirtualTable::Settings,
        VirtualTable::Audit,
        VirtualTable::TrafficRules,
    ];

    /// The unqualified table name.
    pub fn name(self) -> &'static str {
        match self {
            VirtualTable::Digests => "digests",
            VirtualTable::SlowLog => "slow_log",
            VirtualTable::Sessions => "sessions",
            VirtualTable::Shards => "shards",
            VirtualTable::Instances => "instances",
            VirtualTable::Pools => "pools",
            VirtualTable::Partitions => "partitions",
            VirtualTable::GlobalTransactions => "global_transactions",
            VirtualTable::Jobs => "jobs",
            VirtualTable::Settings => "settings",
            VirtualTable::Audit => "audit",
            VirtualTable::TrafficRules => "traffic_rules",
        }
    }
}

/// SHOW TABLES, SHOW COLUMNS or DESCRIBE in the virtual database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VirtualListing {
    /// The table whose columns are listed; `None` for the list of tables.
    pub columns_of: Option<VirtualTable>,
    /// FULL: show additional columns.
    pub full: bool,
    /// Token index of LIKE or WHERE, or the token count if there is neither.
    pub condition: usize,
}

/// A reference to a virtual table in a query.
pub type VirtualName = SystemTableName<VirtualTable>;

/// True if `database` is the virtual database. A real database of that name, created before the name was
/// reserved, takes precedence.
pub fn is_own(catalog: &Catalog, database: &str) -> bool {
    database.eq_ignore_ascii_case(VIRTUAL_DATABASE)
        && !catalog.databases.contains_key(VIRTUAL_DATABASE)
}

/// True if a statement may call DATABASE() or SCHEMA().
pub(crate) fn reads_current_database(text: &[u8], tokens: &[Token]) -> bool {
    let asks = |t: &Token| is_word(text, *t, b"DATABASE") || is_word(text, *t, b"SCHEMA");
    tokens.iter().any(asks)
}

/// Looks up a virtual table by name.
pub(crate) fn table(name: &str) -> Option<VirtualTable> {
    VirtualTable::ALL.into_iter().find(|t| name == t.name())
}

/// All references to virtual tables in a query; empty unless at least one is a row source. `is_current` says
/// whether `shardwright` is the current database.
pub(crate) fn find(
    catalog: &Catalog,
    is_current: bool,
    text: &[u8],
    tokens: &[Token],
) -> Vec<VirtualName> {
    if !is_own(catalog, VIRTUAL_DATABASE) {
        return Vec::new();
    }
    let database = is_current.then_some(VIRTUAL_DATABASE);
    find_names(database, VIRTUAL_DATABASE, text, tokens, table)
}
