//! The Slow SQL page: the digests of a time range, filtered and sorted by their statistics.

use super::page::{Layout, html};
use super::time_range::PageRange;
use super::{Dashboard, charts, formatting};
use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use control::ClusterHistory;
use serde::Deserialize;
use stats::history::Selection;
use stats::{DigestOrder, DigestView};

/// Maximum number of digests listed.
const ROWS_MAX: usize = 100;
/// Maximum number of characters of statement text in a row.
pub(super) const TEXT_CHARS_MAX: usize = 240;

/// A digest, formatted for a table row.
pub(super) struct Row {
    pub(super) id: String,
    pub(super) text: String,
    pub(super) database: String,
    /// The names of the diagnosed causes.
    pub(super) causes: Vec<&'static str>,
    pub(super) has_lock_errors: bool,
    pub(super) kind: String,
    pub(super) observations: Vec<String>,
    /// The SVG of the total time per step.
    pub(super) sparkline: String,
    /// Percentage of the total time of all statements.
    pub(super) share: u64,
    pub(super) total: String,
    pub(super) count: String,
    pub(super) mean: String,
    pub(super) p95: String,
    pub(super) slowest: String,
    pub(super) slow: String,
    pub(super) errors: String,
    pub(super) rows: String,
    pub(super) shards: String,
    /// True if the statement uses more than one shard on average.
    pub(super) is_cross_shard: bool,
}

/// Formats some `digests` of `history`, and reads their sparklines.
pub(super) async fn rows(
    dashboard: &Dashboard,
    history: &ClusterHistory,
    digests: &[&DigestView],
) -> Vec<Row> {
    let selection = Selection::Sparklines(digests.iter().map(|d| d.id).collect());
    let series = dashboard
        .controller
        .proxies()
        .more_history(history, selection)
        .await
        .report;
    let unless_zero = |n| {
        if n == 0 {
            String::new()
        } else {
            formatting::count(n)
        }
    };
    let row = |d: &&DigestView| {
        let totals = &d.stats.totals;
        let loads = series.steps().map(|(at_s, point)| {
            let us = point?.digests_us.get(&d.id).copied().unwrap_or(0);
            // A step that has only just begun would show a spike.
            Some(us as f64 / series.seconds_of(at_s).max(series.step_s / 2) as f64)
        });
        Row {
            id: d.id.to_string(),
            text: formatting::shorten(&d.text, TEXT_CHARS_MAX),
            database: d.database.clone(),
            causes: Vec::from_iter(d.main_cause().map(|cause| cause.name())),
            has_lock_errors: d.details.has_lock_errors(),
            kind: d.details.kind().to_string(),
            observations: d.details.observations(),
            sparkline: charts::sparkline(&Vec::from_iter(loads)),
            share: formatting::percent(
                totals.total_us,
                history.report.summary.stats.totals.total_us,
            ),
            total: formatting::duration(totals.total_us),
            count: formatting::count(totals.count),
            mean: formatting::duration(totals.mean_us()),
            p95: formatting::duration(d.stats.quantile_us(950)),
            slowest: formatting::duration(totals.max_us),
            slow: unless_zero(totals.slow),
            errors: unless_zero(totals.errors),
            rows: formatting::average(totals.rows_sent + totals.rows_changed, totals.count),
            shards: shards(totals.shards, totals.count),
            is_cross_shard: totals.shards > totals.count,
        }
    };
    digests.iter().map(row).collect()
}

/// Formats the average number of shards per execution.
pub(super) fn shards(shards: u64, count: u64) -> String {
    match shards {
        0 => "–".to_string(),
        n => formatting::average(n, count),
    }
}

/// The value and label of each of [`DigestOrder::ALL`].
const ORDERS: [(&str, &str); DigestOrder::ALL.len()] = [
    ("time", "total time"),
    ("slowest", "max latency"),
    ("mean", "average latency"),
    ("count", "execution count"),
    ("errors", "errors"),
    ("rows", "rows"),
    ("shards", "shards per execution"),
    ("latest", "last seen"),
    ("slow", "slow executions"),
];

/// The filter form above the list.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct FilterParams {
    order: String,
    text: String,
    database: String,
    user: String,
    shard: String,
}

impl FilterParams {
    fn order(&self) -> DigestOrder {
        let at = ORDERS.iter().position(|(value, _)| *value == self.order);
        DigestOrder::ALL[at.unwrap_or(0)]
    }

    fn matches(&self, digest_view: &DigestView) -> bool {
        let wanted = self.text.trim().to_lowercase();
        let tags = digest_view.details.tags.iter().map(|tag| tag.decoded());
        let mut texts = tags.chain([digest_view.text.clone()]);
        texts.any(|text| text.to_lowercase().contains(&wanted))
            && (self.database.is_empty() || digest_view.database == self.database.trim())
            && (self.user.is_empty() || digest_view.stats.users.contains_key(self.user.trim()))
            && (self.shard.is_empty() || digest_view.stats.shards.contains_key(self.shard.trim()))
    }
}

#[derive(Template)]
#[template(path = "statements.html")]
struct Statements {
    layout: Layout,
    params: FilterParams,
    /// Each order's value and label, and whether it is selected.
    orders: Vec<(&'static str, &'static str, bool)>,
    rows: Vec<Row>,
    query: String,
    /// Number of digests that match the filter.
    found: usize,
    has_digests: bool,
    /// Number of all statements.
    count: String,
    /// Number of the statements whose digest was not tracked.
    untracked: u64,
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Query(params): Query<FilterParams>,
) -> Response {
    let range = PageRange::current();
    let history = dashboard
        .controller
        .proxies()
        .history(range.resolve(), Selection::Digests)
        .await;
    let digests = &history.report.digests;
    let count = history.report.summary.stats.totals.count;
    let mut found = digests.sorted(params.order());
    found.retain(|d| params.matches(d));
    let rows = rows(&dashboard, &history, &found[..found.len().min(ROWS_MAX)]).await;
    html(&Statements {
        layout: dashboard
            .layout("Slow SQL", "/statements")
            .with_history(&history.coverage),
        orders: ORDERS
            .map(|(value, label)| (value, label, value == params.order))
            .into(),
        rows,
        query: range.query(),
        found: found.len(),
        has_digests: digests.iter().len() > 0,
        count: formatting::count(count),
        untracked: count.saturating_sub(digests.iter().map(|d| d.stats.totals.count).sum()),
        params,
    })
}
