//! The Transactions page: outcomes of distributed transactions, and in-doubt branches.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::counters::ProxyCounters;
use askama::Template;
use axum::extract::State;
use axum::response::Response;

/// Proxy counters and their labels on the page.
const OUTCOMES: [(&str, &str); 5] = [
    ("multi_shard_transactions_committed", "committed"),
    (
        "multi_shard_transactions_rolled_back",
        "rolled back during COMMIT",
    ),
    (
        "multi_shard_transactions_in_doubt",
        "in doubt when COMMIT returned",
    ),
    (
        "multi_shard_transactions_partially_committed",
        "partially committed",
    ),
    ("multi_shard_deadlocks", "deadlock victims"),
];

#[derive(Template)]
#[template(path = "transactions.html")]
struct Transactions {
    layout: Layout,
    /// Number of currently prepared branches.
    prepared: u64,
    oldest: String,
    outcomes: Vec<(&'static str, String)>,
    /// True if any transaction was only partially committed.
    partial: bool,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let list = dashboard.controller.proxies().counters().await;
    let sum = |name: &str| {
        let counts = list.proxies.iter().filter_map(|p| p.counts.get(name));
        counts.sum::<u64>()
    };
    // Every proxy scans all shards, so take the maximum instead of the sum.
    let oldest = list.proxies.iter().max_by_key(|p| p.prepared);
    let of = |field: fn(&ProxyCounters) -> u64| oldest.map_or(0, field);
    html(&Transactions {
        layout: dashboard
            .layout("Transactions", "/transactions")
            .warn_unreachable(&list.unreachable, list.stale.as_ref()),
        prepared: of(|p| p.prepared),
        oldest: formatting::duration(of(|p| p.prepared_oldest_ms) * 1_000),
        outcomes: OUTCOMES
            .map(|(name, meaning)| (meaning, formatting::count(sum(name))))
            .into(),
        partial: sum("multi_shard_transactions_partially_committed") > 0,
    })
}
