//! `shardctl traffic`: statements that are refused or limited.

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::output::{json, table};
use admin_types::order::Order;
use admin_types::traffic::{TrafficOrder, TrafficRuleView};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// The rules that count now, and how often they did.
    List,
    /// Refuse statements, or with a limit let so many through.
    #[command(
        after_help = "Examples:\n  shardctl traffic limit --digest 5f2c81d09ab3e477 --running 2 --minutes 60 \
        --reason 'full scans of orders'\n  shardctl traffic limit --user report --only-count\n  \
        shardctl traffic limit --user report --database shop"
    )]
    Limit(Limit),
    /// Take a rule back.
    Drop {
        /// Its number.
        number: u64,
        #[command(flatten)]
        how: How,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Limit {
    /// Statements of this digest, as the dashboard and the slow log name it.
    #[arg(long)]
    digest: Option<String>,
    /// Of this user.
    #[arg(long)]
    user: Option<String>,
    /// While this database is current.
    #[arg(long)]
    database: Option<String>,
    /// From this address.
    #[arg(long)]
    client: Option<String>,
    /// Let so many run at once at each proxy.
    #[arg(long)]
    running: Option<u32>,
    /// Let so many begin in a second at each proxy.
    #[arg(long)]
    per_second: Option<u32>,
    /// The rule ends by itself after so many minutes.
    #[arg(long)]
    minutes: Option<u32>,
    /// Count such statements and let them through.
    #[arg(long)]
    only_count: bool,
    /// Why: those whose statements it stops are told.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    how: How,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
    match verb {
        Verb::List => {
            let list: Vec<TrafficRuleView> = client.get("/v1/traffic").await?;
            if client.format == Format::Json {
                return json(&list);
            }
            let row = |r: &TrafficRuleView| {
                vec![
                    r.number.to_string(),
                    r.whose.clone(),
                    r.effect.clone(),
                    r.hits.to_string(),
                    r.reason.clone(),
                ]
            };
            let head = ["number", "statements of", "are", "hits", "reason"];
            table(&head, list.iter().map(row).collect());
            Ok(0)
        }
        Verb::Limit(l) => {
            let order = TrafficOrder::PutTrafficRule {
                digest: l.digest.clone(),
                user: l.user.clone(),
                database: l.database.clone(),
                client: l.client.clone(),
                running_max: l.running,
                per_second_max: l.per_second,
                minutes: l.minutes,
                only_count: Some(l.only_count),
                reason: l.reason.clone(),
            };
            client.order(Order::Traffic(order), &l.how, None).await
        }
        Verb::Drop { number, how } => {
            let order = TrafficOrder::DropTrafficRule { number: *number };
            client.order(Order::Traffic(order), how, None).await
        }
    }
}
