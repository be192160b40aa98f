//! `shardctl database`: lists and imports databases.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use crate::subcommands::table::show_tables;
use admin_types::command::AdminCommand;
use admin_types::database::DatabaseView;
use admin_types::table::TableView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List all databases.
    List,
    /// Show the tables of a database.
    Show {
        /// Database name.
        name: String,
    },
    /// Import all tables of a database from an existing server into the catalog.
    ///
    /// Use this to bring a standalone server into the cluster. The tables stay where they are; distribute
    /// their rows afterwards with `shardctl reshard start`. The database is created if the cluster lacks it.
    #[command(after_help = "Examples:\n  shardctl shard add old db1.example.com\n  \
        shardctl database import shop --from old --users\n  \
        shardctl reshard start --rule shop.orders 'HASH (customer_id)' --auto")]
    Import {
        /// Database name.
        name: String,
        /// Shard or external server that holds the database.
        #[arg(long, value_name = "SHARD")]
        from: String,
        /// Also import the users and roles that have privileges in it, with those privileges.
        #[arg(long)]
        users: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    if let Verb::Import {
        name,
        from,
        users,
        options,
    } = verb
    {
        let command = AdminCommand::ImportDatabase {
            name: name.clone(),
            shard: from.clone(),
            users: *users,
        };
        return client.execute(command, options, None).await;
    }
    let list: Vec<DatabaseView> = client.get("/v1/databases").await?;
    let name = match verb {
        Verb::List if client.format == Format::Json => return json(&list),
        Verb::List => {
            let row = |d: &DatabaseView| {
                vec![
                    d.name.clone(),
                    d.default_shard.clone(),
                    d.tables.to_string(),
                ]
            };
            let rows = list.iter().map(row).collect();
            table(&["database", "default shard", "tables"], rows);
            return Ok(0);
        }
        Verb::Show { name } | Verb::Import { name, .. } => name,
    };
    if !list.iter().any(|d| d.name == *name) {
        return Err(format!("database {name} does not exist").into());
    }
    let mut tables: Vec<TableView> = client.get("/v1/tables").await?;
    tables.retain(|t| t.database == *name);
    show_tables(client, &tables)
}
