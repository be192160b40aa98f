//! Silences: alerts that nobody wants to hear of for a while.

use crate::command::Rejected;
use crate::model::Catalog;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Silences at once.
pub(crate) const SILENCES_MAX: usize = 100;
/// Longest name or reason, in bytes.
const TEXT_BYTES_MAX: usize = 400;

/// A silence. It concerns alerts that are like it in all that it names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Silence {
    /// Alerts of this name, as `ShardDown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// About this, as `shard s2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Until when, in milliseconds since 1970.
    pub until_ms: u64,
    /// Why.
    #[serde(default)]
    pub reason: String,
}

impl Silence {
    /// True if an alert is quiet at a moment because of it.
    pub fn covers(&self, alert: &str, subject: &str, now_ms: u64) -> bool {
        let is = |name: &Option<String>, value: &str| name.as_ref().is_none_or(|n| n == value);
        now_ms < self.until_ms && is(&self.alert, alert) && is(&self.subject, subject)
    }

    /// Which alerts, in words.
    pub fn of_what(&self) -> String {
        match (&self.alert, &self.subject) {
            (None, None) => "every alert".to_string(),
            (Some(alert), None) => alert.clone(),
            (None, Some(subject)) => format!("alerts of {subject}"),
            (Some(alert), Some(subject)) => format!("{alert} of {subject}"),
        }
    }

    fn check(&self) -> Result<(), String> {
        let mut texts = [&self.alert, &self.subject]
            .into_iter()
            .flatten()
            .chain([&self.reason]);
        if texts.any(|t| t.len() > TEXT_BYTES_MAX || t.contains(char::is_control)) {
            return Err(format!(
                "names and reasons have at most {TEXT_BYTES_MAX} bytes, in one line"
            ));
        }
        Ok(())
    }
}

impl Catalog {
    pub(crate) fn put_silence(&mut self, silence: &Silence) -> Result<(), Rejected> {
        silence.check().map_err(Rejected::Invalid)?;
        if self.silences.len() >= SILENCES_MAX {
            let why = format!("there are {SILENCES_MAX} silences already: end one first");
            return Err(Rejected::Invalid(why));
        }
        self.last_id += 1;
        Arc::make_mut(&mut self.silences).insert(self.last_id, silence.clone());
        Ok(())
    }

    pub(crate) fn drop_silence(&mut self, number: u64) -> Result<(), Rejected> {
        let gone = Arc::make_mut(&mut self.silences).remove(&number);
        gone.map(drop)
            .ok_or_else(|| Rejected::Missing(format!("silence {number}")))
    }

    /// True if nobody wants to hear of an alert at a moment.
    pub fn is_silent(&self, alert: &str, subject: &str, now_ms: u64) -> bool {
        let mut all = self.silences.values();
        all.any(|s| s.covers(alert, subject, now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn a_silence_covers_what_it_names_until_it_ends() {
        let silence = Silence {
            subject: Some("shard s2".to_string()),
            until_ms: 5_000,
            ..Default::default()
        };
        let empty = Catalog::default();
        let one = empty.apply(&Command::PutSilence(silence)).unwrap();
        assert!(one.is_silent("ShardDown", "shard s2", 4_999));
        assert!(!one.is_silent("ShardDown", "shard s2", 5_000));
        assert!(!one.is_silent("ShardDown", "shard s1", 0));
        let text = serde_json::to_string(&one).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&text).unwrap(), one);
        let number = *one.silences.keys().next().unwrap();
        let gone = one.apply(&Command::DropSilence { number }).unwrap();
        assert!(!gone.is_silent("ShardDown", "shard s2", 0));
        assert!(!serde_json::to_string(&gone).unwrap().contains("silences"));
        assert!(gone.apply(&Command::DropSilence { number }).is_err());
    }
}
