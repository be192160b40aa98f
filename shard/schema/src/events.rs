//! The status of scheduled events, which must run on one server only.

use shard::{ConnClass, Login, ServerConn, ShardError};
use sql::ident::{quote_name, quote_qualified};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Stops an event without making it look disabled by its owner. Replication does the same.
pub const SUSPENDED: &str = "DISABLE ON SLAVE";

/// Lists events for [`status_change`]. A condition on the table `e` must follow.
pub const EVENTS_WHERE: &str = "SELECT e.EVENT_SCHEMA, e.EVENT_NAME, DEFINER, SQL_MODE, \
    CHARACTER_SET_CLIENT, COLLATION_CONNECTION FROM information_schema.EVENTS e WHERE";

/// Restores a connection's settings after [`status_change`].
pub const RESTORE_SETTINGS: &str = "SET NAMES utf8mb4, sql_mode = ''";

/// Returns the statements that give a row of [`EVENTS_WHERE`] the status `clause`, and change nothing else.
pub fn status_change(row: &[String], clause: &str) -> Vec<String> {
    let [database, name, definer, sql_mode, charset, collation] = row else {
        return Vec::new();
    };
    // ALTER EVENT would otherwise store the session's account and settings.
    let definer = match definer.rsplit_once('@').unwrap_or((definer, "")) {
        (role, "") => quote_name(role),
        (user, host) => format!("{}@{}", quote_name(user), quote_name(host)),
    };
    let alter = format!(
        "ALTER DEFINER={definer} EVENT {} {clause}",
        quote_qualified(database, name)
    );
    let charset = if alter.is_ascii() { charset } else { "utf8mb4" };
    let settings = format!(
        "SET SESSION sql_mode = '{sql_mode}', character_set_client = '{charset}', \
         collation_connection = '{collation}'"
    );
    vec![settings, alter]
}

/// Records on a primary which events are enabled, for its successor. Writes only if that has changed.
pub async fn record_enabled(manager: &Login) -> Result<(), ShardError> {
    let mut conn = ServerConn::connect(manager, ConnClass::default(), Rc::default(), 1).await?;
    let recorded = "SELECT HEX(event_schema), HEX(event_name), is_scheduled \
        FROM shardwright_sys.enabled_event";
    let enabled = "SELECT HEX(EVENT_SCHEMA), HEX(EVENT_NAME), @@event_scheduler = 'ON' \
        FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'";
    let recorded = BTreeSet::from_iter(conn.rows_of(recorded).await?);
    let enabled = BTreeSet::from_iter(conn.rows_of(enabled).await?);
    for row in recorded.symmetric_difference(&enabled) {
        let [database, name, is_scheduled] = &row[..] else {
            continue;
        };
        let values = format!("(x'{database}', x'{name}', {is_scheduled})");
        let sql = if enabled.contains(row) {
            format!("REPLACE INTO shardwright_sys.enabled_event VALUES {values}")
        } else {
            format!(
                "DELETE FROM shardwright_sys.enabled_event \
                 WHERE (event_schema, event_name, is_scheduled) = {values}"
            )
        };
        conn.run_write(&sql).await?;
    }
    conn.quit().await;
    Ok(())
}
