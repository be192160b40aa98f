//! Variables of a connection that the proxy sets or asks for by itself.

use super::branch::COMMIT_ROLE;
use super::read_back;
use crate::conn::{Effect, Section, ServerAnswer, ServerConn};
use crate::error::ShardError;
use sql::ident::{quote_name, quote_string};
use sql::parameters::ParameterValue;
use sql::user_variable::one_spelling;
use wire::framer::Expect;

/// All that a connection has, on MariaDB.
const NAMES: &str = "SELECT VARIABLE_NAME FROM information_schema.USER_VARIABLES";
/// The same on MySQL.
/// A connection without variables has a row too: none at all means that performance_schema is off.
const NAMES_ON_MYSQL: &str = "SELECT /*+ SET_VAR(sql_big_selects = 1) */ \
     COALESCE(v.VARIABLE_NAME, 'shardwright_none') AS name \
     FROM performance_schema.threads t LEFT JOIN performance_schema.user_variables_by_thread v \
     ON v.THREAD_ID = t.THREAD_ID WHERE t.PROCESSLIST_ID = CONNECTION_ID()";
/// The view that shows them to accounts that the manager has made there.
pub(crate) const OWN_NAMES: &str = "shardwright_sys.own_variables";

/// A user variable in a character set, whatever results are in.
fn bytes_of(name: &str, charset: &str) -> String {
    // Each branch is cast: IF() would convert both to one character set, that of the variable.
    format!(
        "IF(CHARSET({name}) = 'binary', CAST({name} AS BINARY), \
         CAST(CONVERT({name} USING {charset}) AS BINARY))"
    )
}

impl ServerConn {
    /// The names of its user variables, without those by which the proxies say what a shard is to keep.
    /// `None` if the server does not keep a list of them.
    pub async fn user_variable_names(
        &mut self,
        mariadb: bool,
    ) -> Result<Option<Vec<String>>, ShardError> {
        let names = if mariadb { NAMES } else { NAMES_ON_MYSQL };
        let mut rows = Vec::new();
        if self.has_roles && !mariadb {
            rows = self.names_in_view().await?;
        }
        if rows.is_empty() {
            // Whatever the session's sql_select_limit is.
            let answer = self.run_own(&format!("{names} LIMIT {}", u64::MAX)).await?;
            rows = answer.text_rows().map_err(|e| self.broken(e))?;
        }
        if rows.is_empty() && !mariadb {
            return Ok(None);
        }
        let names = rows
            .iter()
            .filter_map(|r| r.first())
            .map(|n| one_spelling(n));
        Ok(Some(
            names.filter(|n| !n.starts_with("shardwright_")).collect(),
        ))
    }

    /// No rows if the view does not say.
    async fn names_in_view(&mut self) -> Result<Vec<Vec<String>>, ShardError> {
        let role = format!("SET ROLE {COMMIT_ROLE}");
        self.plan(Section::Request, &role, Effect::Done);
        let sql = format!(
            "SELECT /*+ SET_VAR(sql_big_selects = 1) */ name FROM {OWN_NAMES} LIMIT {}",
            u64::MAX
        );
        let answer = match self.run_own(&sql).await {
            Err(ShardError::Server { .. }) => None,
            answer => Some(answer?),
        };
        // No statement of a client may run with the role.
        if let Err(e) = self.run_own("SET ROLE NONE").await {
            return Err(self.broken(e));
        }
        self.needs_use = self.loses_privileges_with_role();
        let rows = answer.map_or(Ok(Vec::new()), |a| a.text_rows());
        rows.map_err(|e| self.broken(e))
    }

    /// The longest request that the server takes here. It is asked once, ahead of what is planned.
    pub async fn packet_bytes_max(&mut self) -> Result<usize, ShardError> {
        if let Some(known) = self.packet_bytes_max {
            return Ok(known);
        }
        // As bytes, whatever character set results are in.
        let sql = "SELECT CAST(@@max_allowed_packet AS BINARY) LIMIT 1";
        let said = self.run_alone(sql).await?.number();
        let said = said.ok_or_else(|| self.broken("max_allowed_packet is no number"))?;
        Ok(*self.packet_bytes_max.insert(said as usize))
    }

    /// What sessions begin with; `name` is a word.
    pub async fn global_variable(&mut self, name: &str) -> Result<String, ShardError> {
        self.cell_of(&format!("SELECT @@global.{name} LIMIT 1"), 0)
            .await
    }

    /// Names and values of the global variables whose names begin with a word, as SHOW writes them.
    pub async fn shown_globals(
        &mut self,
        prefix: &str,
    ) -> Result<Vec<(String, String)>, ShardError> {
        self.pairs_of(&format!("SHOW GLOBAL VARIABLES LIKE '{prefix}%'"))
            .await
    }

    /// The same of the session's with these names. `raw` is the connection's NO_BACKSLASH_ESCAPES.
    pub async fn shown_variables(
        &mut self,
        names: &[String],
        raw: bool,
    ) -> Result<Vec<(String, String)>, ShardError> {
        let names = Vec::from_iter(names.iter().map(|n| quote_string(n, raw))).join(", ");
        self.pairs_of(&format!(
            "SHOW SESSION VARIABLES WHERE Variable_name IN ({names})"
        ))
        .await
    }

    async fn pairs_of(&mut self, sql: &str) -> Result<Vec<(String, String)>, ShardError> {
        let rows = self.rows_of(sql).await?.into_iter();
        let pairs = rows.filter_map(|row| Some(<[String; 2]>::try_from(row).ok()?.into()));
        Ok(pairs.collect())
    }

    /// Takes the value of a user variable away that the proxy has used.
    pub async fn clear_user_variable(&mut self, name: &str) -> Result<(), ShardError> {
        self.run_own(&format!("SET @{} = NULL", quote_name(name)))
            .await?;
        self.state_is_known();
        Ok(())
    }

    /// The value of a user variable, which is named with its `@`, as a statement in `charset` would have it,
    /// whatever results are in; `None` for NULL.
    pub async fn text_in_variable(
        &mut self,
        name: &str,
        charset: &str,
    ) -> Result<Option<Vec<u8>>, ShardError> {
        let sql = format!("SELECT {} LIMIT 1", bytes_of(name, charset));
        let answer = self.run(&sql).await?;
        let (_, rows) = answer.rows().map_err(|e| self.broken(e))?;
        Ok(rows.into_iter().flatten().next().flatten())
    }

    /// The same variable as a value of EXECUTE ... USING, for a statement in `charset`.
    pub async fn parameter_in_variable(
        &mut self,
        name: &str,
        charset: &str,
    ) -> Result<ParameterValue, ShardError> {
        let value = bytes_of(name, charset);
        let sql =
            format!("SELECT {name}, {value}, IF(CHARSET({name}) = 'binary', 1, NULL) LIMIT 1");
        let answer = self.run(&sql).await?;
        let (columns, rows) = answer.rows().map_err(|e| self.broken(e))?;
        let row = rows.into_iter().next().map(<[_; 3]>::try_from);
        let (Some(column), Some(Ok([_, value, binary]))) = (columns.first(), row) else {
            return Err(self.broken("no row of a variable"));
        };
        Ok(read_back::parameter(column, value, binary.is_some()))
    }

    /// Runs the assignments of a client's SET, in its character set. A refusal is a part of the answer.
    pub async fn assign(&mut self, assignments: &[u8]) -> Result<ServerAnswer, ShardError> {
        self.query(&[b"SET ", assignments].concat()).await?;
        self.own_answer(Expect::Result).await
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
