//! `shardctl top`: the load, the top digests, running statements and lock waits, redrawn in a terminal.

use crate::cli::Format;
use crate::client::Client;
use crate::digest_details::describe;
use crate::output::{json, printable, table_text};
use crate::time_range::{RangeArgs, missing};
use crate::{CliError, CliResult};
use admin_types::session::{ClientSession, SessionList};
use admin_types::statistics::{ActivityHistory, DigestHistory, LoadList, LockList, LockWaitView};
use meta_client::clock::now_ms;
use serde::Serialize;
use stats::activity::{ActivityLabels, average_sessions};
use stats::formatting::{count, duration, percent, rate, shorten, span};
use stats::{DigestView, LoadTotals};
use std::io::IsTerminal;
use std::time::Duration;

/// The window of the current rates, in seconds.
const CURRENT_S: u64 = 10;
/// Maximum number of running statements, and of lock waits.
const ROWS_MAX: usize = 8;
/// Characters of a statement in a table.
const TEXT_CHARS_MAX: usize = 80;
/// Moves the cursor to the top left corner and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";
/// Turn line wrapping off and on, so that the terminal cuts long lines.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  shardctl top
  shardctl top --order errors --details
  shardctl top --since 24h --order slow --once")]
pub(crate) struct Args {
    #[command(flatten)]
    range: RangeArgs,
    /// Sort order of the digests.
    #[arg(long, default_value = "time",
        value_parser = ["time", "slowest", "mean", "count", "errors", "rows", "shards", "latest", "slow"])]
    order: String,
    /// Maximum number of digests.
    #[arg(long, default_value_t = 10)]
    limit: usize,
    /// Seconds between updates.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    interval: u64,
    /// Print once and exit, as when the output is JSON or not a terminal.
    #[arg(long)]
    once: bool,
    /// Print once, with the plans, errors and tags of each digest.
    #[arg(long)]
    details: bool,
}

/// What one update shows.
#[derive(Serialize)]
struct Screen {
    load: LoadList,
    active: ActivityHistory,
    history: DigestHistory,
    sessions: SessionList,
    locks: LockList,
    hot_keys: admin_types::statistics::HotKeyList,
}

fn statement(text: &str) -> String {
    printable(&shorten(text, TEXT_CHARS_MAX))
}

impl Screen {
    async fn read(client: &Client, args: &Args) -> Result<Self, CliError> {
        let load = format!("/v1/load?since_s={}", now_ms() / 1_000 - CURRENT_S);
        let history = format!(
            "/v1/history/digests?{}&order={}&limit={}",
            args.range.query()?,
            args.order,
            args.limit
        );
        let active = format!("/v1/history/activity?{}", args.range.query()?);
        let (load, active, history, sessions, locks) = tokio::try_join!(
            client.get(&load),
            client.get(&active),
            client.get(&history),
            client.get("/v1/sessions"),
            client.get("/v1/locks")
        )?;
        let keys = format!("/v1/history/keys?{}", args.range.query()?);
        Ok(Self {
            load,
            active,
            history,
            sessions,
            locks,
            hot_keys: client.get(&keys).await?,
        })
    }

    fn headline(&self) -> String {
        let mut now = LoadTotals::default();
        let seconds = self.load.seconds.len() as u64;
        self.load
            .seconds
            .iter()
            .for_each(|second| now.merge(&second.load));
        let [p50, p99] = [500, 990].map(|q| duration(now.latency.quantile_floor(q)));
        let [qps, errors, slow] =
            [now.latency.count(), now.errors, now.slow].map(|n| rate(n, seconds));
        let [opened, refused] = [now.connections, now.failed_logins].map(|n| rate(n, seconds));
        let sessions = self.sessions.sessions.len();
        let proxies = self.load.proxies;
        format!(
            "QPS {qps}  p50 {p50}  p99 {p99}  errors/s {errors}  slow/s {slow}  \
             sessions {sessions}  proxies {proxies}  connections/s {opened}  failed logins/s {refused}"
        )
    }

    fn digests(&self) -> String {
        let row = |d: &DigestView| {
            let totals = &d.stats.totals;
            let unknown = if totals.slow > 0 { "unknown" } else { "-" };
            vec![
                d.id.to_string(),
                format!(
                    "{} %",
                    percent(totals.total_us, self.history.total.totals.total_us)
                ),
                count(totals.count),
                duration(totals.mean_us()),
                duration(d.stats.quantile_us(950)),
                count(totals.slow),
                count(totals.errors),
                d.details.kind().to_string(),
                d.main_cause()
                    .map_or(unknown, |cause| cause.name())
                    .to_string(),
                statement(&d.text),
            ]
        };
        let head = [
            "digest",
            "time",
            "count",
            "average",
            "p95",
            "slow",
            "errors",
            "plan",
            "cause",
            "statement",
        ];
        table_text(&head, self.history.digests.iter().map(row).collect())
    }

    fn active(&self) -> String {
        let activity = &self.active.activity;
        let sessions = |us| format!("{:.2}", average_sessions(us, self.active.recorded_s));
        let mut rows = Vec::new();
        for name in ActivityLabels::NAMES {
            let limit = if name == "wait" { ROWS_MAX } else { 2 };
            let known = activity.by(name).into_iter().filter(|r| !r.0.is_empty());
            for (value, us) in known.take(limit) {
                let value = statement(activity.display(value));
                rows.push(vec![name.to_string(), sessions(us), value]);
            }
        }
        table_text(&["by", "sessions", "value"], rows)
    }

    fn running(&self) -> String {
        let mut running = Vec::from_iter(
            self.sessions
                .sessions
                .iter()
                .filter(|s| s.statement.is_some()),
        );
        running.sort_by_key(|s| std::cmp::Reverse(s.seconds));
        let row = |s: &ClientSession| {
            let text = statement(s.statement.as_deref().unwrap_or_default());
            vec![s.id.to_string(), span(s.seconds), printable(&s.user), text]
        };
        let head = ["session", "time", "user", "statement"];
        table_text(&head, running.into_iter().take(ROWS_MAX).map(row).collect())
    }

    fn lock_waits(&self) -> String {
        let row = |LockWaitView { client, wait }: &LockWaitView| {
            let blocker = wait.blockers.first().filter(|_| wait.is_certain);
            vec![
                printable(&client.to_string()),
                span(client.seconds),
                format!("{} on {}", wait.lock, wait.shard),
                blocker.map_or("unknown".to_string(), |b| printable(&b.to_string())),
                blocker.map_or(String::new(), |b| statement(&b.statement)),
            ]
        };
        let head = ["waiting", "time", "for", "blocked by", "its last statement"];
        table_text(
            &head,
            self.locks.waits.iter().take(ROWS_MAX).map(row).collect(),
        )
    }

    fn text(&self) -> String {
        let coverage = &self.history.coverage;
        let mut text = format!(
            "{}\n\nTop statements, {} UTC\n{}",
            self.headline(),
            coverage.range,
            self.digests()
        );
        text += &format!("\nAverage active sessions\n{}", self.active());
        text += &format!(
            "\nRunning\n{}\nLock waits\n{}",
            self.running(),
            self.lock_waits()
        );
        for key in self
            .hot_keys
            .keys
            .iter()
            .take(ROWS_MAX)
            .filter(|key| key.is_hot)
        {
            text += &format!("Hot key: {}\n", printable(&key.to_string()));
        }
        text.extend(
            missing(coverage)
                .chain(self.locks.errors.clone())
                .map(|line| line + "\n"),
        );
        text
    }
}

pub(crate) async fn run(client: &Client, args: &Args) -> CliResult {
    let first = Screen::read(client, args).await?;
    if client.format == Format::Json {
        return json(&first);
    }
    let mut text = first.text();
    for digest in first.history.digests.iter().filter(|_| args.details) {
        text += &format!("\n{}", describe(digest, &first.history));
        let wait = first.active.activity.main_wait(&digest.id.to_string());
        text.extend(wait.map(|wait| format!("  {wait}\n")));
        let peak = first.active.activity.peak(&digest.id.to_string());
        text.extend(peak.map(|peak| format!("  {peak}\n")));
    }
    if args.once || args.details || !std::io::stdout().is_terminal() {
        print!("{text}");
        return Ok(0);
    }
    loop {
        println!("{CLEAR}{WRAP_OFF}{text}{WRAP_ON}");
        tokio::time::sleep(Duration::from_secs(args.interval)).await;
        // The proxy may be restarting.
        text = Screen::read(client, args)
            .await
            .map_or_else(|error| error.text, |screen| screen.text());
    }
}
