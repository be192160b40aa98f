//! Detects session state changes made by stored programs, as far as the server reports them.

use crate::conn::ServerConn;
use crate::error::ShardError;

/// A no-op SET. Its response reports earlier changes that were lost because a response was an error or could
/// not carry them.
const NOTHING: &str = "SET @`shardwright_nothing` = NULL";
/// Counts statements that leave session state other than variables, wherever they ran.
const OBJECTS_CREATED: &str = "SELECT SUM(VARIABLE_VALUE) FROM information_schema.SESSION_STATUS \
     WHERE VARIABLE_NAME IN ('COM_CREATE_TEMPORARY_TABLE', 'COM_PREPARE_SQL', 'COM_HA_OPEN', \
     'COM_SET_ROLE', 'COM_CHANGE_DB') LIMIT 1";

/// Counts statements whose effect a server may not report.
const UNREPORTED_STATEMENTS: &str = "SELECT SUM(VARIABLE_VALUE) FROM information_schema.SESSION_STATUS \
     WHERE VARIABLE_NAME IN ('COM_CREATE_TEMPORARY_TABLE', 'COM_EXECUTE_IMMEDIATE', 'COM_EXECUTE_SQL') \
     LIMIT 1";

/// Counts the statements that create tables, and dynamic SQL. MySQL has only the first and the last counter.
const TABLE_STATEMENTS: &str = "SHOW SESSION STATUS WHERE Variable_name IN \
     ('Com_create_table', 'Com_create_temporary_table', 'Com_execute_immediate', 'Com_execute_sql')";

impl ServerConn {
    /// Returns false if the connection has never run dynamic SQL, and has created no table except the proxy's
    /// gather tables. No server can list a connection's temporary tables.
    pub async fn may_have_foreign_tables(&mut self) -> Result<bool, ShardError> {
        let rows = match self.internal_rows(TABLE_STATEMENTS).await {
            Err(ShardError::Server { .. }) => return Ok(true),
            rows => rows?,
        };
        // The session's sql_select_limit may have cut the list short.
        let is_complete = rows.iter().flatten().any(|cell| cell == "Com_execute_sql");
        let counts = rows.iter().map(|row| row.last()?.parse::<u64>().ok());
        Ok(!is_complete || counts.sum::<Option<u64>>() != Some(self.own_tables))
    }

    /// Returns the session tracking data for changes that no response has reported yet.
    pub async fn unreported_changes(&mut self) -> Result<Vec<u8>, ShardError> {
        let ok = self.run_internal(NOTHING).await?.ok;
        Ok(ok.map(|ok| ok.session_state).unwrap_or_default())
    }

    /// Returns true if only variables changed since the last call, and all were reported by name. Always
    /// false on servers that do not track every variable.
    pub async fn only_variables_changed(&mut self) -> Result<bool, ShardError> {
        if !self.tracks_all_variables() {
            return Ok(false);
        }
        let made = self.run_internal(OBJECTS_CREATED).await?.number();
        let before = self.note_objects_created(made.unwrap_or(u64::MAX));
        Ok(made == Some(before))
    }

    /// Returns true if a statement whose session changes MariaDB may not report ran since the last call:
    /// CREATE TEMPORARY TABLE ... SELECT in a stored program, or dynamic SQL, which may contain `SET @@x`.
    pub async fn has_unreported_changes(&mut self) -> Result<bool, ShardError> {
        let made = self.run_internal(UNREPORTED_STATEMENTS).await?.number();
        let made = made.unwrap_or(u64::MAX);
        Ok(std::mem::replace(&mut self.unreported_statements, made) != made)
    }
}
