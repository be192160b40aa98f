//! MySQL lists the user variables of a connection in performance_schema alone, beside those of all others.
//! A view with the manager's rights shows each connection the names of its own, and nothing else.

use super::Manager;
use crate::error::ShardError;
use crate::verbs::branch::COMMIT_ROLE;
use crate::verbs::variables::OWN_NAMES;

impl Manager {
    /// Lets the role of clients' accounts read that view, if the manager can make it.
    pub(super) async fn show_own_variables(&mut self) -> Result<(), ShardError> {
        if self.mariadb {
            return Ok(());
        }
        // Any CREATE VIEW of that name would wait for the transactions that have read it.
        let known = "SELECT TABLE_NAME FROM information_schema.VIEWS \
                     WHERE TABLE_SCHEMA = 'shardwright_sys' AND TABLE_NAME = 'own_variables'";
        if self.column(known).await?.is_empty() {
            // A connection without variables has a row too: none at all means that the server does not say.
            let create = format!(
                "CREATE SQL SECURITY DEFINER VIEW {OWN_NAMES} AS \
                 SELECT COALESCE(v.VARIABLE_NAME, 'shardwright_none') AS name \
                 FROM performance_schema.threads t LEFT JOIN performance_schema.user_variables_by_thread v \
                 ON v.THREAD_ID = t.THREAD_ID WHERE t.PROCESSLIST_ID = CONNECTION_ID()"
            );
            match self.conn.run(&create).await {
                // Another proxy was faster, or the manager may not read these tables.
                Err(ShardError::Server { .. }) => {}
                other => drop(other?),
            }
        }
        self.grant_if_known(&format!("SELECT ON {OWN_NAMES}"), COMMIT_ROLE)
            .await
    }
}
