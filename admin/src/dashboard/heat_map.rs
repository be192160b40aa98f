//! The heat map of a table group: the load of its partitions over time.

use super::charts::TimeAxis;
use super::formatting;
use askama::Template;
use catalog::group::{Partition, TableGroup};
use serde_json::json;
use stats::history::{HistoryReport, Point};
use std::collections::BTreeSet;

/// Maximum number of rows; beyond that, adjacent partitions share one.
const ROWS_MAX: usize = 24;
/// Opacity of the least loaded cell.
const OPACITY_MIN: f64 = 0.08;

/// A cell with load. Positions are in thousandths of the width.
struct HeatCell {
    row: usize,
    left: String,
    width: String,
    opacity: String,
}

#[derive(Template)]
#[template(path = "heat_map.html")]
struct HeatMap {
    names: Vec<String>,
    cells: Vec<HeatCell>,
    times: Vec<(String, String)>,
    /// The QPS of the darkest cell.
    max: String,
    /// The values for the script, as JSON.
    data: String,
}

fn name(partitions: &[Partition]) -> String {
    match partitions {
        [first, .., last] => format!("{} to {}", first.name, last.name),
        _ => String::from_iter(partitions.iter().map(|p| p.name.as_str())),
    }
}

/// Renders the heat map; empty if the group had no load.
pub(super) fn render(group: &TableGroup, report: &HistoryReport) -> String {
    let per_row = group.partitions().len().div_ceil(ROWS_MAX).max(1);
    let rows = Vec::from_iter(group.partitions().chunks(per_row));
    // Each step's start, and its statements and seconds if it has history.
    let loads = |row: &&[Partition]| {
        let ids = BTreeSet::from_iter(row.iter().map(|p| p.id.0));
        let count = |point: &Point| {
            let own = point
                .partitions
                .iter()
                .filter(|(key, _)| key.group == group.id.0 && ids.contains(&key.partition));
            own.map(|(_, load)| load.reads + load.writes).sum::<u64>()
        };
        Vec::from_iter(
            report
                .steps()
                .map(|(at_s, point)| (at_s, point.map(|p| (count(p), report.seconds_of(at_s))))),
        )
    };
    let loads = Vec::from_iter(rows.iter().map(loads));
    let axis = TimeAxis::of(report);
    let qps = |(count, seconds): (u64, u64)| count as f64 / seconds as f64;
    let all = loads.iter().flatten().filter_map(|(_, load)| *load);
    let Some(max) = all
        .filter(|(count, _)| *count > 0)
        .max_by(|a, b| qps(*a).total_cmp(&qps(*b)))
    else {
        return String::new();
    };
    let mut cells = Vec::new();
    for (row, steps) in loads.iter().enumerate() {
        for (at_s, load) in steps
            .iter()
            .filter_map(|(at_s, load)| Some((at_s, load.filter(|l| l.0 > 0)?)))
        {
            let [left, right] = [*at_s, at_s + axis.step_s].map(|s| 1_000.0 * axis.x(s as f64));
            cells.push(HeatCell {
                row,
                left: format!("{left:.1}"),
                width: format!("{:.1}", right - left),
                opacity: format!(
                    "{:.2}",
                    OPACITY_MIN + (1.0 - OPACITY_MIN) * qps(load) / qps(max)
                ),
            });
        }
    }
    let names = Vec::from_iter(rows.iter().map(|row| name(row)));
    let texts = loads.iter().map(|steps| {
        Vec::from_iter(
            steps
                .iter()
                .map(|(_, l)| l.map(|(n, s)| formatting::rate(n, s))),
        )
    });
    let lines = Vec::from_iter(names.iter().zip(texts));
    let map = HeatMap {
        data: axis.script_data(json!(lines)),
        names,
        cells,
        times: axis.labels(),
        max: formatting::rate(max.0, max.1),
    };
    map.render().unwrap_or_default()
}
