//! Alerts about shortages and failing events. They are measured in a separate task, so that a server that
//! hangs cannot delay other alerts.

use crate::alert_state::AlertCondition;
use crate::{Cluster, capacity, server_errors};
use catalog::{Instance, Shard};
use meta_client::clock::now_ms;
use peers::SharedPoll;
use peers::call::PollTask;
use stats::capacity::{Resource, ResourceUsage, Shortage};
use stats::failures::{FailureCount, FailureKind};
use stats::history::TimeRange;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Servers are read at one in this many evaluations, because that takes a connection to every instance.
const MEASURE_ONE_IN: u32 = 6;
/// While another proxy finds nothing, this one measures only for its own trends and metrics.
const TREND_ONE_IN: u32 = 5 * MEASURE_ONE_IN;
/// For how long a failed run of an event is an alert.
const EVENT_MINUTES: u64 = 10;

/// The running measurement and the failed events that the last one has found.
pub(super) struct ServerWatch {
    running: JoinSet<Measurement>,
    poll: SharedPoll,
    evaluations: u32,
    failed_events: Vec<FailureCount>,
}

struct Measurement {
    failed_events: Vec<FailureCount>,
    /// True if all usage could be read, and no event has failed.
    is_clean: bool,
}

impl ServerWatch {
    /// `interval` is the time between two evaluations.
    pub(super) fn new(cluster: &Cluster, interval: Duration) -> Self {
        let peers = &cluster.proxies.0;
        Self {
            running: JoinSet::new(),
            poll: peers.shared_poll(PollTask::Capacity, interval * MEASURE_ONE_IN),
            evaluations: 0,
            failed_events: Vec::new(),
        }
    }

    /// Returns the conditions of the last measurement. Never waits for a server.
    pub(super) async fn conditions(&mut self, cluster: &Arc<Cluster>) -> Vec<AlertCondition> {
        if let Some(Ok(measured)) = self.running.try_join_next() {
            self.poll.record(SharedPoll::ANY_EPOCH, measured.is_clean);
            self.failed_events = measured.failed_events;
        }
        if self.running.is_empty() && self.is_due().await {
            self.running.spawn_local(measure(cluster.clone()));
        }
        self.evaluations = (self.evaluations + 1) % TREND_ONE_IN;
        let usages = cluster.capacity.latest().usages;
        let shortages = Vec::from_iter(usages.iter().filter_map(shortage));
        if !shortages.is_empty() {
            // Someone's request may have found them.
            self.poll.record(SharedPoll::ANY_EPOCH, false);
        }
        let failed = self.failed_events.iter().map(failed_event);
        shortages.into_iter().chain(failed).collect()
    }

    async fn is_due(&mut self) -> bool {
        self.evaluations == 0
            || self.evaluations.is_multiple_of(MEASURE_ONE_IN)
                && !self.poll.can_skip(SharedPoll::ANY_EPOCH).await
    }
}

async fn measure(cluster: Arc<Cluster>) -> Measurement {
    fn primary(shard: &Shard) -> &[Instance] {
        std::slice::from_ref(shard.primary())
    }
    let now_s = now_ms() / 1_000;
    let recent = TimeRange {
        from_s: now_s - EVENT_MINUTES * 60,
        to_s: now_s + 1,
    };
    let (report, errors) = tokio::join!(
        capacity::measure(&cluster, capacity::Occasion::Alerts),
        server_errors::read(&cluster, primary, recent)
    );
    let mut failed = errors.failures.into_ranked();
    failed.retain(|row| row.failure.kind == FailureKind::Event && !row.failure.who.is_empty());
    Measurement {
        is_clean: failed.is_empty() && report.errors.is_empty(),
        failed_events: failed,
    }
}

fn shortage(usage: &ResourceUsage) -> Option<AlertCondition> {
    let (name, subject) = match usage.resource {
        _ if usage.shortage == Shortage::None => return None,
        // Each consumer has an alert of its own.
        Resource::StreamRetention => return None,
        Resource::Disk => ("DiskFilling", usage.subject.clone()),
        resource => (
            "CapacityLow",
            format!("{}: {}", usage.subject, resource.title()),
        ),
    };
    Some(AlertCondition {
        critical: usage.shortage == Shortage::Critical,
        ..AlertCondition::warning(name, subject, usage.describe())
    })
}

fn failed_event(row: &FailureCount) -> AlertCondition {
    let text = format!(
        "failed runs on {} in the last {EVENT_MINUTES} minutes: {}; {}",
        row.failure.place, row.count, row.failure.why
    );
    AlertCondition::warning("EventFailing", &row.failure.who, text)
}
