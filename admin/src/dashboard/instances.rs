//! The Instances page, which compares all primaries and replicas, and the page of one instance.

use super::Dashboard;
use super::charts::{TimeAxis, Unit};
use super::page::{Layout, html};
use admin_types::instance::InstanceView;
use admin_types::instance_status::{InstanceStatus, MEASURES};
use askama::Template;
use axum::extract::{Path, State};
use axum::response::Response;

/// Points per chart.
const STEPS_MAX: u64 = 360;

#[derive(Template)]
#[template(path = "instances.html")]
struct Instances {
    layout: Layout,
    rows: Vec<(InstanceView, InstanceStatus)>,
    /// Empty on the page of all instances.
    charts: Vec<String>,
}

impl Instances {
    fn has_direct_clients(&self) -> bool {
        self.rows
            .iter()
            .any(|(_, status)| !status.direct_clients.is_empty())
    }
}

/// A shard's name stands for its primary. An unknown name, as in an old alert, gives the list.
pub(super) async fn show(
    State(dashboard): State<Dashboard>,
    name: Option<Path<String>>,
) -> Response {
    let name = name.map(|path| path.0).unwrap_or_default();
    let controller = &dashboard.controller;
    let (views, all) = tokio::join!(controller.instances(), controller.instance_status());
    let row = |view: InstanceView| {
        let status = all.iter().find(|status| status.name == view.name);
        (view, status.cloned().unwrap_or_default())
    };
    let mut page = Instances {
        layout: dashboard.layout("Instances", "/instances"),
        rows: views.into_iter().map(row).collect(),
        charts: Vec::new(),
    };
    let mut views = page.rows.iter().map(|(view, _)| view);
    let Some(view) = views.find(|v| v.name == name || v.shard == name).cloned() else {
        return html(&page);
    };
    page.rows.retain(|(other, _)| other.name == view.name);
    page.layout.title = format!("Instance {}", view.name);
    let range = page.layout.range.resolve();
    page.layout.coverage.get_or_insert_default().range = range;
    let step_s = (range.length_s() / STEPS_MAX).max(1);
    let axis = TimeAxis {
        range,
        step_s,
        markers: &[],
    };
    let board = controller.status_board();
    for (index, measure) in MEASURES.into_iter().enumerate() {
        let steps = range.from_s / step_s..range.to_s.div_ceil(step_s);
        let values = steps.map(|n| board.value(&view.name, index, (n + 1) * step_s * 1_000));
        let line = (view.name.clone(), values.collect());
        page.charts
            .push(axis.chart(measure.title, Unit::PerSecond, &[line]));
    }
    html(&page)
}
