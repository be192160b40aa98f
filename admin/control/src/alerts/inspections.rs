//! What `shardctl inspect` calls critical, found beside the looks: a server that hangs in the middle of an
//! inspection must not keep other alerts back.

use super::AlertsConfig;
use crate::{Cluster, inspect};
use admin_types::report::{Finding, Severity};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// A longer inspection is given up.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The last inspections.
#[derive(Default)]
pub(super) struct Inspections {
    running: Option<JoinHandle<Option<Vec<Finding>>>>,
    /// When the last one began, in milliseconds since 1970.
    began_ms: u64,
    /// What it found, by subject.
    found: Vec<Finding>,
    /// What the one before it had found too.
    lasting: Vec<Finding>,
}

impl Inspections {
    /// What two inspections in a row have found: what passes sooner is no alert. Never waits for one.
    pub(super) async fn critical(
        &mut self,
        cluster: &Arc<Cluster>,
        config: &AlertsConfig,
        now_ms: u64,
    ) -> &[Finding] {
        if config.inspect_minutes == 0 {
            return &[];
        }
        if let Some(ended) = self.running.take_if(|task| task.is_finished())
            && let Ok(Some(found)) = ended.await
        {
            self.take_over(found);
        }
        let pause_ms = match self.found.is_empty() {
            true => config.inspect_minutes * 60_000,
            false => config.patience_s * 1_000,
        };
        if self.running.is_none() && now_ms >= self.began_ms + pause_ms {
            self.began_ms = now_ms;
            let cluster = cluster.clone();
            self.running = Some(tokio::task::spawn_local(async move {
                let inspected = tokio::time::timeout(TIME_MAX, inspect::inspect(&cluster));
                inspected.await.ok().map(|report| report.findings)
            }));
        }
        &self.lasting
    }

    fn take_over(&mut self, findings: Vec<Finding>) {
        let mut found: Vec<Finding> = Vec::new();
        let critical = findings.into_iter();
        for f in critical.filter(|f| f.severity == Severity::Critical) {
            match found.iter_mut().find(|known| known.subject == f.subject) {
                Some(known) => known.text = format!("{}; {}", known.text, f.text),
                None => found.push(f),
            }
        }
        let before = std::mem::take(&mut self.found);
        let lasts = |f: &&Finding| before.iter().any(|b| b.subject == f.subject);
        self.lasting = found.iter().filter(lasts).cloned().collect();
        self.found = found;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_found_twice_is_one_alert_for_each_subject() {
        let find = |subject: &str, text: &str| {
            Finding::new(
                Severity::Critical,
                subject,
                text.to_string(),
                "do something",
            )
        };
        let mut all = Inspections::default();
        all.take_over(vec![find("shard s1", "full"), find("shard s2", "away")]);
        assert!(all.lasting.is_empty());
        let again = vec![
            find("shard s1", "full"),
            find("shard s1", "read only"),
            Finding::ok("shard s2", "answers"),
        ];
        all.take_over(again);
        let texts: Vec<_> = all.lasting.iter().map(|f| &*f.text).collect();
        assert_eq!(texts, ["full; read only"]);
        all.take_over(Vec::new());
        assert!(all.lasting.is_empty());
    }
}
