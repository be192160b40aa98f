//! Provisions a server as a new shard: checks that it has no tables in the cluster's databases, then copies
//! the schema from the other shards.

use crate::connection::connect;
use crate::definers;
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, TableName};
use schema::{exact_definition, trigger};
use shard::{Login, ServerConn, ShardError, ShardHandle};
use sql::ident::quote_name;
use sql::literal::quote_string;
use std::collections::HashMap;

/// Returns a critical finding if the server has tables in the cluster's databases, because their stale rows
/// would appear in query results.
pub(crate) async fn check_empty(
    subject: &str,
    login: &Login,
    catalog: &Catalog,
) -> Result<Option<Finding>, ShardError> {
    if catalog.databases.is_empty() {
        return Ok(None);
    }
    let list: Vec<_> = catalog.databases.keys().map(|d| quote_string(d)).collect();
    let sql = format!(
        "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA IN ({}) LIMIT 1",
        list.join(", ")
    );
    let mut conn = connect(login).await?;
    let rows = conn.rows_of(&sql).await?;
    Ok(rows.first().and_then(|r| r.first()).map(|table| {
        let text = format!("the server already has the table {table}");
        let advice = "a new shard must be empty: drop the existing tables, or use another server";
        Finding::new(Severity::Critical, subject, text, advice)
    }))
}

/// Creates the objects that every shard has: databases (as defined on their default shard), empty sharded
/// tables, stored routines, and the triggers of sharded tables.
pub(crate) async fn copy_schema(
    login: &Login,
    catalog: &Catalog,
    shards: &HashMap<String, ShardHandle>,
) -> Result<(), String> {
    let default_shard_of =
        |name: &str, own| catalog.shard_name(catalog.default_shard(Some(name)).unwrap_or(own));
    let mut target = Target {
        conn: connect(login).await.map_err(|e| e.to_string())?,
        shards,
    };
    for (name, database) in &catalog.databases {
        let default_shard = default_shard_of(name, database.default_shard);
        let show = format!("SHOW CREATE DATABASE IF NOT EXISTS {}", quote_name(name));
        let created = target.copy(default_shard, &show, 1).await;
        created.map_err(|e| format!("cannot create database {name}: {e}"))?;
        let collation = target.default_collation(default_shard, name).await;
        collation.map_err(|e| format!("cannot set the collation of database {name}: {e}"))?;
    }
    // Allows creating tables regardless of foreign key order.
    let settings = "SET SESSION foreign_key_checks = 0, sql_mode = \
         'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'";
    target.run(settings).await?;
    // Views depend on tables and on older views.
    let mut tables: Vec<_> = catalog.tables.values().collect();
    tables.sort_by_key(|t| (t.is_view(), t.id));
    for table in tables {
        let Some(from) = table.sharding().and(table.defining_shard(catalog)) else {
            continue;
        };
        target
            .run(&format!("USE {}", quote_name(&table.name.database)))
            .await?;
        let created = target.table(catalog.shard_name(from), &table.name).await;
        created.map_err(|e| format!("cannot create table {}: {e}", table.name))?;
    }
    for (name, database) in &catalog.databases {
        let default_shard = default_shard_of(name, database.default_shard);
        // The routines' definers must exist, or every call fails.
        if let Some(source) = shards.get(default_shard) {
            let copied = definers::copy(catalog, source.privileged_login(), login).await;
            copied.map_err(|e| {
                format!("cannot create the definers of the functions in {name}: {e}")
            })?;
        }
        let created = target.routines(default_shard, name).await;
        created.map_err(|e| format!("cannot create the routines of {name}: {e}"))?;
    }
    // An adopted routine keeps a definer of its own server on the default shard.
    for routine in catalog.routines.values() {
        let created = schema::routine::create(&mut target.conn, routine).await;
        created.map_err(|e| format!("cannot create the {}: {e}", routine.id))?;
    }
    copy_triggers(&mut target, catalog).await
}

async fn copy_triggers(target: &mut Target<'_>, catalog: &Catalog) -> Result<(), String> {
    // Reference tables have no triggers.
    let sharded = catalog.tables.values().filter(|t| t.sharding().is_some());
    for table in sharded.filter(|t| !t.definition.triggers.is_empty()) {
        let triggers = &table.definition.triggers;
        if let Some(t) = triggers.iter().find(|t| t.analysis.is_none()) {
            let name = &t.name;
            let table = &table.name;
            return Err(format!(
                "cannot parse trigger {name} of {table}: drop it first"
            ));
        }
        let created =
            trigger::sync_triggers(&mut target.conn, &table.name, triggers, "a new shard");
        let created = created.await;
        created.map_err(|e| format!("cannot create the triggers of {}: {e}", table.name))?;
    }
    Ok(())
}

/// A connection to the new shard, and the shards that its schema is copied from.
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
        let source =
            source.ok_or_else(|| format!("this proxy has no account for shard {shard}"))?;
        connect(source.privileged_login())
            .await
            .map_err(|e| e.to_string())
    }

    /// Runs a query on a source shard and returns its rows.
    async fn query_source(&self, shard: &str, sql: &str) -> Result<Vec<Vec<String>>, String> {
        let mut conn = self.source(shard).await?;
        let result = conn.run(sql).await.map_err(|e| e.to_string())?;
        result.text_rows().map_err(|e| conn.broken(e).to_string())
    }

    /// Runs a SHOW CREATE statement on a source shard and executes the text in `column` on the new shard.
    async fn copy(&mut self, shard: &str, show: &str, column: usize) -> Result<(), String> {
        let rows = self.query_source(shard, show).await?;
        let create = rows
            .into_iter()
            .next()
            .and_then(|r| r.into_iter().nth(column));
        self.run(&create.unwrap_or_default()).await
    }

    /// Copies a database's default collation from a source shard, in case the database already existed.
    async fn default_collation(&mut self, shard: &str, database: &str) -> Result<(), String> {
        let collation = self.source(shard).await?.database_collation(database).await;
        let Some(collation) = collation.map_err(|e| e.to_string())? else {
            return Ok(());
        };
        let done = self.conn.put_database_collation(database, &collation).await;
        done.map_err(|e| e.to_string())
    }

    /// Copies a view from a source shard, or a table definition unless the table exists.
    async fn table(&mut self, shard: &str, name: &TableName) -> Result<(), String> {
        let create = exact_definition::definition(&mut self.source(shard).await?, name).await;
        let create = create.map_err(|e| e.to_string())?;
        match create.strip_prefix("CREATE TABLE ") {
            Some(table) => {
                self.run(&format!("CREATE TABLE IF NOT EXISTS {table}"))
                    .await
            }
            // The schema is copied twice.
            None => {
                self.run(&create.replacen("CREATE ", "CREATE OR REPLACE ", 1))
                    .await
            }
        }
    }

    /// Copies a database's functions, which a statement may call on any shard, and the procedures that they
    /// may call.
    async fn routines(&mut self, default_shard: &str, database: &str) -> Result<(), String> {
        let list = format!(
            "SELECT ROUTINE_TYPE, ROUTINE_NAME, SQL_MODE FROM information_schema.ROUTINES \
             WHERE ROUTINE_TYPE IN ('FUNCTION', 'PROCEDURE') AND ROUTINE_SCHEMA = {}",
            quote_string(database)
        );
        for row in self.query_source(default_shard, &list).await? {
            let [kind, name, mode] = row.as_slice() else {
                continue;
            };
            let name = format!("{}.{}", quote_name(database), quote_name(name));
            self.run(&format!("USE {}", quote_name(database))).await?;
            self.run(&format!("SET SESSION sql_mode = {}", quote_string(mode)))
                .await?;
            self.run(&format!("DROP {kind} IF EXISTS {name}")).await?;
            self.copy(default_shard, &format!("SHOW CREATE {kind} {name}"), 2)
                .await?;
        }
        Ok(())
    }
}
