//! A server becomes a shard: it must be empty where it counts, and gets the databases of the others.

use crate::definers;
use crate::probe::connect;
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, TableName};
use schema::{exact, trigger};
use shard::{Login, ServerConn, ShardError, ShardHandle};
use sql::ident::{quote_name, quote_string};
use std::collections::HashMap;

fn quoted(name: &str) -> String {
    format!("'{}'", name.replace('\\', "\\\\").replace('\'', "''"))
}

/// Tables that stand in the way: rows of another life would appear in answers.
pub(crate) async fn leftovers(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<Finding>, ShardError> {
    if catalog.databases.is_empty() {
        return Ok(None);
    }
    let list: Vec<_> = catalog.databases.keys().map(|d| quoted(d)).collect();
    let sql = format!(
        "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA IN ({}) LIMIT 1",
        list.join(", ")
    );
    let mut conn = connect(login).await?;
    let answer = conn.run(&sql).await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
    Ok(rows.first().and_then(|r| r.first()).map(|table| {
        let text = format!("it has the table {table} already");
        let advice = "a new shard is empty: drop what is there, or take another server";
        Finding::new(Severity::Critical, subject, text, advice)
    }))
}

/// Makes what every shard has: databases as they are where their single tables live, sharded tables without
/// rows, stored routines, and triggers of sharded tables.
pub(crate) async fn fill(
    login: &Login,
    catalog: &Catalog,
    shards: &HashMap<String, ShardHandle>,
) -> Result<(), String> {
    let mut target = Target {
        conn: connect(login).await.map_err(|e| e.to_string())?,
        shards,
    };
    for (name, database) in &catalog.databases {
        let home = catalog.shard_name(database.default_shard);
        let show = format!("SHOW CREATE DATABASE IF NOT EXISTS {}", quote_name(name));
        let made = target.copy(home, &show, 1).await;
        made.map_err(|e| format!("cannot make database {name}: {e}"))?;
        let alike = target.default_collation(home, name).await;
        alike.map_err(|e| format!("cannot give database {name} its collation: {e}"))?;
    }
    // In whatever order their foreign keys are.
    let settings = "SET SESSION foreign_key_checks = 0, sql_mode = \
         'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'";
    target.run(settings).await?;
    // Views read tables, and views that are older.
    let mut tables: Vec<_> = catalog.tables.values().collect();
    tables.sort_by_key(|t| (t.is_view(), t.id));
    for table in tables {
        let Some(from) = table.sharding().and_then(|s| s.shards().first()) else {
            continue;
        };
        target
            .run(&format!("USE {}", quote_name(&table.name.database)))
            .await?;
        let made = target.table(catalog.shard_name(*from), &table.name).await;
        made.map_err(|e| format!("cannot make table {}: {e}", table.name))?;
    }
    for (name, database) in &catalog.databases {
        let home = catalog.shard_name(database.default_shard);
        // Their definers must exist, or every call fails.
        if let Some(source) = shards.get(home) {
            let copied = definers::copy(catalog, source.strongest(), login).await;
            copied
                .map_err(|e| format!("cannot make those who defined functions of {name}: {e}"))?;
        }
        let made = target.routines(home, name).await;
        made.map_err(|e| format!("cannot make the routines of {name}: {e}"))?;
    }
    // Reference tables have none.
    let sharded = catalog.tables.values().filter(|t| t.sharding().is_some());
    for table in sharded.filter(|t| !t.definition.triggers.is_empty()) {
        let triggers = &table.definition.triggers;
        if let Some(t) = triggers.iter().find(|t| t.of_row.is_none()) {
            let (name, table) = (&t.name, &table.name);
            return Err(format!(
                "the text of the trigger {name} of {table} is not understood: drop it first"
            ));
        }
        let made = trigger::bring(&mut target.conn, &table.name, triggers, "a new shard");
        let made = made.await;
        made.map_err(|e| format!("cannot make the triggers of {}: {e}", table.name))?;
    }
    Ok(())
}

/// The new shard, and those that it is filled from.
struct Target<'a> {
    conn: ServerConn,
    shards: &'a HashMap<String, ShardHandle>,
}

impl Target<'_> {
    async fn run(&mut self, sql: &str) -> Result<(), String> {
        let done = self.conn.run(sql).await;
        done.map(|_| ()).map_err(|e| e.to_string())
    }

    async fn source(&self, shard: &str) -> Result<ServerConn, String> {
        let source = self.shards.get(shard);
        let source = source.ok_or_else(|| format!("shard {shard} has no account here"))?;
        connect(source.strongest()).await.map_err(|e| e.to_string())
    }

    /// Rows of an answer of another shard.
    async fn ask(&self, shard: &str, sql: &str) -> Result<Vec<Vec<String>>, String> {
        let mut conn = self.source(shard).await?;
        let answer = conn.run(sql).await.map_err(|e| e.to_string())?;
        answer.text_rows().map_err(|e| conn.broken(e).to_string())
    }

    /// Runs what a SHOW CREATE of another shard says in a column.
    async fn copy(&mut self, shard: &str, show: &str, column: usize) -> Result<(), String> {
        let rows = self.ask(shard, show).await?;
        let create = rows
            .into_iter()
            .next()
            .and_then(|r| r.into_iter().nth(column));
        self.run(&create.unwrap_or_default()).await
    }

    /// Gives a database the default that it has on another shard: it may have been there before.
    async fn default_collation(&mut self, shard: &str, database: &str) -> Result<(), String> {
        let collation = self.source(shard).await?.database_collation(database).await;
        let Some(collation) = collation.map_err(|e| e.to_string())? else {
            return Ok(());
        };
        let done = self.conn.put_database_collation(database, &collation).await;
        done.map_err(|e| e.to_string())
    }

    /// Makes a view as another shard has it, or a table unless it is there.
    async fn table(&mut self, shard: &str, name: &TableName) -> Result<(), String> {
        let create = exact::definition(&mut self.source(shard).await?, name).await;
        let create = create.map_err(|e| e.to_string())?;
        match create.strip_prefix("CREATE TABLE ") {
            Some(table) => {
                self.run(&format!("CREATE TABLE IF NOT EXISTS {table}"))
                    .await
            }
            None => self.run(&create).await,
        }
    }

    /// Functions of a database, which a statement may call on any shard, and the procedures that they may
    /// call.
    async fn routines(&mut self, home: &str, database: &str) -> Result<(), String> {
        let list = format!(
            "SELECT ROUTINE_TYPE, ROUTINE_NAME, SQL_MODE FROM information_schema.ROUTINES \
             WHERE ROUTINE_TYPE IN ('FUNCTION', 'PROCEDURE') AND ROUTINE_SCHEMA = {}",
            quote_string(database, false)
        );
        for row in self.ask(home, &list).await? {
            let [kind, name, mode] = row.as_slice() else {
                continue;
            };
            let name = format!("{}.{}", quote_name(database), quote_name(name));
            self.run(&format!("USE {}", quote_name(database))).await?;
            self.run(&format!(
                "SET SESSION sql_mode = {}",
                quote_string(mode, false)
            ))
            .await?;
            self.run(&format!("DROP {kind} IF EXISTS {name}")).await?;
            self.copy(home, &format!("SHOW CREATE {kind} {name}"), 2)
                .await?;
        }
        Ok(())
    }
}
