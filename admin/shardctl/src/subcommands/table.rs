//! `shardctl table`: lists, imports and refreshes tables.

use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, or_dash, table as print_table};
use crate::{CliError, CliResult};
use admin_types::command::AdminCommand;
use admin_types::table::TableView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List all tables and their shards.
    List,
    /// Import a table that already exists on the shards into the catalog.
    ///
    /// Every row must be on the shard that the sharding clause assigns it to. Statements cannot use the table
    /// while its rows are checked.
    #[command(
        after_help = "Examples:\n  shardctl table import shop.old 'SINGLE ON s1'\n  \
        shardctl table import shop.city REFERENCE\n  \
        shardctl table import shop.orders 'HASH (user_id)' --dry-run"
    )]
    Import {
        /// Table name, as database.table.
        table: String,
        /// Sharding clause: the text that would follow SHARD BY, including SINGLE and REFERENCE.
        clause: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Reload a table's definition from its shards after it was altered there directly.
    Refresh {
        /// Table name, as database.table.
        table: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Show one table and its partitions.
    Show {
        /// Table name, as database.table.
        table: String,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let name = match verb {
        Verb::List => {
            let list: Vec<TableView> = client.get("/v1/tables").await?;
            return show_tables(client, &list);
        }
        Verb::Import {
            table,
            clause,
            options,
        } => {
            let (database, table) = split(table)?;
            let clause = clause.clone();
            let command = AdminCommand::ImportTable {
                database,
                table,
                clause,
            };
            return client.execute(command, options, None).await;
        }
        Verb::Refresh { table, options } => {
            let (database, table) = split(table)?;
            let command = AdminCommand::RefreshTable { database, table };
            return client.execute(command, options, None).await;
        }
        Verb::Show { table } => table,
    };
    let (database, table) = split(name)?;
    let t: TableView = client
        .get(&format!("/v1/tables/{database}/{table}"))
        .await?;
    if client.format == Format::Json {
        return json(&t);
    }
    let facts = [
        ("table", format!("{}.{}", t.database, t.table)),
        ("id", t.id.to_string()),
        ("kind", t.kind.clone()),
        ("key", t.key.join(", ")),
        ("shards", t.shards.join(", ")),
        ("group", or_dash(&t.group)),
        ("columns", t.columns.join(", ")),
        ("auto_increment", or_dash(&t.auto_increment)),
        ("interval", or_dash(&t.interval)),
    ];
    facts.iter().for_each(|(k, v)| println!("{k:<15} {v}"));
    if !t.partitions.is_empty() {
        println!();
        let rows = t
            .partitions
            .into_iter()
            .map(|p| vec![p.name, p.shard, p.keys]);
        print_table(&["partition", "shard", "keys"], rows.collect());
    }
    Ok(0)
}

pub(crate) fn split(name: &str) -> Result<(String, String), CliError> {
    let parts = name
        .split_once('.')
        .filter(|(d, t)| !d.is_empty() && !t.is_empty());
    let (database, table) =
        parts.ok_or_else(|| format!("invalid table name {name}: expected database.table"))?;
    Ok((database.to_string(), table.to_string()))
}

pub(crate) fn show_tables(client: &Client, list: &[TableView]) -> CliResult {
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |t: &TableView| {
        vec![
            format!("{}.{}", t.database, t.table),
            t.kind.clone(),
            t.key.join(", "),
            t.shards.join(", "),
            or_dash(&t.group),
        ]
    };
    let rows = list.iter().map(row).collect();
    print_table(&["table", "kind", "key", "shards", "group"], rows);
    Ok(0)
}
