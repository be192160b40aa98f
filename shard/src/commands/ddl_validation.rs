//! DDL validation: checks whether existing rows would make a schema change fail, without changing the table.

use crate::Settings;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::SameName;
use catalog::{Capability, Table, TableName};
use errors::number::{
    ER_CHECK_CONSTRAINT_VIOLATED, ER_CHECK_NOT_IMPLEMENTED, ER_INVALID_JSON_VALUE_FOR_FUNC_INDEX,
    ER_NO_PARTITION_FOR_GIVEN_VALUE, ER_TOO_BIG_ROWSIZE, ER_TRUNCATED_WRONG_VALUE_FOR_FIELD,
    ER_WRONG_VALUE_FOR_TYPE,
};
use sql::ident::{quote_name, quote_names, quote_qualified};
use sql::literal::quote_string;
use std::rc::Rc;
use wire::reply::ErrPacket;

/// Initial name of the temporary copy, before it is renamed to shadow the table on its connection.
const COPY: &str = "shardwright validation";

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

/// The column to which an ALTER TABLE action gives a new definition.
#[derive(Debug, Clone, Copy)]
pub struct RedefinedColumn<'a> {
    /// The column's table.
    pub table: &'a Table,
    /// The column's name.
    pub name: &'a str,
    /// True if the new definition may have AUTO_INCREMENT.
    pub allows_auto_increment: bool,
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
    /// Returns a column's definition before and after an ALTER TABLE `action`, in a session with these
    /// settings and database. The action runs on a temporary table, so the connection must be closed
    /// afterwards.
    pub async fn redefined_column(
        &mut self,
        column: RedefinedColumn<'_>,
        action: &str,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Result<(ShownColumn, ShownColumn), ShardError> {
        let table = column.table;
        let name = &table.name;
        let old = self.shown_column(&name.quoted(), column.name).await?;
        let sql = format!(
            "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} \
             AND TABLE_NAME = {}",
            quote_string(&name.database),
            quote_string(&name.table)
        );
        let collation = self.rows_of(&sql).await?.into_iter().flatten().next();
        let collation = collation.ok_or_else(|| self.broken("no collation found for the table"))?;
        // The action may reference any column, and AUTO_INCREMENT needs a key.
        let columns = table.definition.columns.iter();
        let mut parts = Vec::from_iter(columns.map(|c| format!("{} INT", quote_name(&c.name))));
        if column.allows_auto_increment {
            parts.push(format!("KEY ({})", quote_name(column.name)));
        }
        // Servers may require or generate a primary key. An action that adds its own needs none here.
        let keys = &table.definition.unique_keys;
        let is_key = |word: &str| word.eq_ignore_ascii_case("KEY");
        let mut words = action.split(|c: char| !c.is_alphanumeric() && c != '_');
        if keys.iter().any(|k| k.name == "PRIMARY") || !words.any(is_key) {
            parts.push(format!("{} INT PRIMARY KEY", quote_name(COPY)));
        }
        let copy = quote_qualified(&name.database, COPY);
        let parts = parts.join(", ");
        self.create_internal_table(&format!(
            "CREATE TEMPORARY TABLE {copy} ({parts}) COLLATE {collation}"
        ))
        .await?;
        self.use_session(settings, database).await?;
        self.run(&format!("ALTER TABLE {copy} {action}")).await?;
        self.use_session(&Rc::default(), database).await?;
        Ok((old, self.shown_column(&copy, column.name).await?))
    }

    async fn shown_column(&mut self, table: &str, column: &str) -> Result<ShownColumn, ShardError> {
        let mut all = self.shown_columns(table).await?.into_iter();
        let found = all.find_map(|(name, shown)| name.is_name(column).then_some(shown));
        found.ok_or_else(|| self.broken("a column in the catalog is missing from the table"))
    }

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

    /// Shadows the table with a temporary copy; the connection must be closed afterwards. Returns false if
    /// the table exceeds `bytes_max` or the copy would be written to the binlog.
    pub async fn shadow_with_copy(
        &mut self,
        table: &Table,
        bytes_max: u64,
    ) -> Result<bool, ShardError> {
        if !self.has(Capability::NativeSql) {
            return Ok(false);
        }
        let name = &table.name;
        let is_small = format!(
            "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {} \
             AND DATA_LENGTH <= {bytes_max}",
            quote_string(&name.database),
            quote_string(&name.table)
        );
        // With statement-based logging, replicas would create the copy too.
        if self.logs_temporary_tables().await? || self.rows_of(&is_small).await?.is_empty() {
            return Ok(false);
        }
        let copy = quote_qualified(&name.database, COPY);
        let name = name.quoted();
        let columns = table.definition.columns.iter();
        let stored = columns.filter(|c| c.generated.is_none());
        let columns = quote_names(stored.map(|c| &c.name));
        let like = format!("CREATE TEMPORARY TABLE {copy} LIKE {name}");
        match self.create_internal_table(&like).await {
            // Temporary tables support no partitions, FULLTEXT or compression: copy only the columns.
            Err(ShardError::Server { .. }) => {
                let plain =
                    format!("CREATE TEMPORARY TABLE {copy} SELECT {columns} FROM {name} LIMIT 0");
                self.create_internal_table(&plain).await?
            }
            other => other?,
        };
        for sql in [
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
            // Existing rows may hold values that the current sql_mode would reject.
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
