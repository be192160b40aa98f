//! Silences, which suppress alert notifications for a limited time.

use crate::command::Rejected;
use crate::model::Catalog;
use crate::traffic::check_single_lines;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of silences.
pub(crate) const SILENCES_MAX: usize = 100;

/// An alert silence. It matches the alerts that equal it in every field that is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Silence {
    /// The alert name to match, such as `ShardDown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// The subject to match, such as `shard s2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Expiry time, in Unix milliseconds.
    pub until_ms: u64,
    /// Human-readable reason.
    #[serde(default)]
    pub reason: String,
}

impl Silence {
    /// Returns true if the silence matches the alert and has not expired at `now_ms`.
    pub fn covers(&self, alert: &str, subject: &str, now_ms: u64) -> bool {
        let is = |name: &Option<String>, value: &str| name.as_ref().is_none_or(|n| n == value);
        now_ms < self.until_ms && is(&self.alert, alert) && is(&self.subject, subject)
    }

    /// Describes the matched alerts.
    pub fn describe_match(&self) -> String {
        match (&self.alert, &self.subject) {
            (None, None) => "all alerts".to_string(),
            (Some(alert), None) => alert.clone(),
            (None, Some(subject)) => format!("alerts for {subject}"),
            (Some(alert), Some(subject)) => format!("{alert} for {subject}"),
        }
    }

    fn check(&self) -> Result<(), String> {
        let texts = [&self.alert, &self.subject]
            .into_iter()
            .flatten()
            .chain([&self.reason]);
        check_single_lines(texts)
    }
}

impl Catalog {
    pub(crate) fn put_silence(&mut self, silence: &Silence) -> Result<(), Rejected> {
        silence.check().map_err(Rejected::Invalid)?;
        if self.silences.len() >= SILENCES_MAX {
            let why = format!("the limit of {SILENCES_MAX} silences is reached: remove one first");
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

    /// Returns true if any silence covers the alert at `now_ms`.
    pub fn is_silenced(&self, alert: &str, subject: &str, now_ms: u64) -> bool {
        let mut all = self.silences.values();
        all.any(|s| s.covers(alert, subject, now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn a_silence_covers_matching_alerts_until_it_expires() {
        let silence = Silence {
            subject: Some("shard s2".to_string()),
            until_ms: 5_000,
            ..Default::default()
        };
        let empty = Catalog::default();
        let one = empty.apply(&Command::PutSilence(silence)).unwrap();
        assert!(one.is_silenced("ShardDown", "shard s2", 4_999));
        assert!(!one.is_silenced("ShardDown", "shard s2", 5_000));
        assert!(!one.is_silenced("ShardDown", "shard s1", 0));
        let text = serde_json::to_string(&one).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&text).unwrap(), one);
        let number = *one.silences.keys().next().unwrap();
        let gone = one.apply(&Command::DropSilence { number }).unwrap();
        assert!(!gone.is_silenced("ShardDown", "shard s2", 0));
        assert!(!serde_json::to_string(&gone).unwrap().contains("silences"));
        assert!(gone.apply(&Command::DropSilence { number }).is_err());
    }
}
