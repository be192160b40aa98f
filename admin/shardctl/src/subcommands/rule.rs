//! `shardctl rule`: manages sharding rules for tables that do not exist yet.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table as print_table};
use crate::subcommands::table::split;
use admin_types::command::AdminCommand;
use admin_types::rule::RuleView;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the rules that apply when their table is created.
    List,
    /// Create a rule for a table that will be created later, for example by a migration tool.
    #[command(
        after_help = "Examples:\n  shardctl rule create shop.orders 'HASH (user_id)'\n  \
        shardctl rule create shop.events \"RANGE (day) (PARTITION old VALUES LESS THAN ('2026-01-01') \
        ON s1, PARTITION rest VALUES LESS THAN (MAXVALUE) ON s2)\""
    )]
    Create {
        /// Table name, as database.table.
        table: String,
        /// Sharding clause: the text that follows SHARD BY.
        clause: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Drop a rule. An existing table keeps its sharding.
    Drop {
        /// Table name, as database.table.
        table: String,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => {
            let list: Vec<RuleView> = client.get("/v1/rules").await?;
            if client.format == Format::Json {
                return json(&list);
            }
            let row = |r: &RuleView| {
                let table = if r.table.is_empty() {
                    "*"
                } else {
                    r.table.as_str()
                };
                vec![format!("{}.{table}", r.database), r.clause.clone()]
            };
            print_table(&["table", "shard by"], list.iter().map(row).collect());
            Ok(0)
        }
        Verb::Create {
            table,
            clause,
            options,
        } => {
            let (database, table) = split(table)?;
            let clause = clause.clone();
            let command = AdminCommand::PutRule {
                database,
                table,
                clause,
            };
            client.execute(command, options, None).await
        }
        Verb::Drop { table, options } => {
            let (database, table) = split(table)?;
            client
                .execute(AdminCommand::DropRule { database, table }, options, None)
                .await
        }
    }
}
