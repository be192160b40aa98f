//! `shardctl database`.

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::noun::table::show_tables;
use crate::output::{json, table};
use admin_types::database::DatabaseView;
use admin_types::order::Order;
use admin_types::table::TableView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// All databases.
    List,
    /// One database and its tables.
    Show {
        /// Its name.
        name: String,
    },
    /// Enter all tables that a shard has in a database into the catalog, as they are: a server that has
    /// served alone becomes a part of the cluster. `reshard` spreads their rows afterwards.
    #[command(after_help = "Examples:\n  shardctl shard add old db1.example.com\n  \
        shardctl database import shop --from old\n  \
        shardctl reshard start --rule shop.orders 'HASH (customer_id)' --auto --wait")]
    Import {
        /// Its name.
        name: String,
        /// The shard, or a guest.
        #[arg(long, value_name = "SHARD")]
        from: String,
        #[command(flatten)]
        how: How,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
    if let Verb::Import { name, from, how } = verb {
        let order = Order::ImportDatabase {
            name: name.clone(),
            shard: from.clone(),
        };
        return client.order(order, how, None).await;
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
        return Err(format!("there is no database {name}").into());
    }
    let mut tables: Vec<TableView> = client.get("/v1/tables").await?;
    tables.retain(|t| t.database == *name);
    show_tables(client, &tables)
}
