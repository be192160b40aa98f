//! `shardctl slow`: lists slow statements with their diagnosis.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::digest_details::describe;
use crate::output::{json, or_dash, printable, table, time};
use crate::time_range::{RangeArgs, missing};
use admin_types::statistics::{DigestHistory, SlowHistory, SlowView};
use stats::DigestId;
use stats::formatting::{duration, shorten};

/// Characters of a statement in the table.
const TEXT_CHARS_MAX: usize = 60;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  shardctl slow
  shardctl slow --since 7d --slowest --limit 5 --details
  shardctl slow --since 2026-12-17T19:30 --until 2026-12-17T20:00 --digest 5f2c81d09ab3e477")]
pub(crate) struct Args {
    #[command(flatten)]
    range: RangeArgs,
    /// List only the statements of this digest.
    #[arg(long)]
    digest: Option<DigestId>,
    /// List the slowest statements first, instead of the latest.
    #[arg(long)]
    slowest: bool,
    /// Maximum number of statements.
    #[arg(long, default_value_t = 20)]
    limit: usize,
    /// Show each statement in full, with the evidence for its cause and what to do.
    #[arg(long)]
    details: bool,
}

fn details(
    SlowView {
        proxy,
        statement: s,
    }: &SlowView,
) -> Vec<String> {
    let mut lines = vec![
        format!(
            "{}  {}  cause: {}",
            time(s.at_ms),
            duration(s.total_us),
            s.cause_name()
        ),
        format!("  {}", s.text),
        format!(
            "  digest {}, {} from {}, session {} of proxy {proxy}",
            or_dash(&s.digest),
            s.user,
            s.host,
            s.session
        ),
    ];
    let shards = Vec::from_iter(
        s.waits
            .iter()
            .map(|t| format!("{t} {}", duration(t.waited_us))),
    );
    lines.extend((!shards.is_empty()).then(|| format!("  shards: {}", shards.join(", "))));
    lines.extend(s.error.map(|code| format!("  error {code}")));
    if let Some(sampled) = s.evidence.as_ref().and_then(|e| e.execution.as_ref()) {
        lines.push(format!("  sampled on {}: {}", sampled.shard, sampled.state));
        lines.extend(sampled.plan.iter().map(|row| format!("    {row}")));
    }
    if let Some(diagnosis) = &s.diagnosis {
        lines.push(format!("  {}", diagnosis.finding));
        lines.extend(diagnosis.statements.iter().map(|sql| format!("    {sql}")));
        lines.push(format!("  {}", diagnosis.advice));
    }
    lines.push(String::new());
    lines
}

pub(crate) async fn run(client: &Client, args: &Args) -> CliResult {
    let order = if args.slowest { "slowest" } else { "latest" };
    let digest = args
        .digest
        .map_or(String::new(), |id| format!("&digest={id}"));
    let path = format!(
        "/v1/history/slow?{}&order={order}&limit={}{digest}",
        args.range.query()?,
        args.limit
    );
    let history: SlowHistory = client.get(&path).await?;
    if client.format == Format::Json {
        return json(&history);
    }
    let row = |SlowView { statement: s, .. }: &SlowView| {
        vec![
            time(s.at_ms),
            duration(s.total_us),
            s.cause_name().to_string(),
            printable(&s.user),
            or_dash(&s.digest),
            printable(&shorten(&s.text, TEXT_CHARS_MAX)),
        ]
    };
    if args.details && !history.statements.is_empty() {
        let lines = history.statements.iter().flat_map(details);
        lines.for_each(|line| println!("{}", printable(&line)));
        let path = format!("/v1/history/digests?{}&order=slow", args.range.query()?);
        let all: DigestHistory = client.get(&path).await?;
        for digest in &all.digests {
            let mut listed = history.statements.iter();
            if listed.any(|slow| slow.statement.digest == Some(digest.id)) {
                println!("{}", describe(digest, &all));
            }
        }
    } else {
        let head = ["ended", "time", "cause", "user", "digest", "statement"];
        table(&head, history.statements.iter().map(row).collect());
    }
    missing(&history.coverage).for_each(|line| eprintln!("{line}"));
    Ok(0)
}
