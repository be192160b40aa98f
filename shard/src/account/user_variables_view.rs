//! A view that lists a connection's user variables on MySQL. Only performance_schema has them, mixed with
//! those of all other connections. The view runs as the management account and shows each connection only the
//! names of its own variables.

use super::ManagementConn;
use crate::commands::variables::USER_VARIABLES_VIEW;
use crate::commands::xa::COMMIT_ROLE;
use crate::error::ShardError;

impl ManagementConn {
    /// Creates the view if the management account can, and grants SELECT on it to the commit role.
    pub(super) async fn create_user_variables_view(&mut self) -> Result<(), ShardError> {
        if self.mariadb {
            return Ok(());
        }
        // CREATE VIEW on an existing name would wait for all transactions that have read the view.
        let known = "SELECT TABLE_NAME FROM information_schema.VIEWS \
                     WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME = 'own_variables'";
        if self.column(known).await?.is_empty() {
            // A connection without variables still gets a row, so no rows means the data is unavailable.
            let create = format!(
                "CREATE SQL SECURITY DEFINER VIEW {USER_VARIABLES_VIEW} AS \
                 SELECT COALESCE(v.VARIABLE_NAME, 'shardwright_none') AS name \
                 FROM performance_schema.threads t LEFT JOIN performance_schema.user_variables_by_thread v \
                 ON v.THREAD_ID = t.THREAD_ID WHERE t.PROCESSLIST_ID = CONNECTION_ID()"
            );
            match self.conn.run(&create).await {
                // Another proxy created it first, or the management account may not read these tables.
                Err(ShardError::Server { .. }) => {}
                other => drop(other?),
            }
        }
        self.grant_if_supported(&format!("SELECT ON {USER_VARIABLES_VIEW}"), COMMIT_ROLE)
            .await
    }
}
