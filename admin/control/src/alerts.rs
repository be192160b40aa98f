//! Alerts without an Alertmanager: the cluster is looked at every few seconds, and what lasts is sent to a
//! webhook and to people. All proxies look; of those that answer, the one that registered first
//! sends.

mod board;
mod inspections;
mod look;
mod outbox;
mod receivers;

pub use receivers::EmailConfig;

use crate::Cluster;
use crate::traffic::now_ms;
use admin_types::alert::{AlertEvent, AlertView};
use board::{AlertBoard, Trouble};
use look::Look;
use outbox::Outbox;
use receivers::Receiver;
use serde::Deserialize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// `[alerts]`: what is worth an alert, and where it is sent. 0 turns one off.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertsConfig {
    /// Where news are sent, as Alertmanager sends them: `http://host:port/path`.
    pub webhook: Option<String>,
    /// Who gets mail.
    pub email: Option<EmailConfig>,
    /// Time between two looks.
    pub interval_s: u64,
    /// What passes sooner is no alert.
    pub patience_s: u64,
    /// Share of statements that fail.
    pub error_percent: u64,
    /// Slow statements in a minute.
    pub slow_per_minute: u64,
    /// Age of a transaction over several shards that waits for its end.
    pub in_doubt_ms: u64,
    /// Age of a job that is not finished.
    pub job_minutes: u64,
    /// Time between two inspections, whose critical findings are alerts: full disks, nodes that are behind.
    pub inspect_minutes: u64,
}

impl Default for AlertsConfig {
    fn default() -> Self {
        Self {
            webhook: None,
            email: None,
            interval_s: 10,
            patience_s: 30,
            error_percent: 5,
            slow_per_minute: 60,
            in_doubt_ms: 5_000,
            job_minutes: 60,
            inspect_minutes: 10,
        }
    }
}

/// The alerts of the process.
#[derive(Debug, Default)]
pub struct Alerts(Mutex<AlertBoard>);

impl Alerts {
    /// What there is now, and what happened.
    pub fn view(&self) -> AlertView {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).view()
    }

    fn look(&self, found: Vec<Trouble>, now_ms: u64) -> Vec<AlertEvent> {
        let mut board = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        board.look(found, now_ms)
    }
}

impl AlertsConfig {
    /// Fails if a receiver's address or password file is unusable. Needs a runtime, and sends nothing.
    pub fn check(&self) -> Result<(), String> {
        self.receivers()
            .try_for_each(|receivers| receivers.map(drop))
    }

    fn receivers(&self) -> impl Iterator<Item = Result<Vec<Receiver>, String>> {
        let webhook = self.webhook.as_deref().map(Receiver::webhook);
        let webhook = webhook.map(|w| w.map(|one| vec![one]));
        webhook
            .into_iter()
            .chain(self.email.as_ref().map(Receiver::email))
    }
}

/// The usable receivers; the others are logged.
fn receivers(config: &AlertsConfig) -> Vec<Receiver> {
    let read = |known: Result<Vec<Receiver>, String>| {
        known.unwrap_or_else(|error| {
            tracing::error!(error, "a receiver of alerts gets none");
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
    let (mut look, mut outbox) = (Look::default(), Outbox::default());
    loop {
        tokio::time::sleep(Duration::from_secs(config.interval_s.max(1))).await;
        let now_ms = now_ms();
        let found = look.at(cluster, config, now_ms).await;
        let news = cluster.alerts.look(found, now_ms);
        for event in news.iter().filter(|e| e.until_ms.is_none()) {
            tracing::warn!(
                alert = event.name,
                subject = event.subject,
                "{}",
                event.text
            );
        }
        let own = cluster.proxies.0.me().registered().incarnation;
        let is_sender = look.answering.iter().all(|other| *other >= own);
        let catalog = cluster.catalog();
        let is_silent = |e: &AlertEvent| catalog.is_silent(&e.name, &e.subject, now_ms);
        let firing = || cluster.alerts.view().firing;
        let news = outbox.take(news, firing, is_sender, is_silent);
        supervisor::succeeded();
        for receiver in receivers {
            match is_sender {
                true => receiver.tell(&news),
                false => receiver.forget(),
            }
        }
    }
}
