//! Traffic rules, which block statements or limit their concurrency or rate.

use crate::command::Rejected;
use crate::model::Catalog;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of rules. Every statement is matched against all of them.
pub(crate) const TRAFFIC_RULES_MAX: usize = 100;
/// Maximum length of a name or reason, in bytes.
const TEXT_BYTES_MAX: usize = 400;

/// Fails if a name or reason is too long or has control characters.
pub(crate) fn check_single_lines<'a>(
    mut texts: impl Iterator<Item = &'a String>,
) -> Result<(), String> {
    if texts.any(|t| t.len() > TEXT_BYTES_MAX || t.contains(char::is_control)) {
        return Err(format!(
            "names and reasons must be a single line of at most {TEXT_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

/// A traffic rule. It matches the statements that equal it in every field that is set, and blocks them if it
/// has no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrafficRule {
    /// The statement digest to match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The user to match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The current database to match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// The client address to match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Maximum number of concurrent statements per proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency_max: Option<u32>,
    /// Maximum number of statements started per second per proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qps_max: Option<u32>,
    /// Expiry time in Unix milliseconds; `None` for a permanent rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// If true, statements that the rule would block are only counted.
    #[serde(default)]
    pub only_count: bool,
    /// The reason shown to clients whose statements are blocked.
    #[serde(default)]
    pub reason: String,
}

impl TrafficRule {
    fn check(&self) -> Result<(), String> {
        let names = [&self.digest, &self.user, &self.database, &self.client];
        check_single_lines(names.into_iter().flatten().chain([&self.reason]))?;
        let is_digest = |d: &String| d.len() == 16 && d.bytes().all(|b| b.is_ascii_hexdigit());
        if !self.digest.as_ref().is_none_or(is_digest) {
            return Err("a digest must have 16 hexadecimal digits".to_string());
        }
        if names.iter().all(|n| n.is_none()) {
            return Err(
                "a traffic rule must specify a digest, a user, a database or a client".to_string(),
            );
        }
        Ok(())
    }

    /// Describes the matched statements.
    pub fn describe_match(&self) -> String {
        let named = [
            ("digest", &self.digest),
            ("user", &self.user),
            ("database", &self.database),
            ("client", &self.client),
        ];
        let named = named
            .into_iter()
            .filter_map(|(what, name)| Some((what, name.as_ref()?)));
        let named: Vec<_> = named.map(|(what, name)| format!("{what} {name}")).collect();
        named.join(", ")
    }

    /// Describes the rule's effect on the matched statements.
    pub fn effect(&self) -> String {
        let limit = match (self.concurrency_max, self.qps_max) {
            (None, None) => "refused".to_string(),
            (Some(n), None) => format!("at most {n} concurrent"),
            (None, Some(n)) => format!("at most {n} QPS"),
            (Some(n), Some(m)) => format!("at most {n} concurrent and {m} QPS"),
        };
        if self.only_count {
            format!("only counted (would be: {limit})")
        } else {
            limit
        }
    }
}

impl Catalog {
    pub(crate) fn put_traffic_rule(&mut self, rule: &TrafficRule) -> Result<(), Rejected> {
        rule.check().map_err(Rejected::Invalid)?;
        if self.traffic.len() >= TRAFFIC_RULES_MAX {
            let why = format!(
                "the limit of {TRAFFIC_RULES_MAX} traffic rules is reached: drop one first"
            );
            return Err(Rejected::Invalid(why));
        }
        self.last_id += 1;
        Arc::make_mut(&mut self.traffic).insert(self.last_id, rule.clone());
        Ok(())
    }

    pub(crate) fn drop_traffic_rule(&mut self, number: u64) -> Result<(), Rejected> {
        let gone = Arc::make_mut(&mut self.traffic).remove(&number);
        gone.map(drop)
            .ok_or_else(|| Rejected::Missing(format!("traffic rule {number}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn rules_are_added_with_an_id_and_dropped() {
        let rule = TrafficRule {
            user: Some("report".to_string()),
            concurrency_max: Some(2),
            ..Default::default()
        };
        let empty = Catalog::default();
        let one = empty.apply(&Command::PutTrafficRule(rule.clone())).unwrap();
        assert_eq!(one.traffic.values().collect::<Vec<_>>(), [&rule]);
        let number = *one.traffic.keys().next().unwrap();
        let text = serde_json::to_string(&one).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&text).unwrap(), one);
        let gone = one.apply(&Command::DropTrafficRule { number }).unwrap();
        assert!(gone.traffic.is_empty());
        assert!(!serde_json::to_string(&gone).unwrap().contains("traffic"));
        assert!(gone.apply(&Command::DropTrafficRule { number }).is_err());
        assert_eq!(
            (rule.describe_match(), rule.effect()),
            ("user report".into(), "at most 2 concurrent".into())
        );
    }

    #[test]
    fn a_rule_without_criteria_or_with_invalid_names_is_refused() {
        let add_rule = |rule: TrafficRule| Catalog::default().apply(&Command::PutTrafficRule(rule));
        assert!(add_rule(TrafficRule::default()).is_err());
        for digest in ["x", "<b>", "0123456789abcdeg"] {
            let digest = Some(digest.to_string());
            assert!(
                add_rule(TrafficRule {
                    digest,
                    ..Default::default()
                })
                .is_err()
            );
        }
        let user = Some("a\nb".to_string());
        assert!(
            add_rule(TrafficRule {
                user,
                ..Default::default()
            })
            .is_err()
        );
    }
}
