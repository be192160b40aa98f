//! Reads what the checks need to know about a server. Changes nothing on it.

use crate::connection::PROBE_TIMEOUT;
use catalog::Instance;
use errors::number::{
    ER_BAD_DB_ERROR, ER_DBACCESS_DENIED_ERROR, ER_NO_SUCH_TABLE, ER_SPECIFIC_ACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
};
use futures_util::future::join_all;
use instance::{InstanceConn, InstanceError, InstanceLogin, NamedValues};
use shard::{GtidSet, ServerDefaults};
use std::collections::BTreeMap;

/// Unknown database, unknown table, and three kinds of missing privilege, which the checks report.
const ABSENT_OR_DENIED: [u16; 5] = [
    ER_BAD_DB_ERROR,
    ER_NO_SUCH_TABLE,
    ER_DBACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
    ER_SPECIFIC_ACCESS_DENIED_ERROR,
];

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl\\_semi\\_sync%enabled' \
    OR Variable_name RLIKE '^(slave|replica)_(skip_errors|exec_mode|type_conversions|run_triggers)' \
    OR Variable_name LIKE 'replicate\\_%' OR Variable_name IN ('version', 'server_id', 'server_uuid', \
    'log_bin', 'binlog_format', 'log_slave_updates', 'log_replica_updates', 'gtid_mode', 'sync_binlog', \
    'innodb_flush_log_at_trx_commit', 'binlog_expire_logs_seconds', 'clone_buffer_size', \
    'enforce_gtid_consistency', 'ssl_ca', 'log_bin_trust_function_creators', 'binlog_row_image', \
    'binlog_row_value_options', 'log_bin_compress', 'binlog_transaction_compression')";
/// An installation may come with an empty database `test`, and a file system with `lost+found`.
const DATABASES: &str = "SELECT SCHEMA_NAME AS name FROM information_schema.SCHEMATA \
    WHERE SCHEMA_NAME NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') \
    AND SCHEMA_NAME NOT LIKE '#mysql50#%' AND (SCHEMA_NAME <> 'test' \
    OR EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'test')) LIMIT 5";
const MYSQL_FILTERS: &str = "SELECT LOWER(FILTER_NAME), FILTER_RULE \
    FROM performance_schema.replication_applier_global_filters";

/// The settings, identity and replication state of one server.
#[derive(Debug, Clone, Default)]
pub(super) struct ServerFacts {
    /// The server's name in messages.
    pub(super) name: String,
    pub(super) mariadb: bool,
    /// True if the shard is configured with `tls_ca`.
    pub(super) requires_tls: bool,
    /// Global variables, filters and `rpl_status`, with the words `source` and `replica` in their names.
    pub(super) settings: NamedValues,
    /// See [`ServerDefaults::agreement_query`].
    pub(super) agreed: BTreeMap<String, String>,
    /// The management account's SHOW GRANTS.
    pub(super) grants: Vec<String>,
    /// The status of each replication channel.
    pub(super) channels: Vec<NamedValues>,
    /// The server ids of the connected replicas.
    pub(super) connected: Vec<String>,
    /// The first few databases that an empty server does not have.
    pub(super) databases: Vec<String>,
    /// The cluster that has claimed the server.
    pub(super) owner: Option<String>,
    /// The id of the shard whose data the server holds.
    pub(super) shard: Option<u32>,
    pub(super) executed: GtidSet,
}

/// Returns a value by name; empty if there is none.
pub(super) fn value<'v>(values: &'v NamedValues, name: &str) -> &'v str {
    values.get(name).map_or("", String::as_str)
}

/// Reads instances of one shard in parallel, and returns the results in the same order.
pub(super) async fn of_instances(
    login: &InstanceLogin,
    instances: impl IntoIterator<Item = &Instance>,
) -> Vec<Result<ServerFacts, String>> {
    let mut reads = Vec::new();
    for instance in instances {
        let (host, port) = instance.address();
        reads.push(ServerFacts::read(login, instance.name.clone(), host, port));
    }
    join_all(reads).await
}

impl ServerFacts {
    /// Connects to a server and reads its facts, within [`PROBE_TIMEOUT`].
    pub(super) async fn read(
        login: &InstanceLogin,
        name: String,
        host: &str,
        port: u16,
    ) -> Result<Self, String> {
        let read = tokio::time::timeout(PROBE_TIMEOUT, query(login, name, host, port)).await;
        let read = read.unwrap_or(Err(InstanceError::Timeout));
        read.map_err(|error| error.to_string())
    }

    /// Returns a setting; empty if the server does not have it.
    pub(super) fn setting(&self, name: &str) -> &str {
        value(&self.settings, name)
    }

    /// Prefixes a message with the server's name.
    pub(super) fn about(&self, text: &str) -> String {
        format!("{}: {text}", self.name)
    }
}

fn or_empty<T: Default>(result: Result<T, InstanceError>) -> Result<T, InstanceError> {
    match result {
        Err(e)
            if e.code()
                .is_some_and(|code| ABSENT_OR_DENIED.contains(&code)) =>
        {
            Ok(T::default())
        }
        other => other,
    }
}

/// Runs a query that has one column.
async fn column(server: &mut InstanceConn, sql: &str) -> Result<Vec<String>, InstanceError> {
    let rows = or_empty(server.rows(sql).await)?;
    Ok(rows
        .into_iter()
        .flat_map(NamedValues::into_values)
        .collect())
}

async fn query(
    login: &InstanceLogin,
    name: String,
    host: &str,
    port: u16,
) -> Result<ServerFacts, InstanceError> {
    let mut server = InstanceConn::connect(login, host, port).await?;
    let mut settings = server.variables(VARIABLES).await?;
    let (channels, connected, more) = if server.mariadb {
        (
            "SHOW ALL REPLICAS STATUS",
            "SHOW REPLICA HOSTS",
            "SHOW GLOBAL STATUS LIKE 'Rpl\\_status'",
        )
    } else {
        ("SHOW REPLICA STATUS", "SHOW REPLICAS", MYSQL_FILTERS)
    };
    settings.extend(or_empty(server.variables(more).await)?);
    settings.extend(or_empty(server.binlog_status().await)?);
    let agreed = server.rows(&ServerDefaults::agreement_query()).await?;
    let connected = or_empty(server.rows(connected).await)?;
    let channels = or_empty(server.rows(channels).await)?;
    let grants = column(&mut server, "SHOW GRANTS").await?;
    let databases = column(&mut server, DATABASES).await?;
    let mut owner = column(&mut server, "SELECT cluster FROM shardwright_sys.owner").await?;
    let shard = column(&mut server, "SELECT shard FROM shardwright_sys.place").await?;
    let executed = server.executed().await?;
    Ok(ServerFacts {
        name,
        mariadb: server.mariadb,
        requires_tls: login.tls_ca.is_some(),
        settings,
        agreed: agreed.into_iter().flatten().collect(),
        grants,
        channels,
        connected: connected
            .iter()
            .map(|row| value(row, "server_id").to_string())
            .collect(),
        databases,
        owner: owner.pop(),
        shard: shard.first().and_then(|id| id.parse().ok()),
        executed,
    })
}
