//! Line charts and sparklines. Lines are stretched SVG and labels are HTML, so that text keeps its size at
//! any width. `assets/charts.js` adds values on hover and drag to zoom.

use super::formatting;
use askama::Template;
use serde_json::json;
use stats::history::{DAY_S, HOUR_S, HistoryReport, MINUTE_S, Marker, MarkerKind, TimeRange};
use stats::{StatementStats, UtcTimestamp};

/// Side of the SVG's square coordinate system.
const SIDE: f64 = 1_000.0;
/// Divisions of the value axis.
const DIVISIONS: u32 = 4;
/// Maximum labels on the time axis.
const TIME_LABELS_MAX: u64 = 5;

/// The unit of a chart's values.
#[derive(Debug, Clone, Copy)]
pub(super) enum Unit {
    PerSecond,
    Microseconds,
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Unit::Microseconds => formatting::duration(value.round() as u64),
            Unit::PerSecond if value >= 100.0 => formatting::count(value.round() as u64),
            Unit::PerSecond => {
                let decimals = if value >= 1.0 { 1 } else { 4 };
                let text = format!("{value:.decimals$}");
                text.trim_end_matches('0').trim_end_matches('.').to_string()
            }
        }
    }
}

/// A line's name, and its value at each step; `None` leaves a gap.
pub(super) type Line = (String, Vec<Option<f64>>);

/// The time axis that the charts of a page share.
pub(super) struct TimeAxis<'a> {
    pub(super) range: TimeRange,
    pub(super) step_s: u64,
    pub(super) markers: &'a [Marker],
}

#[derive(Template)]
#[template(path = "chart.html")]
struct Chart<'a> {
    title: &'a str,
    is_stacked: bool,
    /// Each line's name and SVG.
    paths: Vec<(&'a str, String)>,
    /// From top to bottom.
    values: Vec<String>,
    /// Each label's position in percent, and its text.
    times: Vec<(String, String)>,
    /// Each marker's position in percent, CSS class and text.
    markers: Vec<(String, &'static str, String)>,
    /// The values for the script, as JSON.
    data: String,
}

/// The smallest round value at least `max` that divides evenly among the labels.
fn axis_top(max: f64) -> f64 {
    let division = if max > 0.0 {
        max / f64::from(DIVISIONS)
    } else {
        1.0
    };
    let magnitude = 10f64.powf(division.log10().floor());
    let mut round = [1.0, 1.5, 2.0, 2.5, 3.0, 5.0]
        .into_iter()
        .map(|n| n * magnitude);
    round.find(|n| *n >= division).unwrap_or(10.0 * magnitude) * f64::from(DIVISIONS)
}

/// Draws a line through positions between 0 and 1, as SVG. A value without neighbours becomes a dot.
fn path(points: impl Iterator<Item = (f64, Option<f64>)>) -> String {
    let position =
        |(x, y): (f64, Option<f64>)| Some(format!("{:.0} {:.0}", x * SIDE, (1.0 - y?) * SIDE));
    let mut lines = String::new();
    let mut dots = String::new();
    for run in Vec::from_iter(points.map(position)).split(Option::is_none) {
        match &Vec::from_iter(run.iter().flatten().map(String::as_str))[..] {
            [] => {}
            [only] => dots += &format!("M{only}h0"),
            all => lines += &format!("M{}", all.join("L")),
        }
    }
    format!(r#"<path d="{lines}"/><path class="dots" d="{dots}"/>"#)
}

/// Renders a small chart without axes.
pub(super) fn sparkline(values: &[Option<f64>]) -> String {
    let top = values
        .iter()
        .flatten()
        .fold(f64::MIN_POSITIVE, |a, b| a.max(*b));
    let x = |n: usize| (n as f64 + 0.5) / values.len() as f64;
    let line = path(
        values
            .iter()
            .enumerate()
            .map(|(n, value)| (x(n), value.map(|v| v / top))),
    );
    format!(
        r#"<svg class="spark" viewBox="0 0 {SIDE} {SIDE}" preserveAspectRatio="none" aria-hidden="true">"#
    ) + &format!("{line}</svg>")
}

/// Computes a line from the statistics of each step and its length in seconds.
pub(super) fn line(
    report: &HistoryReport,
    name: &str,
    value: impl Fn(&StatementStats, f64) -> Option<f64>,
) -> Line {
    let steps = report.steps();
    let values = steps.map(|(at_s, point)| value(&point?.stats, report.seconds_of(at_s) as f64));
    (name.to_string(), values.collect())
}

/// The lines of p50, p95 and p99.
pub(super) fn latency_lines(line: impl Fn(&str, u64) -> Line) -> Vec<Line> {
    Vec::from(
        [("p50", 500), ("p95", 950), ("p99", 990)]
            .map(|(name, thousandths)| line(name, thousandths)),
    )
}

/// The latency quantiles of a report.
pub(super) fn latency(report: &HistoryReport) -> Vec<Line> {
    latency_lines(|name, q| {
        line(report, name, |s, _| {
            (s.totals.count > 0).then(|| s.quantile_us(q) as f64)
        })
    })
}

impl<'a> TimeAxis<'a> {
    pub(super) fn of(report: &'a HistoryReport) -> Self {
        Self {
            range: report.range,
            step_s: report.step_s.max(1),
            markers: &report.summary.markers,
        }
    }

    /// The position of a time, between 0 and 1.
    pub(super) fn x(&self, at_s: f64) -> f64 {
        ((at_s - self.range.from_s as f64) / self.range.length_s().max(1) as f64).clamp(0.0, 1.0)
    }

    fn percent(&self, at_s: u64) -> String {
        format!("{:.2}", 100.0 * self.x(at_s as f64))
    }

    /// The part of each step that lies in the range.
    fn steps(&self) -> Vec<TimeRange> {
        let TimeRange { from_s, to_s } = self.range.rounded(self.step_s);
        let starts = (from_s..to_s).step_by(self.step_s as usize);
        starts
            .map(|at_s| self.range.within(at_s, at_s + self.step_s))
            .collect()
    }

    /// The position in percent and the text of each label.
    pub(super) fn labels(&self) -> Vec<(String, String)> {
        let m = MINUTE_S;
        let h = HOUR_S;
        let d = DAY_S;
        let round = [
            15,
            30,
            m,
            2 * m,
            5 * m,
            15 * m,
            30 * m,
            h,
            2 * h,
            3 * h,
            6 * h,
            12 * h,
            d,
            2 * d,
            7 * d,
            28 * d,
        ];
        let fits = |every_s: &u64| self.range.length_s() / every_s <= TIME_LABELS_MAX;
        let every_s = round.into_iter().find(fits).unwrap_or(91 * d);
        let label = |at_s: u64| {
            let pattern = match at_s {
                _ if at_s.is_multiple_of(DAY_S) => "%b %-d",
                _ if every_s < MINUTE_S => "%T",
                _ => "%R",
            };
            (
                self.percent(at_s),
                UtcTimestamp(at_s * 1_000).format(pattern),
            )
        };
        let starts = self.range.from_s.next_multiple_of(every_s)..self.range.to_s;
        starts.step_by(every_s as usize).map(label).collect()
    }

    /// The JSON that the script reads; `lines` holds each line's name and formatted values.
    pub(super) fn script_data(&self, lines: serde_json::Value) -> String {
        let TimeRange { from_s, to_s } = self.range;
        json!({ "from": from_s, "to": to_s, "step": self.step_s, "lines": lines }).to_string()
    }

    /// Renders a chart.
    pub(super) fn chart(&self, title: &str, unit: Unit, lines: &[Line]) -> String {
        self.draw(title, unit, lines, None)
    }

    /// Renders a chart whose values are stacked, as one bar per step.
    pub(super) fn stacked(&self, title: &str, unit: Unit, lines: &[Line]) -> String {
        let mut sums = vec![0.0; self.steps().len()];
        for (_, values) in lines {
            for (sum, value) in sums.iter_mut().zip(values) {
                *sum += value.unwrap_or(0.0);
            }
        }
        self.draw(title, unit, lines, sums.into_iter().reduce(f64::max))
    }

    /// Draws a bar on each of the `heights`, which are between 0 and 1, and raises them.
    fn bars(&self, values: &[Option<f64>], top: f64, heights: &mut [f64]) -> String {
        let mut bars = String::new();
        for ((step, value), height) in self.steps().iter().zip(values).zip(heights) {
            let [left, right] = [step.from_s, step.to_s].map(|s| self.x(s as f64) * SIDE);
            let lower = (1.0 - *height) * SIDE;
            *height += value.unwrap_or(0.0) / top;
            let upper = (1.0 - *height) * SIDE;
            if upper < lower {
                bars += &format!("M{left:.0} {lower:.0}V{upper:.0}H{right:.0}V{lower:.0}z");
            }
        }
        format!(r#"<path class="bars" d="{bars}"/>"#)
    }

    fn draw(&self, title: &str, unit: Unit, lines: &[Line], stack_max: Option<f64>) -> String {
        let all = lines.iter().flat_map(|(_, values)| values.iter().flatten());
        let top = axis_top(all.fold(stack_max.unwrap_or(0.0), |a, b| b.max(a)));
        let steps = self.steps();
        let xs = Vec::from_iter(
            steps
                .iter()
                .map(|s| self.x((s.from_s + s.to_s) as f64 / 2.0)),
        );
        let mut heights = vec![0.0; steps.len()];
        let mut draw = |values: &[Option<f64>]| {
            if stack_max.is_some() {
                return self.bars(values, top, &mut heights);
            }
            path(xs.iter().zip(values).map(|(x, v)| (*x, v.map(|v| v / top))))
        };
        let marker = |m: &Marker| {
            let class = match m.kind {
                MarkerKind::SchemaChange | MarkerKind::Setting => "schema",
                MarkerKind::Cutover => "cutover",
                MarkerKind::Failover => "failover",
            };
            let text = format!("{} {}", formatting::time_of_day(m.at_ms), m.text);
            (self.percent(m.at_ms / 1_000), class, text)
        };
        let texts = |values: &[Option<f64>]| {
            Vec::from_iter(values.iter().map(|v| v.map(|v| unit.format(v))))
        };
        let data = Vec::from_iter(lines.iter().map(|(name, values)| (name, texts(values))));
        let value = |n| {
            if n == 0 {
                "0".to_string()
            } else {
                unit.format(top * f64::from(n) / f64::from(DIVISIONS))
            }
        };
        let chart = Chart {
            is_stacked: stack_max.is_some(),
            title,
            paths: lines
                .iter()
                .map(|(name, values)| (name.as_str(), draw(values)))
                .collect(),
            values: (0..=DIVISIONS).rev().map(value).collect(),
            times: self.labels(),
            markers: self
                .markers
                .iter()
                .filter(|m| self.range.contains_ms(m.at_ms))
                .map(marker)
                .collect(),
            data: self.script_data(json!(data)),
        };
        // If rendering fails, the chart is omitted; the page also shows the numbers.
        chart.render().unwrap_or_default()
    }
}
