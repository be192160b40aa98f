//! Alerts about disk space. It is measured in a separate task, so that a server that hangs cannot delay
//! other alerts.

use super::config::AlertsConfig;
use crate::Cluster;
use crate::alert_state::AlertCondition;
use crate::disks::{self, DiskReading, FILLING_ADVICE, InstanceDisk, UNREPORTED_ADVICE};
use catalog::Shard;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// Disks are measured at one in this many evaluations, because that takes a connection to every instance.
const MEASURE_ONE_IN: u64 = 6;

/// The running measurement and the results of the last one.
#[derive(Default)]
pub(super) struct DiskWatch {
    running: Option<JoinHandle<Vec<InstanceDisk>>>,
    evaluations: u64,
    disks: Vec<InstanceDisk>,
}

impl DiskWatch {
    /// Returns the conditions of the last measurement. Never waits for a server.
    pub(super) async fn conditions(
        &mut self,
        cluster: &Arc<Cluster>,
        config: &AlertsConfig,
    ) -> Vec<AlertCondition> {
        if config.disk_percent == 0 {
            return Vec::new();
        }
        if let Some(ended) = self.running.take_if(|task| task.is_finished())
            && let Ok(measured) = ended.await
        {
            self.record(measured);
        }
        if self.running.is_none() && self.evaluations.is_multiple_of(MEASURE_ONE_IN) {
            let cluster = cluster.clone();
            let measurement = async move { disks::measure(&cluster, Shard::instances).await };
            self.running = Some(tokio::task::spawn_local(measurement));
        }
        self.evaluations += 1;
        self.evaluate(config.disk_percent)
    }

    /// A server that does not respond keeps its last reading: a full disk may be the reason.
    fn record(&mut self, measured: Vec<InstanceDisk>) {
        let mut before = std::mem::replace(&mut self.disks, measured);
        for disk in &mut self.disks {
            if matches!(disk.reading, DiskReading::Failed(_))
                && let Some(index) = before.iter().position(|earlier| earlier.name == disk.name)
            {
                *disk = before.swap_remove(index);
            }
        }
    }

    fn evaluate(&self, threshold_percent: u64) -> Vec<AlertCondition> {
        let mut out = Vec::new();
        let mut unreported = Vec::new();
        for disk in &self.disks {
            match disk.reading {
                DiskReading::Measured(space) if disks::used_percent(space) >= threshold_percent => {
                    let subject = format!("instance {}", disk.name);
                    let text = format!("{}; {FILLING_ADVICE}", disks::describe(space));
                    out.push(warning("DiskFilling", subject, text));
                }
                DiskReading::Unreported => unreported.push(disk.name.as_str()),
                DiskReading::Measured(_) | DiskReading::Failed(_) => {}
            }
        }
        if !unreported.is_empty() {
            let text = format!(
                "free disk space is unknown on {}; {UNREPORTED_ADVICE}; alerts.disk_percent = 0 turns the \
                 disk alerts off",
                unreported.join(", ")
            );
            out.push(warning("DiskSpaceUnknown", "disks".to_string(), text));
        }
        out
    }
}

fn warning(name: &'static str, subject: String, text: String) -> AlertCondition {
    AlertCondition {
        name,
        subject,
        critical: false,
        text,
        pending_ms: 0,
    }
}
