//! Whether the rows of a table would forbid a change of its structure, found out without changing it.

use crate::Settings;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::SameName;
use catalog::{Table, TableName};
use sql::ident::{quote_name, quote_names, quote_qualified, quote_string};
use std::rc::Rc;

/// The copy's name until it takes the table's own, which it hides on its connection.
const COPY: &str = "shardwright rehearsal";

/// A column as SHOW FULL COLUMNS has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownColumn {
    /// `bigint(20) unsigned`.
    pub data_type: String,
    /// Empty unless it is a text.
    pub collation: String,
    /// NULL may be stored.
    pub nullable: bool,
    /// `None` if there is none, or NULL.
    pub default: Option<String>,
    /// AUTO_INCREMENT, ON UPDATE, that it is generated or invisible.
    pub extra: String,
}

impl ServerConn {
    /// A column as it is, and as an action of ALTER TABLE would make it in a session with these settings and
    /// this database. That is tried on a temporary table: the connection must end afterwards.
    pub async fn redefined_column(
        &mut self,
        (table, column, may_count): (&Table, &str, bool),
        action: &str,
        (settings, database): (&Rc<Settings>, Option<&Rc<str>>),
    ) -> Result<(ShownColumn, ShownColumn), ShardError> {
        let name = &table.name;
        let old = self.shown_column(&name.quoted(), column).await?;
        let sql = format!(
            "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} \
             AND TABLE_NAME = {}",
            quote_string(&name.database, false),
            quote_string(&name.table, false)
        );
        let collation = self.rows_of(&sql).await?.into_iter().flatten().next();
        let collation = collation.ok_or_else(|| self.broken("no collation of a table"))?;
        // The action may name any of them, and AUTO_INCREMENT needs a key.
        let columns = table.definition.columns.iter();
        let mut parts = Vec::from_iter(columns.map(|c| format!("{} INT", quote_name(&c.name))));
        parts.extend(may_count.then(|| format!("KEY ({})", quote_name(column))));
        // Servers may insist on a primary key, or make one up. An action with its own can do without.
        let keys = &table.definition.unique_keys;
        let is_key = |word: &str| word.eq_ignore_ascii_case("KEY");
        let mut words = action.split(|c: char| !c.is_alphanumeric() && c != '_');
        if keys.iter().any(|k| k.name == "PRIMARY") || !words.any(is_key) {
            parts.push(format!("{} INT PRIMARY KEY", quote_name(COPY)));
        }
        let (copy, parts) = (quote_qualified(&name.database, COPY), parts.join(", "));
        self.run(&format!(
            "CREATE TEMPORARY TABLE {copy} ({parts}) COLLATE {collation}"
        ))
        .await?;
        self.use_session(settings, database).await?;
        self.run(&format!("ALTER TABLE {copy} {action}")).await?;
        self.use_session(&Rc::default(), database).await?;
        Ok((old, self.shown_column(&copy, column).await?))
    }

    async fn shown_column(&mut self, table: &str, column: &str) -> Result<ShownColumn, ShardError> {
        let answer = self.run(&format!("SHOW FULL COLUMNS FROM {table}")).await?;
        let (_, rows) = answer.rows().map_err(|e| self.broken(e))?;
        let found = rows.iter().find_map(|row| {
            let cell = |n: usize| Some(String::from_utf8_lossy(row.get(n)?.as_ref()?).into_owned());
            cell(0).filter(|name| name.is_name(column))?;
            Some(ShownColumn {
                data_type: cell(1)?,
                collation: cell(2).unwrap_or_default(),
                nullable: cell(3)? == "YES",
                default: cell(5),
                // Of a temporary table MySQL has this word for nothing.
                extra: cell(6).filter(|e| e != "NULL").unwrap_or_default(),
            })
        });
        found.ok_or_else(|| self.broken("a table lacks a column that the catalog has"))
    }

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
        let like = format!("CREATE TEMPORARY TABLE {copy} LIKE {name}");
        match self.run(&like).await {
            // No temporary table has partitions, FULLTEXT or compression: this one has the columns alone.
            Err(ShardError::Server { .. }) => {
                let plain =
                    format!("CREATE TEMPORARY TABLE {copy} SELECT {columns} FROM {name} LIMIT 0");
                self.run(&plain).await?
            }
            other => other?,
        };
        for sql in [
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
