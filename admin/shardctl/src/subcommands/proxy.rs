//! `shardctl proxy`: lists, drains and fences proxies, and shows their counters and log filters.

mod drain;

use crate::CliResult;
use crate::cli::{ChangeOptions, Format};
use crate::client::Client;
use crate::output::{json, or_dash, table, time, warn_incomplete};
use admin_types::command::AdminCommand;
use admin_types::counters::{CounterList, ProxyCounters};
use admin_types::log::{LogChange, LogList, ProxyLog};
use clap::Subcommand;
use meta_client::ProxyView;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the running proxies with their catalog version (epoch) and heartbeat age.
    List,
    /// Show each proxy's counters since it started.
    Counters,
    /// Show the log filter of every proxy, or change it until the proxies restart.
    #[command(
        after_help = "Examples:\n  shardctl proxy log\n  shardctl proxy log info,shard=debug\n  shardctl \
            proxy log --reset"
    )]
    Log {
        /// New filter: log levels by module.
        filter: Option<String>,
        /// Restore the filter that each proxy started with.
        #[arg(long, conflicts_with = "filter")]
        reset: bool,
    },
    /// Drain a proxy, for example before an upgrade: refuse new connections and close idle ones.
    #[command(
        after_help = "Examples:\n  shardctl proxy drain proxy1\n  shardctl proxy drain proxy1 --undo"
    )]
    Drain(drain::DrainArgs),
    /// Declare a proxy process dead: revoke its shard accounts and reassign its jobs.
    ///
    /// If the process is still running, it rejoins under a new id.
    Fence {
        /// Id of the proxy process (its incarnation, new at each restart), from `shardctl proxy list`.
        incarnation: u64,
        #[command(flatten)]
        options: ChangeOptions,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    match verb {
        Verb::List => {
            let list: Vec<ProxyView> = client.get("/v1/proxies").await?;
            if client.format == Format::Json {
                return json(&list);
            }
            let row = |p: &ProxyView| {
                vec![
                    p.incarnation.to_string(),
                    p.name.clone(),
                    p.address.clone(),
                    p.version.clone(),
                    time(p.since_ms),
                    or_dash(&p.epoch),
                    or_dash(&p.silent_ms.map(stats::formatting::millis)),
                    state(p).to_string(),
                ]
            };
            let head = [
                "incarnation",
                "name",
                "address",
                "version",
                "since",
                "epoch",
                "heartbeat age",
                "state",
            ];
            table(&head, list.iter().map(row).collect());
            Ok(0)
        }
        Verb::Counters => counters(client).await,
        Verb::Log { filter, reset } => {
            let filter = filter.clone().or(reset.then(String::new));
            log(client, filter).await
        }
        Verb::Drain(args) => drain::run(client, args).await,
        Verb::Fence {
            incarnation,
            options,
        } => {
            let command = AdminCommand::Fence {
                incarnation: *incarnation,
            };
            let question = format!("This permanently fences proxy incarnation {incarnation}.");
            client.execute(command, options, Some(&question)).await
        }
    }
}

fn state(proxy_view: &ProxyView) -> &'static str {
    match (proxy_view.resharding_worker, proxy_view.draining) {
        (true, _) => "resharding worker",
        (false, true) => "drained",
        (false, false) => "serving",
    }
}

async fn log(client: &Client, filter: Option<String>) -> CliResult {
    let list: LogList = match filter {
        Some(filter) => client.post("/v1/log", &LogChange { filter }).await?,
        None => client.get("/v1/log").await?,
    };
    let refused = list.proxies.iter().any(|p| p.error.is_some());
    if client.format == Format::Json {
        json(&list)?;
    } else {
        let row = |p: &ProxyLog| {
            let refusal = p.error.as_ref().map(|why| format!("refused: {why}"));
            vec![p.proxy.clone(), refusal.unwrap_or(p.filter.clone())]
        };
        table(&["proxy", "filter"], list.proxies.iter().map(row).collect());
        warn_incomplete(&list.unreachable, &list.stale);
    }
    Ok(u8::from(refused))
}

/// Counters that the table shows after the gauges, summed over their labels. `--output json` has all
/// counters.
const TABLE_COUNTERS: [&str; 5] = [
    "commands",
    "statements_pipelined",
    "statements_exclusive",
    "statements_cross_shard",
    "statements_refused",
];

/// Returns a counter, summed over its label values, or `None` if the proxy's version does not report it.
fn count(proxy_counters: &ProxyCounters, name: &str) -> Option<u64> {
    let has_label = |n: &str| {
        n.strip_prefix(name)
            .is_some_and(|rest| rest.starts_with('_'))
    };
    let counts = proxy_counters.counts.iter();
    let matching = counts.filter(|(n, _)| *n == name || has_label(n));
    matching.map(|(_, n)| *n).reduce(|a, b| a + b)
}

async fn counters(client: &Client) -> CliResult {
    let list: CounterList = client.get("/v1/counters").await?;
    if client.format == Format::Json {
        return json(&list);
    }
    let row = |p: &ProxyCounters| {
        let uptime = stats::formatting::span(p.uptime_s);
        let gauges = [p.sessions.to_string(), uptime, p.epoch.to_string()];
        let counts = TABLE_COUNTERS.map(|name| or_dash(&count(p, name)));
        let name = std::iter::once(p.proxy.clone());
        name.chain(gauges).chain(counts).collect()
    };
    let head = [
        "proxy",
        "sessions",
        "uptime",
        "epoch",
        "commands",
        "pipelined",
        "exclusive",
        "cross-shard",
        "refused",
    ];
    table(&head, list.proxies.iter().map(row).collect());
    warn_incomplete(&list.unreachable, &list.stale);
    Ok(0)
}
