//! The Audit page: cluster changes and who made them, newest first.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use askama::Template;
use axum::extract::State;
use axum::response::Response;

/// Maximum number of changes shown.
const ROWS_MAX: usize = 200;

struct ChangeRow {
    at: String,
    who: String,
    what: String,
    epoch: u64,
}

#[derive(Template)]
#[template(path = "audit.html")]
struct Audit {
    layout: Layout,
    changes: Vec<ChangeRow>,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let mut layout = dashboard.layout("Audit", "/audit");
    let records = match dashboard.controller.meta().state().await {
        Ok(state) => state.audit,
        Err(e) => {
            layout.warnings.push(format!("changes: {e}"));
            Default::default()
        }
    };
    let newest = records.into_iter().rev().take(ROWS_MAX);
    let changes = newest.map(|r| ChangeRow {
        at: formatting::timestamp(r.at_ms),
        who: r.who,
        what: r.what,
        epoch: r.epoch,
    });
    html(&Audit {
        layout,
        changes: changes.collect(),
    })
}
