//! The `[alerts]` configuration section.

use super::receivers::{EmailConfig, Receiver};
use serde::Deserialize;
use stats::OnlineValue;

/// `[alerts]`: alert thresholds and receivers. A threshold of 0 disables its alert.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertsConfig {
    /// Webhook that receives notifications in Alertmanager's format: `http://host:port/path`.
    pub webhook: Option<String>,
    /// E-mail notification settings.
    pub email: Option<EmailConfig>,
    /// How long a condition must persist before its alert fires.
    pub pending_period_s: OnlineValue,
    /// Threshold for the percentage of failing statements.
    pub error_percent: OnlineValue,
    /// Threshold for the lag of a replica or the change stream.
    pub replica_lag_s: OnlineValue,
    /// Threshold for the age of the last restore point, while binlogs are archived.
    pub restore_point_s: OnlineValue,
    /// Threshold for the age of the last backup of a cluster without a backup schedule.
    pub backup_days: u64,
    /// Threshold for the usage of an instance's disk.
    pub disk_percent: u64,
    /// Threshold for the time that a session is idle in a transaction.
    pub idle_transaction_s: u64,
    /// Interval between inspections, whose critical findings (full disks, lagging nodes) raise alerts.
    pub inspect_minutes: u64,
}

impl Default for AlertsConfig {
    fn default() -> Self {
        Self {
            webhook: None,
            email: None,
            pending_period_s: 30.into(),
            error_percent: 5.into(),
            replica_lag_s: 30.into(),
            restore_point_s: crate::backups::RESTORE_POINT_S.into(),
            backup_days: crate::backups::BACKUP_DAYS,
            disk_percent: crate::disks::USED_PERCENT_WARNING,
            idle_transaction_s: 60,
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
