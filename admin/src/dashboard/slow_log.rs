//! The Slow log page: single slow executions with their diagnosis and its evidence.

use super::page::{Layout, html};
use super::time_range::PageRange;
use super::{Dashboard, formatting};
use admin_types::statistics::SlowView;
use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use serde::Deserialize;
use stats::evidence::ObservedExecution;
use stats::history::{Selection, SlowOrder};
use stats::{ShardTime, SlowStatement};

/// Maximum number of executions listed.
const ROWS_MAX: usize = 100;
/// Characters of the statement in the summary line.
const TITLE_CHARS_MAX: usize = 70;

/// One slow execution, formatted for `slow_rows.html`.
pub(super) struct Execution {
    pub(super) s: SlowStatement,
    pub(super) proxy: String,
    pub(super) at: String,
    pub(super) time: String,
    pub(super) title: String,
    /// The latency breakdown and the sizes.
    pub(super) figures: String,
    /// Shard, percentage and response time. Empty unless the statement used several shards.
    pub(super) shards: Vec<(String, u64, String)>,
    pub(super) sampled: Option<ObservedExecution>,
}

fn figures(statement: &SlowStatement) -> String {
    let lock_us = statement.lock_us().unwrap_or(0);
    let parts = [
        (statement.wait_us, "connection wait"),
        (lock_us, "lock wait"),
        (statement.shards_us() - lock_us, "on shards"),
        (statement.merge_us, "merging"),
        (statement.client_us, "sending to client"),
    ];
    let parts = parts.iter().filter(|(us, _)| *us > 0);
    let mut parts =
        Vec::from_iter(parts.map(|(us, what)| format!("{} {what}", formatting::duration(*us))));
    parts.push(formatting::row_count(
        statement.rows_sent + statement.rows_changed,
    ));
    parts.extend(
        statement
            .rows_examined()
            .map(|n| format!("at least {} examined", formatting::row_count(n))),
    );
    parts.push(format!(
        "{} from the shards",
        formatting::bytes(statement.bytes)
    ));
    parts.join(" · ")
}

impl From<SlowView> for Execution {
    fn from(
        SlowView {
            proxy,
            statement: s,
        }: SlowView,
    ) -> Self {
        let shard = |t: &ShardTime| {
            let percent = formatting::percent(t.waited_us, s.total_us);
            (t.to_string(), percent, formatting::duration(t.waited_us))
        };
        Self {
            proxy,
            at: formatting::timestamp(s.at_ms),
            time: formatting::duration(s.total_us),
            title: formatting::shorten(&s.text, TITLE_CHARS_MAX),
            figures: figures(&s),
            shards: s
                .waits
                .iter()
                .filter(|_| s.waits.len() > 1)
                .map(shard)
                .collect(),
            sampled: s.evidence.as_ref().and_then(|e| e.execution.clone()),
            s,
        }
    }
}

#[derive(Template)]
#[template(path = "slow_log.html")]
struct SlowLog {
    layout: Layout,
    executions: Vec<Execution>,
    /// Number of slow statements in the range.
    count: String,
    is_by_latency: bool,
}

#[derive(Deserialize)]
pub(super) struct Params {
    #[serde(default)]
    order: SlowOrder,
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Query(Params { order }): Query<Params>,
) -> Response {
    let selection = Selection::Slow {
        digest: None,
        order,
        limit: ROWS_MAX,
    };
    let history = dashboard
        .controller
        .proxies()
        .history(PageRange::current().resolve(), selection)
        .await;
    html(&SlowLog {
        layout: dashboard
            .layout("Slow SQL", "/statements")
            .with_history(&history.coverage),
        executions: history.slow.into_iter().map(Execution::from).collect(),
        count: formatting::count(history.report.summary.stats.totals.slow),
        is_by_latency: order == SlowOrder::Slowest,
    })
}
