//! Response types of `GET /v1/alerts`, and the commands for silences.

use catalog::Command;
use catalog::silence::Silence;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Firing alerts, alert history and silences.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertView {
    /// The alerts that are currently firing.
    pub firing: Vec<AlertEvent>,
    /// Alerts that fired or were resolved, newest first.
    pub history: Vec<AlertEvent>,
    /// The active silences.
    #[serde(default)]
    pub silences: Vec<SilenceView>,
}

/// A firing or resolved alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertEvent {
    /// Alert name, such as `ShardDown`.
    pub name: String,
    /// The affected object, such as `shard s2`.
    pub subject: String,
    /// `critical` or `warning`.
    pub severity: String,
    /// Description of the problem, with advice.
    pub text: String,
    /// Start time in Unix milliseconds.
    pub since_ms: u64,
    /// End time in Unix milliseconds, if the alert is resolved.
    pub until_ms: Option<u64>,
    /// True if a silence currently suppresses the alert's notifications.
    #[serde(default)]
    pub silenced: bool,
}

/// An active silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SilenceView {
    /// Silence number.
    pub number: u64,
    /// Description of the alerts that the silence matches.
    pub criteria: String,
    /// Expiry time in Unix milliseconds.
    pub until_ms: u64,
    /// Reason for the silence.
    pub reason: String,
}

/// An admin command that creates or removes a silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SilenceCommand {
    /// Temporarily suppresses notifications for the alerts that match all given fields.
    PutSilence {
        /// Alert name to match.
        #[serde(default)]
        alert: Option<String>,
        /// Alert subject to match.
        #[serde(default)]
        subject: Option<String>,
        /// Duration in minutes.
        minutes: u32,
        /// Reason for the silence.
        #[serde(default)]
        reason: Option<String>,
    },
    /// Removes a silence.
    DropSilence {
        /// Silence number.
        number: u64,
    },
}

impl SilenceCommand {
    /// Converts this to a catalog command. The expiry is relative to `now_ms`, in Unix milliseconds.
    pub fn into_catalog(self, now_ms: u64) -> Command {
        match self {
            SilenceCommand::DropSilence { number } => Command::DropSilence { number },
            SilenceCommand::PutSilence {
                alert,
                subject,
                minutes,
                reason,
            } => Command::PutSilence(Silence {
                alert,
                subject,
                until_ms: now_ms + u64::from(minutes) * 60_000,
                reason: reason.unwrap_or_default(),
            }),
        }
    }
}
