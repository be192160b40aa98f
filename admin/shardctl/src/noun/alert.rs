//! `shardctl alert`: what is not as it should be, and who hears of it.

use crate::Shown;
use crate::cli::{Format, How};
use crate::client::Client;
use crate::output::{json, table, time};
use admin_types::alert::{AlertEvent, AlertView, SilenceOrder, SilenceView};
use admin_types::order::Order;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Alerts that there are, and silences.
    List,
    /// Send some alerts to nobody for a while: planned work.
    #[command(after_help = "Examples:\n  \
        shardctl alert silence --subject 'shard s2' --minutes 30 --reason upgrade\n  \
        shardctl alert silence --alert JobStuck --minutes 600")]
    Silence(Wanted),
    /// End a silence. What is still wrong is sent then.
    Hear {
        /// Its number.
        number: u64,
        #[command(flatten)]
        how: How,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Wanted {
    /// Alerts of this name.
    #[arg(long)]
    alert: Option<String>,
    /// About this, as `shardctl alert list` shows it.
    #[arg(long)]
    subject: Option<String>,
    /// For so many minutes.
    #[arg(long)]
    minutes: u32,
    /// Why, for colleagues.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    how: How,
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> Shown {
    match verb {
        Verb::List => list(client).await,
        Verb::Silence(w) => {
            let order = SilenceOrder::PutSilence {
                alert: w.alert.clone(),
                subject: w.subject.clone(),
                minutes: w.minutes,
                reason: w.reason.clone(),
            };
            client.order(Order::Silence(order), &w.how, None).await
        }
        Verb::Hear { number, how } => {
            let order = SilenceOrder::DropSilence { number: *number };
            client.order(Order::Silence(order), how, None).await
        }
    }
}

async fn list(client: &Client) -> Shown {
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
    let head = ["alert", "of", "severity", "since", "", "text"];
    table(&head, view.firing.iter().map(alert).collect());
    if !view.silences.is_empty() {
        println!();
        let silence = |s: &SilenceView| {
            let (number, until) = (s.number.to_string(), time(s.until_ms));
            vec![number, s.of_what.clone(), until, s.reason.clone()]
        };
        let head = ["silence", "of", "until", "reason"];
        table(&head, view.silences.iter().map(silence).collect());
    }
    Ok(0)
}
