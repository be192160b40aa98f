//! Renders SVG line charts. Text colours come from the page, so one chart suits both themes.

use super::formatting;
use charts_rs::{Align, Box, Color, LegendCategory, LineChart, Series, Symbol};
use stats::LoadSecond;

const WIDTH: f32 = 640.0;
const HEIGHT: f32 = 200.0;
/// Maximum number of points per line; more would not be distinguishable.
const POINTS_MAX: usize = 150;
const BLUE: (u8, u8, u8) = (59, 130, 246);
const AMBER: (u8, u8, u8) = (245, 158, 11);
const RED: (u8, u8, u8) = (239, 68, 68);
/// Grid colour, visible on both light and dark backgrounds.
const GRID: (u8, u8, u8, u8) = (128, 128, 128, 48);

/// Groups the samples into at most `POINTS_MAX` buckets.
fn steps(seconds: &[LoadSecond]) -> impl Iterator<Item = &[LoadSecond]> {
    let step = seconds.len().div_ceil(POINTS_MAX).max(1);
    seconds.chunks(step)
}

fn draw(lines: Vec<(&str, Vec<f32>)>, colors: &[(u8, u8, u8)], times: Vec<String>) -> String {
    let several = lines.len() > 1;
    let series = lines.into_iter().map(Series::from).collect();
    let mut chart = LineChart::new(series, times);
    chart.width = WIDTH;
    chart.height = HEIGHT;
    chart.margin = Box {
        left: 8.0,
        top: 6.0,
        right: 12.0,
        bottom: 0.0,
    };
    chart.background_color = Color::transparent();
    chart.compact = true;
    chart.font_family = "Roboto".to_string();
    chart.legend.show = Some(several);
    chart.legend.align = Align::Right;
    chart.legend.category = LegendCategory::Rect;
    chart.legend.font.size = 12.0;
    chart.x_axis.boundary_gap = Some(false);
    chart.x_axis.font.size = 11.0;
    chart.x_axis.stroke_color = GRID.into();
    chart.grid.stroke_color = GRID.into();
    chart.series.symbol = Some(Symbol::None);
    chart.series.stroke_width = 1.5;
    chart.series.fill = !several;
    chart.series.fill_opacity = Some(0.15);
    chart.series.colors = colors.iter().map(|c| Color::from(*c)).collect();
    for axis in &mut chart.y_axis_configs {
        axis.font.size = 11.0;
        axis.split_number = 4;
        axis.min = Some(0.0);
    }
    // If rendering fails, leave the chart empty; the page also shows the numbers.
    chart.svg().unwrap_or_default()
}

fn times(seconds: &[LoadSecond]) -> Vec<String> {
    let last = steps(seconds).filter_map(|s| s.last());
    last.map(|s| formatting::time_of_day(s.at_s * 1_000))
        .collect()
}

/// Renders the QPS chart.
pub(super) fn throughput(seconds: &[LoadSecond]) -> String {
    let rate = |step: &[LoadSecond]| {
        let n: u64 = step.iter().map(|s| s.load.latency.count()).sum();
        n as f32 / step.len() as f32
    };
    let line = steps(seconds).map(rate).collect();
    draw(vec![("statements/s", line)], &[BLUE], times(seconds))
}

/// Renders the p50, p95 and p99 latency chart, in milliseconds.
pub(super) fn latency(seconds: &[LoadSecond]) -> String {
    let merged = |step: &[LoadSecond]| {
        let mut all = step[0].load.latency.clone();
        step[1..].iter().for_each(|s| all.merge(&s.load.latency));
        all
    };
    let all: Vec<_> = steps(seconds).map(merged).collect();
    let line = |thousandths| {
        let ms = all.iter().map(|b| b.quantile(thousandths) as f32 / 1_000.0);
        ms.collect::<Vec<_>>()
    };
    let lines = vec![("p50", line(500)), ("p95", line(950)), ("p99", line(990))];
    draw(lines, &[BLUE, AMBER, RED], times(seconds))
}

/// Renders the chart of errors per second.
pub(super) fn errors(seconds: &[LoadSecond]) -> String {
    let rate = |step: &[LoadSecond]| {
        let n: u64 = step.iter().map(|s| s.load.errors).sum();
        n as f32 / step.len() as f32
    };
    let line = steps(seconds).map(rate).collect();
    draw(vec![("errors/s", line)], &[RED], times(seconds))
}
