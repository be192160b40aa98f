//! Built-in alerting that needs no Alertmanager. The cluster is evaluated every few seconds, and conditions
//! that persist are sent to a webhook and by e-mail. All proxies evaluate; the earliest registered proxy that
//! responds sends the notifications.

mod config;
mod evaluator;
mod inspections;
mod instance_checks;
mod outbox;
mod receivers;
mod server_watch;

pub use config::{AlertsConfig, InvalidReceiver};
pub use receivers::EmailConfig;

use crate::Cluster;
use admin_types::alert::AlertEvent;
use evaluator::Evaluator;
use meta_client::clock::now_ms;
use outbox::Outbox;
use receivers::Receiver;
use std::sync::Arc;
use std::time::Duration;

/// Returns the usable receivers and logs the unusable ones.
fn receivers(config: &AlertsConfig) -> Vec<Receiver> {
    let read = |result: Result<Vec<Receiver>, String>| {
        result.unwrap_or_else(|error| {
            tracing::error!(
                error,
                "alert receiver is misconfigured and gets no notifications"
            );
            Vec::new()
        })
    };
    config.receivers().flat_map(read).collect()
}

/// Starts the background tasks that evaluate and deliver alerts.
pub fn start(cluster: Arc<Cluster>, config: AlertsConfig) {
    let receivers = receivers(&config);
    let task = async move || evaluate(&cluster, &config, &receivers).await;
    supervisor::spawn_local("alert_evaluation", task);
}

async fn evaluate(cluster: &Arc<Cluster>, config: &AlertsConfig, receivers: &[Receiver]) {
    // A condition should be seen several times before its alert fires.
    let interval = Duration::from_secs((config.pending_period_s.get() / 3).clamp(1, 10));
    let mut evaluator = Evaluator::new(cluster, interval);
    let mut outbox = Outbox::default();
    loop {
        tokio::time::sleep(interval).await;
        let now_ms = now_ms();
        let conditions = evaluator.evaluate_conditions(cluster, config, now_ms);
        let (conditions, ()) = tokio::join!(conditions, cluster.proxies.fetch_inspection());
        let events = cluster.alerts.update(conditions, now_ms);
        for event in events.iter().filter(|e| e.until_ms.is_none()) {
            tracing::warn!(
                alert = event.name,
                subject = event.subject,
                "{}",
                event.text
            );
        }
        let own = cluster.proxies.0.me().registered().incarnation;
        let is_sender = evaluator.responding.iter().all(|other| *other >= own);
        let catalog = cluster.catalog();
        let is_silenced = |e: &AlertEvent| catalog.is_silenced(&e.name, &e.subject, now_ms);
        let firing = || cluster.alerts.view().firing;
        let events = outbox.take(events, firing, is_sender, is_silenced);
        supervisor::succeeded();
        for receiver in receivers {
            if is_sender {
                receiver.notify(&events)
            } else {
                receiver.clear_queue()
            }
        }
    }
}
