//! `shardctl alert`: lists and silences alerts.

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, table, time};
use admin_types::alert::{AlertEvent, AlertView, SilenceCommand, SilenceView};
use admin_types::command::AdminCommand;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List firing alerts and active silences.
    List,
    /// Suppress notifications for matching alerts, for example during maintenance.
    #[command(after_help = "Examples:\n  \
        shardctl alert silence --subject 'shard s2' --minutes 30 --reason upgrade\n  \
        shardctl alert silence --alert JobStuck --minutes 600")]
    Silence(SilenceArgs),
    /// Remove a silence; notifications are sent for alerts that are still firing.
    Unsilence {
        /// Silence number, from `shardctl alert list`.
        number: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SilenceArgs {
    /// Match alerts with this name.
    #[arg(long)]
    alert: Option<String>,
    /// Match alerts with this subject, as shown by `shardctl alert list`.
    #[arg(long)]
    subject: Option<String>,
    /// Duration of the silence in minutes.
    #[arg(long)]
    minutes: u32,
    /// Reason for the silence, shown to other operators.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    options: ChangeOptions,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => list(client).await,
        Verb::Silence(w) => {
            let command = SilenceCommand::PutSilence {
                alert: w.alert.clone(),
                subject: w.subject.clone(),
                minutes: w.minutes,
                reason: w.reason.clone(),
            };
            client
                .execute(AdminCommand::Silence(command), &w.options, None)
                .await
        }
        Verb::Unsilence { number, options } => {
            let command = SilenceCommand::DropSilence { number: *number };
            client
                .execute(AdminCommand::Silence(command), options, None)
                .await
        }
    }
}

async fn list(client: &Client) -> CliResult {
    let view: AlertView = client.get("/v1/alerts").await?;
    if client.format == Format::Json {
        return json(&view);
    }
    let alert = |a: &AlertEvent| {
        vec![
            a.name.clone(),
            a.subject.clone(),
            a.severity.clone(),
            time(a.since_ms),
            if a.silenced { "silenced" } else { "" }.to_string(),
            a.text.clone(),
        ]
    };
    let head = ["alert", "subject", "severity", "since", "state", "message"];
    table(&head, view.firing.iter().map(alert).collect());
    if !view.silences.is_empty() {
        println!();
        let silence = |s: &SilenceView| {
            let number = s.number.to_string();
            let until = time(s.until_ms);
            vec![number, s.criteria.clone(), until, s.reason.clone()]
        };
        let head = ["silence", "matches", "until", "reason"];
        table(&head, view.silences.iter().map(silence).collect());
    }
    Ok(0)
}
