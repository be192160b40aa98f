//! The latest inspection of the cluster, whichever proxy has run it.

use crate::proxies::Proxies;
use admin_types::report::Report;
use peers::call::InspectionRequest;
use serde::{Deserialize, Serialize};

/// A finished inspection.
#[derive(Debug, Serialize, Deserialize)]
pub struct InspectionRun {
    /// When it ended, in Unix milliseconds.
    pub at_ms: u64,
    /// Who has run it from the dashboard.
    pub who: Option<String>,
    /// Its findings.
    pub report: Report,
    /// Why the audit log has no record of that, if it has none.
    pub audit_error: Option<String>,
}

impl Proxies {
    /// Returns the latest inspection that this proxy has run or fetched.
    pub fn last_inspection(&self) -> Option<InspectionRun> {
        serde_json::from_str(&self.0.inspection().json).ok()
    }

    /// Makes `run` the latest inspection, even if the clock of the previous one was ahead.
    pub fn publish_inspection(&self, run: &InspectionRun) {
        let mut latest = self.0.inspection();
        latest.version = run.at_ms.max(latest.version + 1);
        latest.json = serde_json::to_string(run).unwrap_or_default();
    }

    /// Copies a later inspection from the other proxies. Sends nothing to the shards.
    pub async fn fetch_inspection(&self) {
        let version = self.0.inspection().version;
        let replies = self.0.call_all(InspectionRequest { version }).await;
        let mut latest = self.0.inspection();
        for other in replies.per_proxy.into_iter().filter_map(|r| r.result.ok()?) {
            if other.version > latest.version {
                *latest = other;
            }
        }
    }
}
