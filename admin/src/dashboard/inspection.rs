//! The Inspection page: the report of the last inspection that was run from this proxy's dashboard.

use super::access::can_operate;
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::report::{Finding, Report, Severity};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use meta_client::clock::now_ms;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Clone)]
struct InspectionRun {
    at_ms: u64,
    who: String,
    report: Report,
    /// Why the audit log has no record of the inspection, if it has none.
    audit_error: Option<String>,
}

/// The last inspection, which all users see.
#[derive(Default)]
pub(super) struct LastInspection(Mutex<Option<InspectionRun>>);

impl LastInspection {
    fn lock(&self) -> MutexGuard<'_, Option<InspectionRun>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The findings of one severity.
struct FindingGroup {
    title: &'static str,
    /// The CSS class of the group's tile, if it has findings.
    class: &'static str,
    findings: Vec<Finding>,
}

#[derive(Template)]
#[template(path = "inspection.html")]
struct Inspection {
    layout: Layout,
    can_operate: bool,
    /// When and by whom the inspection was run; `None` before the first one.
    origin: Option<String>,
    audit_error: Option<String>,
    groups: Vec<FindingGroup>,
}

impl Dashboard {
    /// Inspects the cluster on behalf of `who`, and stores the report for the Inspection page.
    pub(super) async fn inspect(&self, who: &str) {
        let report = self.controller.inspect().await;
        let what = format!("ran an inspection: {}", report.severity());
        let audit_error = self.record_action(who, what).await.err();
        *self.last_inspection.lock() = Some(InspectionRun {
            at_ms: now_ms(),
            who: who.to_string(),
            report,
            audit_error,
        });
    }
}

fn groups(report: &Report) -> Vec<FindingGroup> {
    let group = |severity: Severity, title: &'static str, class: &'static str| {
        let findings = report.findings.iter().filter(|f| f.severity == severity);
        FindingGroup {
            title,
            class,
            findings: findings.cloned().collect(),
        }
    };
    vec![
        group(Severity::Critical, "Critical", "critical"),
        group(Severity::Warning, "Warnings", "warning"),
        group(Severity::Unknown, "Unknown", "unknown"),
        group(Severity::Ok, "Passed", "good"),
    ]
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let last = dashboard.last_inspection.lock().clone();
    let mut page = Inspection {
        layout: dashboard.layout("Inspection", "/inspection"),
        can_operate: can_operate(),
        origin: None,
        audit_error: None,
        groups: Vec::new(),
    };
    if let Some(run) = last {
        let at = formatting::timestamp(run.at_ms);
        let ago = formatting::ago(run.at_ms, now_ms());
        page.origin = Some(format!("Run by {} at {at} ({ago}).", run.who));
        page.groups = groups(&run.report);
        page.audit_error = run.audit_error;
    }
    html(&page)
}
