//! The Audit page: cluster changes and who made them, newest first.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use catalog::Change;
use std::time::Duration;

/// Maximum number of changes shown.
const ROWS_MAX: usize = 200;
/// How long an action that needs no metadata service waits for its audit record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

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

impl Dashboard {
    /// Adds an action that does not change the catalog to the audit log. Such actions must work while the
    /// metadata service is down, so the proxy's log has them too, and the error is only a message to show.
    pub(super) async fn record_action(&self, who: &str, what: String) -> Result<(), String> {
        tracing::info!(who, action = what.as_str(), "dashboard action");
        let record = Change::RecordAction(what);
        let submitted = self.controller.meta().submit(who, record, None);
        let why = match tokio::time::timeout(RECORD_TIMEOUT, submitted).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(e)) => e.to_string(),
            Err(_) => "the metadata service did not respond".to_string(),
        };
        Err(format!(
            "The audit log may lack this action ({why}); the proxy's log has it."
        ))
    }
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
