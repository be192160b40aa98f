//! The Inspection page: the report of the cluster's latest inspection.

use super::access::can_operate;
use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::report::{Finding, Report, Severity};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use control::last_inspection::InspectionRun;
use meta_client::clock::now_ms;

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
        let proxies = self.controller.proxies();
        proxies.publish_inspection(&InspectionRun {
            at_ms: now_ms(),
            who: Some(who.to_string()),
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
    dashboard.controller.proxies().fetch_inspection().await;
    let last = dashboard.controller.proxies().last_inspection();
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
        let by = run.who.map_or(String::new(), |who| format!(" by {who}"));
        page.origin = Some(format!("Run{by} at {at} ({ago})."));
        page.groups = groups(&run.report);
        page.audit_error = run.audit_error;
    }
    html(&page)
}
