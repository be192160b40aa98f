//! Traffic rules: which statements are refused, or run only so many at once or in a second.

use crate::command::Rejected;
use crate::model::Catalog;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Rules at once: each statement is compared with all of them.
pub(crate) const TRAFFIC_RULES_MAX: usize = 100;
/// Longest name or reason in a rule, in bytes.
const TEXT_BYTES_MAX: usize = 400;

/// A rule. It concerns statements that are like it in all that it names; without a limit they are refused.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrafficRule {
    /// Statements of this digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Of this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// While this database is current.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// From this address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// So many run at once at each proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_max: Option<u32>,
    /// So many begin in a second at each proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_second_max: Option<u32>,
    /// Until when, in milliseconds since 1970; for good without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// Statements are counted and let through.
    #[serde(default)]
    pub only_count: bool,
    /// Why, for those whose statements it stops.
    #[serde(default)]
    pub reason: String,
}

impl TrafficRule {
    fn check(&self) -> Result<(), String> {
        let names = [&self.digest, &self.user, &self.database, &self.client];
        let mut texts = names.into_iter().flatten().chain([&self.reason]);
        if texts.any(|t| t.len() > TEXT_BYTES_MAX || t.contains(char::is_control)) {
            return Err(format!(
                "names and reasons have at most {TEXT_BYTES_MAX} bytes, in one line"
            ));
        }
        let is_digest = |d: &String| d.len() == 16 && d.bytes().all(|b| b.is_ascii_hexdigit());
        if !self.digest.as_ref().is_none_or(is_digest) {
            return Err("a digest has 16 hexadecimal digits".to_string());
        }
        if names.iter().all(|n| n.is_none()) {
            return Err(
                "a traffic rule names at least a digest, a user, a database or a client"
                    .to_string(),
            );
        }
        Ok(())
    }

    /// Which statements, in words.
    pub fn whose(&self) -> String {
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

    /// What becomes of them, in words.
    pub fn effect(&self) -> String {
        let limit = match (self.running_max, self.per_second_max) {
            (None, None) => "refused".to_string(),
            (Some(n), None) => format!("at most {n} at once"),
            (None, Some(n)) => format!("at most {n} a second"),
            (Some(n), Some(m)) => format!("at most {n} at once and {m} a second"),
        };
        match self.only_count {
            true => format!("only counted (would be: {limit})"),
            false => limit,
        }
    }
}

impl Catalog {
    pub(crate) fn put_traffic_rule(&mut self, rule: &TrafficRule) -> Result<(), Rejected> {
        rule.check().map_err(Rejected::Invalid)?;
        if self.traffic.len() >= TRAFFIC_RULES_MAX {
            let why =
                format!("there are {TRAFFIC_RULES_MAX} traffic rules already: drop one first");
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
    fn rules_come_with_a_number_and_go() {
        let rule = TrafficRule {
            user: Some("report".to_string()),
            running_max: Some(2),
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
            (rule.whose(), rule.effect()),
            ("user report".into(), "at most 2 at once".into())
        );
    }

    #[test]
    fn a_rule_for_everybody_or_with_odd_names_is_refused() {
        let odd = |rule: TrafficRule| Catalog::default().apply(&Command::PutTrafficRule(rule));
        assert!(odd(TrafficRule::default()).is_err());
        for digest in ["x", "<b>", "0123456789abcdeg"] {
            let digest = Some(digest.to_string());
            assert!(
                odd(TrafficRule {
                    digest,
                    ..Default::default()
                })
                .is_err()
            );
        }
        let user = Some("a\nb".to_string());
        assert!(
            odd(TrafficRule {
                user,
                ..Default::default()
            })
            .is_err()
        );
    }
}
