//! DDL validation: checks whether existing rows would make a schema change fail, without changing the table.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use errors::number::{
    ER_CHECK_CONSTRAINT_VIOLATED, ER_CHECK_NOT_IMPLEMENTED, ER_INVALID_JSON_VALUE_FOR_FUNC_INDEX,
    ER_NO_PARTITION_FOR_GIVEN_VALUE, ER_TOO_BIG_ROWSIZE, ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
    ER_WRONG_VALUE_FOR_TYPE,
};
use sql::ident::{quote_name, quote_names};
use wire::reply::ErrPacket;

/// Returns true for a server error caused by row data: duplicates, NULLs, values out of range, or failed
/// constraints. What a PostgreSQL shard cannot hold counts too.
pub fn is_data_error(err: &ErrPacket) -> bool {
    /// Such errors without a specific SQLSTATE class.
    const OTHERS: [u16; 7] = [
        ER_TOO_BIG_ROWSIZE,
        ER_CHECK_NOT_IMPLEMENTED,
        ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
        ER_WRONG_VALUE_FOR_TYPE,
        ER_NO_PARTITION_FOR_GIVEN_VALUE,
        ER_CHECK_CONSTRAINT_VIOLATED,
        ER_INVALID_JSON_VALUE_FOR_FUNC_INDEX,
    ];
    matches!(&err.sqlstate[..2], b"22" | b"23" | b"01") || OTHERS.contains(&err.code)
}

/// A column as reported by SHOW FULL COLUMNS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownColumn {
    /// The type, for example `bigint(20) unsigned`.
    pub data_type: String,
    /// The collation; empty for non-string columns.
    pub collation: String,
    /// True if the column allows NULL.
    pub nullable: bool,
    /// The default value; `None` if there is none or it is NULL.
    pub default: Option<String>,
    /// Extra attributes: AUTO_INCREMENT, ON UPDATE, generated, invisible.
    pub extra: String,
}

impl ServerConn {
    /// Returns the name and definition of each column of the quoted `table`.
    pub async fn shown_columns(
        &mut self,
        table: &str,
    ) -> Result<Vec<(String, ShownColumn)>, ShardError> {
        let response = self.run(&format!("SHOW FULL COLUMNS FROM {table}")).await?;
        let (_, rows) = response.rows().map_err(|e| self.broken(e))?;
        let columns = rows.iter().filter_map(|row| {
            let cell = |n: usize| Some(String::from_utf8_lossy(row.get(n)?.as_ref()?).into_owned());
            let shown = ShownColumn {
                data_type: cell(1)?,
                collation: cell(2).unwrap_or_default(),
                nullable: cell(3)? == "YES",
                default: cell(5),
                // For a temporary table, MySQL prints the string NULL instead of nothing.
                extra: cell(6).filter(|e| e != "NULL").unwrap_or_default(),
            };
            Some((cell(0)?, shown))
        });
        Ok(columns.collect())
    }

    /// Returns true if a row's values in `columns` have no matching row in `referred` of `parent`.
    pub async fn has_orphans(
        &mut self,
        table: &TableName,
        columns: &[String],
        parent: &TableName,
        referred: &[String],
    ) -> Result<bool, ShardError> {
        let pairs = columns.iter().zip(referred);
        let pairs = pairs.map(|(c, r)| (quote_name(c), quote_name(r)));
        let (set, equal): (Vec<_>, Vec<_>) = pairs
            .map(|(c, r)| (format!("c.{c} IS NOT NULL"), format!("p.{r} = c.{c}")))
            .unzip();
        if equal.is_empty() {
            return Ok(false);
        }
        let sql = format!(
            "SELECT 1 FROM {} c WHERE {} AND NOT EXISTS (SELECT 1 FROM {} p WHERE {}) LIMIT 1",
            table.quoted(),
            set.join(" AND "),
            parent.quoted(),
            equal.join(" AND ")
        );
        Ok(!self.rows_of(&sql).await?.is_empty())
    }

    /// Returns true if a row would be assigned a generated value when `column` becomes AUTO_INCREMENT.
    pub async fn has_rows_without_id(
        &mut self,
        table: &TableName,
        column: &str,
        zero_is_value: bool,
    ) -> Result<bool, ShardError> {
        let table = table.quoted();
        let column = quote_name(column);
        let zero = if zero_is_value {
            String::new()
        } else {
            format!(" OR ROUND({column}) = 0")
        };
        let sql = format!("SELECT 1 FROM {table} WHERE {column} IS NULL{zero} LIMIT 1");
        Ok(!self.rows_of(&sql).await?.is_empty())
    }

    /// Returns true if the table has a row. Waits for a transaction that may be adding the first one.
    pub async fn has_any_row(&mut self, table: &TableName) -> Result<bool, ShardError> {
        let sql = format!(
            "SELECT 1 FROM {} LIMIT 1 LOCK IN SHARE MODE",
            table.quoted()
        );
        Ok(!self.rows_of(&sql).await?.is_empty())
    }

    /// Lets the session copy rows whose values the current settings would reject.
    pub(super) async fn accept_existing_values(&mut self) -> Result<(), ShardError> {
        self.set_session(
            "sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+00:00'",
        )
        .await?;
        if self.version.contains("MariaDB") {
            self.set_session("check_constraint_checks = 0").await?;
        }
        Ok(())
    }

    /// Copies a table's rows for a validation. `columns` has the name of each column in the table and in the
    /// copy. The connection must be closed afterwards, because it may no longer write the binlog.
    pub async fn fill_copy(
        &mut self,
        table: &TableName,
        copy: &TableName,
        columns: &[(String, String)],
    ) -> Result<(), ShardError> {
        if self.has(Capability::NativeSql) {
            // Replicas do not need the rows, but can take them if the account may not skip the binlog.
            match self.run("SET SESSION sql_log_bin = 0").await {
                Ok(_) | Err(ShardError::Server { .. }) => {}
                Err(error) => return Err(error),
            }
            // The read then waits for uncommitted rows.
            self.run("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
                .await?;
        }
        self.accept_existing_values().await?;
        let sql = format!(
            "INSERT INTO {} ({}) SELECT {} FROM {}",
            copy.quoted(),
            quote_names(columns.iter().map(|(_, new)| new)),
            quote_names(columns.iter().map(|(old, _)| old)),
            table.quoted()
        );
        self.run(&sql).await.map(drop)
    }
}
