//! The `[alerts]` configuration section.

use super::receivers::{EmailConfig, Receiver};
use serde::Deserialize;

/// `[alerts]`: alert thresholds and receivers. A threshold of 0 disables its alert.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertsConfig {
    /// Webhook that receives notifications in Alertmanager's format: `http://host:port/path`.
    pub webhook: Option<String>,
    /// E-mail notification settings.
    pub email: Option<EmailConfig>,
    /// Interval between alert evaluations.
    pub interval_s: u64,
    /// How long a condition must persist before its alert fires.
    pub pending_period_s: u64,
    /// Threshold for the percentage of failing statements.
    pub error_percent: u64,
    /// Threshold for slow statements per minute.
    pub slow_per_minute: u64,
    /// Threshold for the age of an in-doubt distributed transaction.
    pub in_doubt_ms: u64,
    /// Threshold for the age of an unfinished job.
    pub job_minutes: u64,
    /// Threshold for the lag of a replica.
    pub replica_lag_s: u64,
    /// Threshold for the age of the last restore point, while binlogs are archived.
    pub restore_point_s: u64,
    /// Interval between inspections, whose critical findings (full disks, lagging nodes) raise alerts.
    pub inspect_minutes: u64,
}

impl Default for AlertsConfig {
    fn default() -> Self {
        Self {
            webhook: None,
            email: None,
            interval_s: 10,
            pending_period_s: 30,
            error_percent: 5,
            slow_per_minute: 60,
            in_doubt_ms: 5_000,
            job_minutes: 60,
            replica_lag_s: 30,
            restore_point_s: 120,
            inspect_minutes: 10,
        }
    }
}

/// A validation message that says which setting of an alert receiver is unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidReceiver(String);

impl AlertsConfig {
    /// Fails if a receiver's address or password file is unusable. Needs a Tokio runtime; sends nothing.
    pub fn check(&self) -> Result<(), InvalidReceiver> {
        self.receivers()
            .try_for_each(|receivers| receivers.map(drop).map_err(InvalidReceiver))
    }

    pub(super) fn receivers(&self) -> impl Iterator<Item = Result<Vec<Receiver>, String>> {
        let webhook = self.webhook.as_deref().map(Receiver::webhook);
        let webhook = webhook.map(|w| w.map(|one| vec![one]));
        webhook
            .into_iter()
            .chain(self.email.as_ref().map(Receiver::email))
    }
}
