//! Inspects a PostgreSQL server without changing it: its settings, and its part in replication.

use crate::failure::describe;
use crate::server::Connection;
use shard::Login;
use std::time::Duration;

/// Returns whether the server is writable, its connection limit, whether commits wait for a standby, and its
/// version. The session must have the privileges of pg_read_all_stats.
pub(crate) const STATUS: &str = "SELECT (NOT pg_is_in_recovery() AND \
    current_setting('default_transaction_read_only') = 'off')::text, \
    current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int, \
    (current_setting('synchronous_commit') IN ('on', 'remote_apply') AND EXISTS (SELECT FROM \
    pg_stat_replication WHERE sync_state IN ('sync', 'quorum')))::text, 'PostgreSQL ' || \
    split_part(current_setting('server_version'), ' ', 1)";

/// Each requirement: the condition that must hold, what is wrong otherwise, and what to do. `{user}` is the
/// management account.
const REQUIREMENTS: [(&str, &str, &str); 11] = [
    (
        "current_setting('server_version_num')::int >= 150000",
        "the server is older than PostgreSQL 15",
        "upgrade it",
    ),
    (
        "NOT pg_is_in_recovery()",
        "the server is a standby",
        "name the primary among the hosts",
    ),
    (
        "current_setting('server_encoding') = 'UTF8'",
        "the encoding of the database is not UTF8",
        "create a database with ENCODING 'UTF8'",
    ),
    (
        "current_setting('max_prepared_transactions')::int >= current_setting('max_connections')::int",
        "max_prepared_transactions is below max_connections",
        "raise it and restart the server: distributed transactions are prepared",
    ),
    (
        "current_setting('fsync') = 'on'",
        "fsync is off",
        "turn it on: a crash would lose committed transactions",
    ),
    (
        "current_setting('password_encryption') = 'scram-sha-256'",
        "password_encryption is not scram-sha-256",
        "set it: the proxies create accounts",
    ),
    (
        "current_setting('idle_session_timeout') = '0'",
        "idle_session_timeout is set",
        "set it to 0: the proxies keep their connections",
    ),
    (
        "(SELECT rolsuper OR rolcreaterole FROM pg_roles WHERE rolname = session_user)",
        "the management account cannot create roles",
        "run ALTER ROLE {user} CREATEROLE",
    ),
    (
        "has_database_privilege(current_database(), 'CREATE WITH GRANT OPTION')",
        "the management account does not own the database",
        "run ALTER DATABASE ... OWNER TO {user}",
    ),
    (
        "pg_has_role('pg_signal_backend', 'MEMBER WITH ADMIN OPTION') AND pg_has_role('pg_read_all_stats', \
         'MEMBER WITH ADMIN OPTION')",
        "the management account cannot see and end sessions",
        "run GRANT pg_signal_backend, pg_read_all_stats TO {user} WITH ADMIN OPTION",
    ),
    (
        "has_parameter_privilege('session_replication_role', 'SET WITH GRANT OPTION')",
        "the management account cannot turn foreign key checks off",
        "run GRANT SET ON PARAMETER session_replication_role TO {user} WITH GRANT OPTION",
    ),
];

/// What an inspection has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The server's name and version.
    pub version: String,
    /// False for a standby.
    pub is_writable: bool,
    /// True if every commit waits for a standby.
    pub is_synchronous: bool,
    /// The requirements that are not met, each with its remedy.
    pub problems: Vec<(String, String)>,
    /// The schemas that have tables.
    pub schemas: Vec<String>,
}

/// Why a server could not be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectionError {
    /// The login or a query has failed, with this message.
    #[error("{0}")]
    Failed(String),
    /// The server has not responded within this time.
    #[error("no response within {} ms", .0.as_millis())]
    TimedOut(Duration),
}

/// Inspects `database` on the login's server within `limit`.
///
/// # Errors
/// The server cannot be reached, or refuses the login.
pub async fn inspect(
    login: &Login,
    database: &str,
    limit: Duration,
) -> Result<Inspection, InspectionError> {
    let inspection = async {
        let connection = Connection::open(login, database, "shardwright")
            .await
            .map_err(|e| e.to_string())?;
        let status = connection
            .rows(STATUS)
            .await
            .map_err(|e| describe(&e))?
            .pop()
            .unwrap_or_default();
        let is = |n: usize| status.get(n).is_some_and(|value| value == "true");
        let mut found = Inspection {
            version: status.last().cloned().unwrap_or_default(),
            is_writable: is(0),
            is_synchronous: is(2),
            ..Inspection::default()
        };
        for (condition, text, advice) in REQUIREMENTS {
            // An old server lacks some of the functions.
            let holds = connection
                .rows(&format!("SELECT {condition}"))
                .await
                .is_ok_and(|rows| rows == [["t"]]);
            found.problems.extend(
                (!holds).then(|| (text.to_string(), advice.replace("{user}", &login.user))),
            );
        }
        let schemas = connection
            .rows("SELECT DISTINCT schemaname FROM pg_tables")
            .await;
        found.schemas = schemas
            .map_err(|e| describe(&e))?
            .into_iter()
            .flatten()
            .collect();
        Ok(found)
    };
    tokio::time::timeout(limit, inspection)
        .await
        .map_err(|_| InspectionError::TimedOut(limit))?
        .map_err(InspectionError::Failed)
}
