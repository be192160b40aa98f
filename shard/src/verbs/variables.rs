//! Variables of a connection that the proxy sets or asks for by itself.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::ident::quote_name;
use sql::user_variable::one_spelling;

/// All that a connection has, on MariaDB.
const NAMES: &str = "SELECT VARIABLE_NAME FROM information_schema.USER_VARIABLES";
/// The same on MySQL.
const NAMES_ON_MYSQL: &str = "SELECT VARIABLE_NAME FROM performance_schema.user_variables_by_thread \
     WHERE THREAD_ID = (SELECT THREAD_ID FROM performance_schema.threads \
     WHERE PROCESSLIST_ID = CONNECTION_ID())";

impl ServerConn {
    /// The names of its user variables, without those by which the proxies say what a shard is to keep.
    pub async fn user_variable_names(&mut self, mariadb: bool) -> Result<Vec<String>, ShardError> {
        let rows = self
            .rows_of(if mariadb { NAMES } else { NAMES_ON_MYSQL })
            .await?;
        let names = rows
            .iter()
            .filter_map(|r| r.first())
            .map(|n| one_spelling(n));
        Ok(names.filter(|n| !n.starts_with("shardwright_")).collect())
    }

    /// Takes the value of a user variable away that the proxy has used.
    pub async fn clear_user_variable(&mut self, name: &str) -> Result<(), ShardError> {
        self.run_own(&format!("SET @{} = NULL", quote_name(name)))
            .await?;
        self.state_is_known();
        Ok(())
    }

    /// Runs assignments such as `a = 1, b = 2`, which [`ServerConn::settings`] does not follow.
    pub async fn set_session(&mut self, assignments: &str) -> Result<(), ShardError> {
        self.run(&format!("SET SESSION {assignments}"))
            .await
            .map(drop)
    }

    /// The server's error if such assignments cannot stand in SET STATEMENT.
    pub async fn check_statement_variables(&mut self, assignments: &str) -> Result<(), ShardError> {
        self.run(&format!("SET STATEMENT {assignments} FOR DO 1"))
            .await
            .map(drop)
    }
}
