//! Whether the rows of a table would forbid a change of its structure, found out without changing it.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Table, TableName};
use sql::ident::{quote_name, quote_names, quote_qualified, quote_string};

/// The copy's name until it takes the table's own, which it hides on its connection.
const COPY: &str = "shardwright rehearsal";

impl ServerConn {
    /// True if a row has values in `columns` that no row of `parent` has in `referred`.
    pub async fn has_orphans(
        &mut self,
        (table, columns): (&TableName, &[String]),
        (parent, referred): (&TableName, &[String]),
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

    /// True if a row would get a number when `column` becomes AUTO_INCREMENT.
    pub async fn has_unnumbered(
        &mut self,
        (table, column): (&TableName, &str),
        zero_is_value: bool,
    ) -> Result<bool, ShardError> {
        let (table, column) = (table.quoted(), quote_name(column));
        let zero = match zero_is_value {
            true => String::new(),
            false => format!(" OR ROUND({column}) = 0"),
        };
        let sql = format!("SELECT 1 FROM {table} WHERE {column} IS NULL{zero} LIMIT 1");
        Ok(!self.rows_of(&sql).await?.is_empty())
    }

    /// Puts a copy in front of the table on this connection, which must end with it; false if the table has
    /// more than `bytes_max`, or the copy would be written to the binary log.
    pub async fn hide_by_copy(
        &mut self,
        table: &Table,
        bytes_max: u64,
    ) -> Result<bool, ShardError> {
        let name = &table.name;
        let is_small = format!(
            "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {} \
             AND DATA_LENGTH <= {bytes_max}",
            quote_string(&name.database, false),
            quote_string(&name.table, false)
        );
        // Replicas would make the copy too, where the binary log has statements.
        if self.logs_temporary_tables().await? || self.rows_of(&is_small).await?.is_empty() {
            return Ok(false);
        }
        let (copy, name) = (quote_qualified(&name.database, COPY), name.quoted());
        let columns = table.definition.columns.iter();
        let stored = columns.filter(|c| c.generated.is_none());
        let columns = quote_names(stored.map(|c| &c.name));
        for sql in [
            &format!("CREATE TEMPORARY TABLE {copy} LIKE {name}"),
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
            // Rows that are there may be such as no INSERT would take today.
            "SET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'",
            &format!("INSERT INTO {copy} ({columns}) SELECT {columns} FROM {name}"),
            "SET SESSION sql_mode = DEFAULT",
            &format!("ALTER TABLE {copy} RENAME TO {name}"),
        ] {
            self.run(sql).await?;
        }
        Ok(true)
    }
}
