//! The detail page of one statement digest: statistics, latency breakdown, tuning hints, and slow executions
//! with their plans.

use super::hints::{Hint, hints};
use super::page::{Layout, html};
use super::{Dashboard, formatting, statements};
use admin_types::statistics::SlowView;
use askama::Template;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use meta_client::clock::now_ms;
use peers::SessionScope;
use peers::call::{DigestsRequest, SlowLogRequest};
use stats::{
    DigestId, DigestOrder, DigestView, ShardTime, ShardTotals, SlowStatement, StatementTotals,
};

/// Maximum number of slow executions shown.
const SLOW_MAX: usize = 20;

/// One component of the latency breakdown.
struct Share {
    name: &'static str,
    percent: u64,
    time: String,
}

/// One slow execution, formatted for display.
struct Slow {
    at: String,
    time: String,
    breakdown: String,
    /// Shard, percentage and wait time. Empty unless the statement used several shards.
    waits: Vec<(String, u64, String)>,
    user: String,
    host: String,
    proxy: String,
    session: u32,
    shards: String,
    rows: String,
    error: Option<u16>,
    text: String,
    plan: Vec<(String, String)>,
    transaction: Option<String>,
}

#[derive(Template)]
#[template(path = "digest.html")]
struct Page {
    layout: Layout,
    id: String,
    text: String,
    database: String,
    facts: Vec<(&'static str, String)>,
    times: Vec<(&'static str, String)>,
    shares: Vec<Share>,
    shards: Vec<(String, u64, String)>,
    hints: Vec<Hint>,
    slow: Vec<Slow>,
    threshold: &'static str,
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Path(digest): Path<String>,
) -> Response {
    let Ok(id) = digest.parse::<DigestId>() else {
        return (StatusCode::NOT_FOUND, "invalid digest id").into_response();
    };
    let proxies = dashboard.controller.proxies();
    let (list, slow) = tokio::join!(
        proxies.digests(DigestsRequest {
            order: DigestOrder::Time,
            limit: 1,
            only: Some(id),
        }),
        proxies.slow_statements(SlowLogRequest {
            visible_to: SessionScope::All,
            digest: Some(id),
            limit: SLOW_MAX,
        })
    );
    let Some(d) = list.digests.first() else {
        let why = "no statistics for this digest: it was evicted by digests with more total time";
        return (StatusCode::NOT_FOUND, why).into_response();
    };
    let catalog = dashboard.controller.meta().watch().borrow().clone();
    let last = slow.statements.iter().map(|s| &s.statement);
    let planned = last.clone().find(|s| !s.plan.is_empty());
    let hints = hints(d, planned.or(last.clone().next()), &catalog);
    let f = &d.totals;
    html(&Page {
        layout: dashboard
            .layout("Statement", "/statements")
            .warn_unreachable(&list.unreachable, list.stale.as_ref()),
        id: id.to_string(),
        text: d.text.clone(),
        database: d.database.clone(),
        facts: facts(d),
        times: [
            ("average", f.mean_us()),
            ("p50", d.latency.quantile(500)),
            ("p95", d.latency.quantile(950)),
            ("p99", d.latency.quantile(990)),
            ("min", f.min_us),
            ("max", f.max_us),
        ]
        .map(|(name, us)| (name, formatting::duration(us)))
        .into(),
        shares: shares(f),
        shards: by_shard(d),
        hints,
        slow: slow.statements.into_iter().map(row).collect(),
        threshold: "slow_log.threshold_ms",
    })
}

fn facts(d: &DigestView) -> Vec<(&'static str, String)> {
    let (f, now_ms) = (&d.totals, now_ms());
    let users: Vec<_> = d.users.iter().map(String::as_str).collect();
    let n = f.count.max(1);
    vec![
        ("Executions", formatting::count(f.count)),
        ("Total time", formatting::duration(f.total_us)),
        ("Errors", formatting::count(f.errors)),
        ("Avg rows sent", formatting::average(f.rows_sent, n)),
        ("Avg rows changed", formatting::average(f.rows_changed, n)),
        ("Avg bytes", formatting::bytes(f.bytes / n)),
        ("Avg shards", statements::shards(f.shards, f.count)),
        ("Users", users.join(", ")),
        ("First seen", formatting::ago(f.first_ms, now_ms)),
        ("Last seen", formatting::ago(f.last_ms, now_ms)),
    ]
}

fn shares(f: &StatementTotals) -> Vec<Share> {
    let share = |name, us| Share {
        name,
        percent: formatting::percent(us, f.total_us),
        time: formatting::duration(us / f.count.max(1)),
    };
    vec![
        share("connection wait", f.wait_us),
        share("shard execution", f.shards_us()),
        share("result merging", f.merge_us),
        share("sending to client", f.client_us),
    ]
}

/// Returns each shard's name, its percentage of the executions, and its execution count and mean latency as
/// text.
fn by_shard(d: &DigestView) -> Vec<(String, u64, String)> {
    let all = d.shards.values().map(|t| t.count).sum::<u64>() + d.more_shards;
    let row = |(name, t): (&String, &ShardTotals)| {
        let summary = format!(
            "{}, {}",
            formatting::count(t.count),
            formatting::duration(t.mean_us())
        );
        (name.clone(), formatting::percent(t.count, all), summary)
    };
    let mut rows: Vec<_> = d.shards.iter().map(row).collect();
    if d.more_shards > 0 {
        let (percent, count) = (
            formatting::percent(d.more_shards, all),
            formatting::count(d.more_shards),
        );
        rows.push(("others".to_string(), percent, count));
    }
    rows
}

/// Formats the latency breakdown of a slow execution.
fn breakdown(s: &SlowStatement) -> String {
    let parts = [
        (s.wait_us, "connection wait"),
        (s.shards_us(), "shard execution"),
        (s.merge_us, "result merging"),
        (s.client_us, "sending to client"),
    ];
    let parts = parts.iter().filter(|(us, _)| *us > 0);
    let parts: Vec<_> = parts
        .map(|(us, what)| format!("{} {what}", formatting::duration(*us)))
        .collect();
    parts.join(", ")
}

fn row(s: SlowView) -> Slow {
    let (proxy, s) = (s.proxy, s.statement);
    let wait = |t: &ShardTime| {
        let percent = formatting::percent(t.waited_us, s.total_us);
        (t.to_string(), percent, formatting::duration(t.waited_us))
    };
    Slow {
        at: formatting::timestamp(s.at_ms),
        time: formatting::duration(s.total_us),
        breakdown: breakdown(&s),
        waits: match s.waits.len() {
            0 | 1 => Vec::new(),
            _ => s.waits.iter().map(wait).collect(),
        },
        user: s.user,
        host: s.host,
        proxy,
        session: s.session,
        shards: s.shards.join(", "),
        rows: formatting::count(s.rows_sent + s.rows_changed),
        error: s.error,
        text: s.text,
        plan: s.plan,
        transaction: s.transaction,
    }
}
