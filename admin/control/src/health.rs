//! Alerts, and shard health as seen by this proxy's latest health checks.

use crate::{Controller, instances};
use admin_types::alert::{AlertView, SilenceView};
use admin_types::instance::InstanceView;
use admin_types::shard::ShardHealth;
use catalog::silence::Silence;
use meta_client::clock::now_ms;
use shard::HealthStatus;

impl Controller {
    /// Returns when the alerts were last evaluated, in Unix milliseconds; 0 if never.
    pub fn alerts_evaluated_ms(&self) -> u64 {
        self.cluster().alerts.evaluated_ms()
    }

    /// Returns the firing alerts, the alert history and the active silences.
    pub fn alerts(&self) -> AlertView {
        let mut view = self.cluster().alerts.view();
        let catalog = self.cluster().catalog();
        let now_ms = now_ms();
        for alert in &mut view.firing {
            alert.silenced = catalog.is_silenced(&alert.name, &alert.subject, now_ms);
        }
        let silences = catalog.silences.iter();
        let silences = silences.filter(|(_, s)| s.until_ms > now_ms);
        let silence = |(number, s): (&u64, &Silence)| SilenceView {
            number: *number,
            criteria: s.describe_match(),
            until_ms: s.until_ms,
            reason: s.reason.clone(),
        };
        view.silences = silences.map(silence).collect();
        view
    }

    /// Describes the active replicas that failed their latest health check.
    pub fn unreachable_replicas(&self) -> Vec<String> {
        let mut all = instances::list(self.cluster());
        all.retain(|i| !i.is_primary() && i.state == catalog::InstanceState::Active.name());
        all.retain(|i| !i.reachable && !i.error.is_empty());
        let describe = |i: &InstanceView| format!("replica {}: {}", i.name, i.status());
        all.iter().map(describe).collect()
    }

    /// Returns the instances of all shards, each shard's primary first.
    pub async fn instances(&self) -> Vec<InstanceView> {
        instances::list_with_progress(self.cluster()).await
    }

    /// Returns the health of every shard in the catalog.
    pub fn shard_health(&self) -> Vec<ShardHealth> {
        let catalog = self.meta().watch().borrow().clone();
        let handles = self.cluster().shards.all();
        let view = |s: &catalog::Shard| {
            let health = handles.get(&s.name).map(|h| &h.health);
            let detail = health.map(|h| h.detail()).unwrap_or_default();
            let error = match health.map(|h| h.status()) {
                None => Some("this proxy has no account for the shard".to_string()),
                Some(HealthStatus::Up) => None,
                Some(HealthStatus::Failing) => Some(format!("not responding: {}", detail.error)),
                Some(HealthStatus::Down) => Some(format!("down: {}", detail.error)),
            };
            let (host, port) = s.primary().address();
            ShardHealth {
                name: s.name.clone(),
                address: format!("{host}:{port}"),
                replicas: s.instances().len() - 1,
                disabled: s.disabled,
                version: detail
                    .engine
                    .map_or(detail.version, |engine| engine.version),
                error,
            }
        };
        catalog.shards.values().map(view).collect()
    }
}
