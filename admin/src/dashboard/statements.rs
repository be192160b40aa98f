//! The Slow SQL page: statement digests, filtered and sorted by their statistics.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use meta_client::clock::now_ms;
use peers::call::DigestsRequest;
use serde::Deserialize;
use stats::{DigestOrder, DigestView};

/// Number of digests fetched before filtering.
const FETCH_MAX: usize = 2_000;
/// Maximum number of digests listed.
const ROWS_MAX: usize = 100;
/// Maximum number of characters of statement text in a row.
const TEXT_CHARS_MAX: usize = 240;

/// A digest, formatted for a table row.
pub(super) struct Row {
    pub(super) id: String,
    pub(super) text: String,
    pub(super) database: String,
    /// Percentage of the total time of all statements.
    pub(super) share: u64,
    pub(super) total: String,
    pub(super) count: String,
    pub(super) mean: String,
    pub(super) p95: String,
    pub(super) slowest: String,
    pub(super) errors: String,
    pub(super) rows: String,
    pub(super) shards: String,
    /// True if the statement uses more than one shard on average.
    pub(super) is_cross_shard: bool,
    pub(super) last: String,
}

impl Row {
    /// Formats a digest. `total_us` is the total time of all statements.
    pub(super) fn new(d: &DigestView, total_us: u64, now_ms: u64) -> Self {
        let f = &d.totals;
        let text = match d.text.char_indices().nth(TEXT_CHARS_MAX) {
            Some((end, _)) => format!("{} …", &d.text[..end]),
            None => d.text.clone(),
        };
        Self {
            id: d.id.to_string(),
            text,
            database: d.database.clone(),
            share: formatting::percent(f.total_us, total_us),
            total: formatting::duration(f.total_us),
            count: formatting::count(f.count),
            mean: formatting::duration(f.mean_us()),
            p95: formatting::duration(d.latency.quantile(950)),
            slowest: formatting::duration(f.max_us),
            errors: match f.errors {
                0 => String::new(),
                n => formatting::count(n),
            },
            rows: formatting::average(f.rows_sent + f.rows_changed, f.count),
            shards: shards(f.shards, f.count),
            is_cross_shard: f.shards > f.count,
            last: formatting::ago(f.last_ms, now_ms),
        }
    }
}

/// Formats the average number of shards per execution.
pub(super) fn shards(shards: u64, count: u64) -> String {
    match shards {
        0 => "–".to_string(),
        n => formatting::average(n, count),
    }
}

/// An option of a drop-down list.
struct Choice {
    value: &'static str,
    name: &'static str,
    chosen: bool,
}

const ORDERS: [(&str, &str); 8] = [
    ("time", "total time"),
    ("slowest", "max latency"),
    ("mean", "average latency"),
    ("count", "execution count"),
    ("errors", "errors"),
    ("rows", "rows"),
    ("shards", "shards per execution"),
    ("latest", "last seen"),
];

/// Options of the "last seen" filter: minutes and label.
const SINCE: [(&str, &str); 4] = [
    ("", "any time"),
    ("60", "last hour"),
    ("10", "last 10 minutes"),
    ("1", "last minute"),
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
    since: String,
}

impl FilterParams {
    fn order(&self) -> DigestOrder {
        let at = ORDERS.iter().position(|(value, _)| *value == self.order);
        DigestOrder::ALL[at.unwrap_or(0)]
    }

    fn matches(&self, d: &DigestView, now_ms: u64) -> bool {
        let has = |all: &str, part: &str| all.to_lowercase().contains(&part.trim().to_lowercase());
        let minutes = self.since.parse().unwrap_or(u64::MAX / 60_000);
        has(&d.text, &self.text)
            && (self.database.is_empty() || d.database == self.database.trim())
            && (self.user.is_empty() || d.users.contains(self.user.trim()))
            && (self.shard.is_empty() || d.shards.contains_key(self.shard.trim()))
            && now_ms.saturating_sub(d.totals.last_ms) <= minutes * 60_000
    }

    fn is_filter(&self) -> bool {
        let fields = [
            &self.text,
            &self.database,
            &self.user,
            &self.shard,
            &self.since,
        ];
        fields.iter().any(|f| !f.is_empty())
    }
}

#[derive(Template)]
#[template(path = "statements.html")]
struct Statements {
    layout: Layout,
    params: FilterParams,
    orders: Vec<Choice>,
    since: Vec<Choice>,
    rows: Vec<Row>,
    /// Number of digests that match the filter.
    found: usize,
    is_filtered: bool,
    others: Option<(String, String)>,
}

fn choices(all: &[(&'static str, &'static str)], chosen: &str) -> Vec<Choice> {
    let choice = |(value, name): &(&'static str, &'static str)| Choice {
        value,
        name,
        chosen: *value == chosen,
    };
    all.iter().map(choice).collect()
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Query(params): Query<FilterParams>,
) -> Response {
    let list = dashboard.controller.proxies().digests(DigestsRequest {
        order: params.order(),
        limit: FETCH_MAX,
        only: None,
    });
    let (list, now_ms) = (list.await, now_ms());
    let time = list.digests.iter().map(|d| d.totals.total_us);
    let total_us = time.sum::<u64>() + list.others.total_us;
    let found = list.digests.iter().filter(|d| params.matches(d, now_ms));
    let found: Vec<_> = found.collect();
    let others = &list.others;
    html(&Statements {
        layout: dashboard
            .layout("Slow SQL", "/statements")
            .warn_unreachable(&list.unreachable, list.stale.as_ref()),
        orders: choices(&ORDERS, &params.order),
        since: choices(&SINCE, &params.since),
        rows: found
            .iter()
            .take(ROWS_MAX)
            .map(|d| Row::new(d, total_us, now_ms))
            .collect(),
        found: found.len(),
        is_filtered: params.is_filter(),
        others: (others.count > 0).then(|| {
            (
                formatting::count(others.count),
                formatting::duration(others.total_us),
            )
        }),
        params,
    })
}
