//! The cluster health report: findings by severity, as JSON or Markdown.

use serde::{Deserialize, Serialize};
use std::fmt::Write;
use utoipa::ToSchema;

/// Severity of a finding. The highest one determines the exit code of `shardctl inspect`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The check passed.
    Ok,
    /// The check could not be made.
    Unknown,
    /// The finding needs attention.
    Warning,
    /// Something is not working, or data is at risk.
    Critical,
}

impl std::fmt::Display for Severity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Severity::Ok => "ok",
            Severity::Unknown => "unknown",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        })
    }
}

/// The result of one health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// Severity of the finding.
    pub severity: Severity,
    /// The inspected object: a shard, table, node or proxy.
    pub subject: String,
    /// Description of the finding.
    pub text: String,
    /// Recommended action; may be empty.
    pub advice: String,
}

impl Finding {
    /// Creates a finding for a check that passed.
    pub fn ok(subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self::new(Severity::Ok, subject, text, "")
    }

    /// Creates the finding that stops an upgrade, because it would strand a schema change.
    pub fn ddl_job_of_earlier_version(job: u64) -> Self {
        let text = "an earlier version has started the job, and this version cannot continue it";
        let advice = format!(
            "see shardctl job show {job}; before you upgrade another proxy, let the job finish, or run its \
             statement again or cancel it through a proxy of that version"
        );
        Self::new(Severity::Critical, format!("DDL job {job}"), text, advice)
    }

    /// Creates a finding of any severity.
    pub fn new(
        severity: Severity,
        subject: impl Into<String>,
        text: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            subject: subject.into(),
            text: text.into(),
            advice: advice.into(),
        }
    }
}

/// The results of all health checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Report {
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Creates a report, sorting the findings by descending severity.
    pub fn new(mut findings: Vec<Finding>) -> Self {
        findings.sort_by(|a, b| b.severity.cmp(&a.severity).then(a.subject.cmp(&b.subject)));
        Self { findings }
    }

    /// Returns the highest severity in the report.
    pub fn severity(&self) -> Severity {
        self.findings.first().map_or(Severity::Ok, |f| f.severity)
    }

    /// Renders the report as Markdown.
    pub fn markdown(&self) -> String {
        let mut out = format!("# Shardwright: {}\n", self.severity());
        for severity in [
            Severity::Critical,
            Severity::Warning,
            Severity::Unknown,
            Severity::Ok,
        ] {
            let list: Vec<_> = self
                .findings
                .iter()
                .filter(|f| f.severity == severity)
                .collect();
            if list.is_empty() {
                continue;
            }
            // Writing to a String cannot fail.
            let _ = write!(out, "\n## {severity} ({})\n\n", list.len());
            for f in list {
                let _ = writeln!(out, "- **{}**: {}", f.subject, f.text);
                if !f.advice.is_empty() {
                    let _ = writeln!(out, "  {}", f.advice);
                }
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_sorted_by_severity() {
        let r = Report::new(vec![
            Finding::ok("shard s1", "up"),
            Finding::new(Severity::Critical, "shard s2", "down", "start it"),
            Finding::new(Severity::Warning, "node 3", "lags", ""),
        ]);
        assert_eq!(r.severity(), Severity::Critical);
        let page = r.markdown();
        let at = |text: &str| page.find(text).unwrap();
        assert!(at("shard s2") < at("node 3") && at("node 3") < at("shard s1"));
        assert!(page.contains("start it"));
    }
}
