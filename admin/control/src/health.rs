//! How the shards are, as the health checks of this proxy last saw them.

use crate::Orders;
use crate::traffic::now_ms;
use admin_types::alert::{AlertView, SilenceView};
use admin_types::shard::ShardHealth;
use catalog::silence::Silence;
use shard::Answers;

impl Orders {
    /// What is not as it should be.
    pub fn alerts(&self) -> AlertView {
        let (mut view, catalog) = (self.cluster().alerts.view(), self.cluster().catalog());
        let now_ms = now_ms();
        for alert in &mut view.firing {
            alert.silenced = catalog.is_silent(&alert.name, &alert.subject, now_ms);
        }
        let silences = catalog.silences.iter();
        let silences = silences.filter(|(_, s)| s.until_ms > now_ms);
        let silence = |(number, s): (&u64, &Silence)| SilenceView {
            number: *number,
            of_what: s.of_what(),
            until_ms: s.until_ms,
            reason: s.reason.clone(),
        };
        view.silences = silences.map(silence).collect();
        view
    }

    /// Every shard of the catalog.
    pub fn shard_health(&self) -> Vec<ShardHealth> {
        let catalog = self.meta().watch().borrow().clone();
        let handles = self.cluster().shards.all();
        let view = |s: &catalog::Shard| {
            let health = handles.get(&s.name).map(|h| &h.health);
            let detail = health.map(|h| h.detail()).unwrap_or_default();
            let trouble = match health.map(|h| h.answers()) {
                None => Some("this proxy has no account for it".to_string()),
                Some(Answers::Yes) => None,
                Some(Answers::NotNow) => Some(format!("does not answer: {}", detail.error)),
                Some(Answers::Down) => Some(format!("down: {}", detail.error)),
            };
            let (host, port) = s.primary().address();
            ShardHealth {
                name: s.name.clone(),
                address: format!("{host}:{port}"),
                replicas: s.instances().len() - 1,
                disabled: s.disabled,
                version: detail.version,
                trouble,
            }
        };
        catalog.shards.values().map(view).collect()
    }
}
