//! `shardctl traffic`: manages the traffic rules that block or throttle statements.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table};
use admin_types::command::AdminCommand;
use admin_types::traffic::{TrafficCommand, TrafficRuleView};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the active traffic rules and how many statements each has rejected (hits).
    List,
    /// Create a rule that rejects matching statements over a limit, or all of them if no limit is given.
    #[command(
        after_help = "Examples:\n  shardctl traffic limit --digest 5f2c81d09ab3e477 --concurrency-max 2 \
            --minutes 60 --reason 'full scans of orders'\n  shardctl traffic limit --user report \
            --only-count\n  shardctl traffic limit --user report --database shop"
    )]
    Limit(LimitRuleArgs),
    /// Drop a traffic rule.
    Drop {
        /// Rule number, from `shardctl traffic list`.
        number: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct LimitRuleArgs {
    /// Match statements with this digest, as shown in the dashboard and the slow log.
    #[arg(long)]
    digest: Option<String>,
    /// Match statements of this user.
    #[arg(long)]
    user: Option<String>,
    /// Match sessions whose current database is this one.
    #[arg(long)]
    database: Option<String>,
    /// Match this client address.
    #[arg(long)]
    client: Option<String>,
    /// Maximum number of concurrent statements per proxy.
    #[arg(long)]
    concurrency_max: Option<u32>,
    /// Maximum QPS per proxy.
    #[arg(long)]
    qps_max: Option<u32>,
    /// Expire the rule after this many minutes.
    #[arg(long)]
    minutes: Option<u32>,
    /// Only count the statements that the rule would reject.
    #[arg(long)]
    only_count: bool,
    /// Reason, included in the error that clients receive.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    options: ChangeOptions,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => {
            let list: Vec<TrafficRuleView> = client.get("/v1/traffic").await?;
            if client.format == Format::Json {
                return json(&list);
            }
            let row = |r: &TrafficRuleView| {
                vec![
                    r.number.to_string(),
                    r.criteria.clone(),
                    r.effect.clone(),
                    r.hits.to_string(),
                    r.reason.clone(),
                ]
            };
            let head = ["number", "matches", "effect", "hits", "reason"];
            table(&head, list.iter().map(row).collect());
            Ok(0)
        }
        Verb::Limit(l) => {
            let command = TrafficCommand::PutTrafficRule {
                digest: l.digest.clone(),
                user: l.user.clone(),
                database: l.database.clone(),
                client: l.client.clone(),
                concurrency_max: l.concurrency_max,
                qps_max: l.qps_max,
                minutes: l.minutes,
                only_count: Some(l.only_count),
                reason: l.reason.clone(),
            };
            client
                .execute(AdminCommand::Traffic(command), &l.options, None)
                .await
        }
        Verb::Drop { number, options } => {
            let command = TrafficCommand::DropTrafficRule { number: *number };
            client
                .execute(AdminCommand::Traffic(command), options, None)
                .await
        }
    }
}
