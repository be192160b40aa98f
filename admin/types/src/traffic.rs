//! Response type of `GET /v1/traffic`, and the commands for traffic rules.

use catalog::Command;
use catalog::traffic::TrafficRule;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An active traffic rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrafficRuleView {
    /// Rule number.
    pub number: u64,
    /// Description of the statements that the rule matches.
    pub criteria: String,
    /// Description of the rule's limit.
    pub effect: String,
    /// Reason for the rule.
    pub reason: String,
    /// Expiry time in Unix milliseconds, if any.
    pub until_ms: Option<u64>,
    /// Number of statements that the rule refused, or would have refused, on all proxies.
    pub hits: u64,
}

/// An admin command that creates or drops a traffic rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum TrafficCommand {
    /// Creates a rule for the statements that match all given fields. Without a limit, they are refused.
    PutTrafficRule {
        /// Statement digest to match.
        #[serde(default)]
        digest: Option<String>,
        /// User name to match.
        #[serde(default)]
        user: Option<String>,
        /// Current database to match.
        #[serde(default)]
        database: Option<String>,
        /// Client address to match.
        #[serde(default)]
        client: Option<String>,
        /// Maximum number of concurrent statements per proxy.
        #[serde(default)]
        concurrency_max: Option<u32>,
        /// Maximum QPS per proxy.
        #[serde(default)]
        qps_max: Option<u32>,
        /// Duration in minutes; `None` for a permanent rule.
        #[serde(default)]
        minutes: Option<u32>,
        /// Only count hits; do not block or throttle.
        #[serde(default)]
        only_count: Option<bool>,
        /// Reason, included in the error that clients receive.
        #[serde(default)]
        reason: Option<String>,
    },
    /// Drops a traffic rule.
    DropTrafficRule {
        /// Rule number.
        number: u64,
    },
}

impl TrafficCommand {
    /// Converts this to a catalog command. The expiry is relative to `now_ms`, in Unix milliseconds.
    pub fn into_catalog(self, now_ms: u64) -> Command {
        match self {
            TrafficCommand::DropTrafficRule { number } => Command::DropTrafficRule { number },
            TrafficCommand::PutTrafficRule {
                digest,
                user,
                database,
                client,
                concurrency_max,
                qps_max,
                minutes,
                only_count,
                reason,
            } => Command::PutTrafficRule(TrafficRule {
                digest,
                user,
                database,
                client,
                concurrency_max,
                qps_max,
                until_ms: minutes.map(|m| now_ms + u64::from(m) * 60_000),
                only_count: only_count.unwrap_or_default(),
                reason: reason.unwrap_or_default(),
            }),
        }
    }
}
