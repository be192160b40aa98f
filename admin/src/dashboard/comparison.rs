//! The Compare page: the digests that are new or slower than in a baseline period.

use super::page::{Layout, html};
use super::statements::{self, Row, TEXT_CHARS_MAX};
use super::time_range::{PageRange, absolute};
use super::{Dashboard, formatting};
use admin_types::statistics::Coverage;
use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use meta_client::clock::now_ms;
use serde::Deserialize;
use stats::StatementStats;
use stats::history::{DAY_S, MINUTE_S, PeriodComparison, Regression, Selection, TimeRange};

/// Maximum number of digests per list.
const ROWS_MAX: usize = 50;

/// The baseline; by default the period of the same length just before.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Params {
    baseline_from: String,
    baseline_to: String,
}

struct RegressionRow {
    id: String,
    text: String,
    database: String,
    causes: Vec<&'static str>,
    factor: String,
    added: String,
    /// Count, average and p95, each in the baseline and in the period.
    figures: [[String; 2]; 3],
}

#[derive(Template)]
#[template(path = "comparison.html")]
struct Page {
    layout: Layout,
    baseline: Coverage,
    baseline_from: String,
    baseline_to: String,
    /// Label and query string of the suggested baselines.
    suggestions: Vec<(&'static str, String)>,
    /// Why there is no comparison.
    notice: Option<Result<String, String>>,
    /// Name and value in the baseline and in the period.
    totals: Vec<(&'static str, [String; 2])>,
    regressed: Vec<RegressionRow>,
    /// The new digests.
    rows: Vec<Row>,
    new_count: usize,
    query: String,
}

fn figures(both: [&StatementStats; 2]) -> [[String; 2]; 3] {
    [
        both.map(|s| formatting::count(s.totals.count)),
        both.map(|s| formatting::duration(s.totals.mean_us())),
        both.map(|s| formatting::duration(s.quantile_us(950))),
    ]
}

fn regression(regression: &Regression<'_>) -> RegressionRow {
    let before = &regression.before.stats;
    let after = &regression.after.stats;
    RegressionRow {
        id: regression.after.id.to_string(),
        text: formatting::shorten(&regression.after.text, TEXT_CHARS_MAX),
        database: regression.after.database.clone(),
        causes: Vec::from_iter(regression.after.main_cause().map(|cause| cause.name())),
        factor: formatting::average(after.totals.mean_us(), before.totals.mean_us()),
        added: formatting::duration(regression.added_us),
        figures: figures([before, after]),
    }
}

fn earlier(range: TimeRange, by_s: u64) -> TimeRange {
    TimeRange {
        from_s: range.from_s.saturating_sub(by_s),
        to_s: range.to_s.saturating_sub(by_s),
    }
}

pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    Query(params): Query<Params>,
) -> Response {
    let page = PageRange::current();
    let proxies = dashboard.controller.proxies();
    let period = proxies.history(page.resolve(), Selection::Digests).await;
    let range = period.report.range.rounded(MINUTE_S);
    let asked = match (params.baseline_from.trim(), params.baseline_to.trim()) {
        ("", "") => Ok(earlier(range, range.length_s())),
        (from, to) => TimeRange::parse(from, to, now_ms() / 1_000),
    };
    let base = asked.clone().unwrap_or(earlier(range, range.length_s()));
    let baseline = proxies.history(base, Selection::Digests).await;
    let both = [&baseline, &period].map(|history| &history.report.summary.stats);
    let error = match asked {
        Err(error) => Some(format!("Baseline: {error}.")),
        Ok(_) if both[0].totals.count == 0 => {
            Some("The baseline has no statements; choose another.".to_string())
        }
        Ok(_) => None,
    };
    let comparison = PeriodComparison::of(&baseline.report.digests, &period.report.digests);
    let PeriodComparison { new, regressed } = if error.is_none() {
        comparison
    } else {
        Default::default()
    };
    let suggest = |(label, by_s)| {
        let TimeRange { from_s, to_s } = earlier(range, by_s);
        (
            label,
            format!(
                "&baseline_from={}&baseline_to={}",
                absolute(from_s),
                absolute(to_s)
            ),
        )
    };
    let layout = dashboard.layout("Slow SQL", "/statements");
    html(&Page {
        rows: statements::rows(&dashboard, &period, &new[..new.len().min(ROWS_MAX)]).await,
        layout: layout
            .with_history(&period.coverage)
            .with_history(&baseline.coverage),
        baseline: baseline.coverage.clone(),
        baseline_from: absolute(base.from_s),
        baseline_to: absolute(base.to_s),
        suggestions: [("a day earlier", DAY_S), ("a week earlier", 7 * DAY_S)]
            .map(suggest)
            .into(),
        notice: error.map(Err),
        totals: ["Statements", "Average latency", "Latency p95"]
            .into_iter()
            .zip(figures(both))
            .collect(),
        regressed: regressed.iter().take(ROWS_MAX).map(regression).collect(),
        new_count: new.len(),
        query: page.query(),
    })
}
