//! `shardctl sequence`: lists and raises the AUTO_INCREMENT sequences of sharded tables.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table as print_table};
use crate::subcommands::table::split;
use admin_types::command::AdminCommand;
use admin_types::sequence::SequenceView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the next AUTO_INCREMENT value of each table.
    List,
    /// Raise a table's next AUTO_INCREMENT value, for example after a restore; it cannot be lowered.
    Set {
        /// Table name, as database.table.
        table: String,
        /// Next AUTO_INCREMENT value.
        next: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => {
            let list: Vec<SequenceView> = client.get("/v1/sequences").await?;
            if client.format == Format::Json {
                return json(&list);
            }
            let row =
                |s: &SequenceView| vec![format!("{}.{}", s.database, s.table), s.next.to_string()];
            print_table(&["table", "next"], list.iter().map(row).collect());
            Ok(0)
        }
        Verb::Set {
            table,
            next,
            options,
        } => {
            let (database, table) = split(table)?;
            let question =
                format!("This permanently raises the next id of {database}.{table} to {next}.");
            let next = *next;
            let command = AdminCommand::RaiseSequence {
                database,
                table,
                next,
            };
            client.execute(command, options, Some(&question)).await
        }
    }
}
