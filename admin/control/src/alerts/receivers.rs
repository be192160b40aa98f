//! Alert receivers: a webhook in Alertmanager's format, and e-mail recipients.

use super::outbox;
use admin_types::alert::AlertEvent;
use lettre::message::{Mailbox, header::ContentType};
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use serde::Deserialize;
use serde_json::{Value, json};
use stats::UtcTimestamp;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// Timeout for connecting to a receiver.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for delivering events. A mail server that accepts a message but confirms later than this receives
/// it again.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// `[alerts.email]`: e-mail notification settings.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmailConfig {
    /// SMTP server: `smtps://host`, `smtp://host:587?tls=required`, or `smtp://host` without TLS.
    pub server: String,
    /// SMTP user name, if the server requires authentication.
    #[serde(default)]
    pub user: String,
    /// File that contains the SMTP password.
    pub password_file: Option<PathBuf>,
    /// Sender address.
    pub from: String,
    /// Recipient addresses.
    pub to: Vec<String>,
}

enum Channel {
    Webhook {
        url: String,
        client: reqwest::Client,
    },
    Email(Box<EmailChannel>),
}

struct EmailChannel {
    server: AsyncSmtpTransport<Tokio1Executor>,
    from: Mailbox,
    to: Mailbox,
}

/// An alert receiver. Each has its own delivery task, so an unresponsive receiver delays no other.
pub(super) struct Receiver(Arc<DeliveryQueue>);

/// The delivery queue of one receiver.
#[derive(Default)]
struct DeliveryQueue {
    /// Events that the receiver has not accepted yet.
    waiting: Mutex<Vec<AlertEvent>>,
    /// Triggers a delivery attempt.
    due: Notify,
}

impl DeliveryQueue {
    fn waiting(&self) -> MutexGuard<'_, Vec<AlertEvent>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn deliver(self: Arc<Self>, channel: Arc<Channel>) {
        loop {
            self.due.notified().await;
            let events = std::mem::take(&mut *self.waiting());
            if events.is_empty() {
                continue;
            }
            let sent = tokio::time::timeout(SEND_TIMEOUT, channel.send(&events)).await;
            let Err(error) =
                sent.unwrap_or_else(|_| Err("the receiver does not respond".to_string()))
            else {
                supervisor::succeeded();
                continue;
            };
            tracing::warn!(
                error,
                setting = channel.setting(),
                "cannot deliver alerts to a receiver"
            );
            let mut waiting = self.waiting();
            let newer = std::mem::replace(&mut *waiting, events);
            outbox::queue(&mut waiting, &newer);
        }
    }
}

impl Receiver {
    /// Creates a receiver that posts Alertmanager webhook messages to a URL.
    pub(super) fn webhook(url: &str) -> Result<Self, String> {
        let client = reqwest::Client::builder().timeout(CONNECT_TIMEOUT).build();
        Ok(Self::start(Channel::Webhook {
            url: url.to_string(),
            client: client.map_err(|e| format!("alerts.webhook: {e}"))?,
        }))
    }

    /// Creates one receiver per recipient, so that a rejected address does not block mail to the others.
    pub(super) fn email(config: &EmailConfig) -> Result<Vec<Self>, String> {
        let read = |address: &String| {
            let mailbox = address.parse::<Mailbox>();
            mailbox.map_err(|e| format!("alerts.email: {address}: {e}"))
        };
        // The URL can contain a password, so the error must not include it.
        let server = AsyncSmtpTransport::<Tokio1Executor>::from_url(&config.server);
        let mut server = server
            .map_err(
                |_| "alerts.email: server must have the form smtps://host or smtp://host:port",
            )?
            .timeout(Some(CONNECT_TIMEOUT));
        if let Some(file) = &config.password_file {
            let password = std::fs::read_to_string(file);
            let password = password.map_err(|e| format!("{}: {e}", file.display()))?;
            let password = password.trim_end().to_string();
            server = server.credentials(Credentials::new(config.user.clone(), password));
        }
        let to: Result<Vec<_>, _> = config.to.iter().map(read).collect();
        let to = to?;
        if to.is_empty() {
            return Err("alerts.email: `to` must list at least one recipient".to_string());
        }
        let server = server.build();
        let from = read(&config.from)?;
        let channel = |to| {
            let server = server.clone();
            let from = from.clone();
            Self::start(Channel::Email(Box::new(EmailChannel { server, from, to })))
        };
        Ok(to.into_iter().map(channel).collect())
    }

    fn start(channel: Channel) -> Self {
        let delivery = Arc::<DeliveryQueue>::default();
        let queue = delivery.clone();
        let channel = Arc::new(channel);
        supervisor::spawn("alert_delivery", move || {
            queue.clone().deliver(channel.clone())
        });
        Self(delivery)
    }

    /// Sends `events` together with any that are still undelivered.
    pub(super) fn notify(&self, events: &[AlertEvent]) {
        outbox::queue(&mut self.0.waiting(), events);
        self.0.due.notify_one();
    }

    /// Discards undelivered events, because another proxy is the sender now.
    pub(super) fn clear_queue(&self) {
        self.0.waiting().clear();
    }
}

impl Channel {
    fn setting(&self) -> &'static str {
        match self {
            Channel::Webhook { .. } => "alerts.webhook",
            Channel::Email(_) => "alerts.email",
        }
    }

    async fn send(&self, events: &[AlertEvent]) -> Result<(), String> {
        match self {
            Channel::Webhook { url, client } => {
                let sent = client.post(url).json(&message(events)).send().await;
                let sent = sent.and_then(|response| response.error_for_status());
                // The URL can contain a password.
                sent.map(drop).map_err(|e| e.without_url().to_string())
            }
            Channel::Email(channel) => {
                let (subject, text) = mail(events);
                let message = Message::builder()
                    .from(channel.from.clone())
                    .to(channel.to.clone())
                    .subject(subject)
                    .header(ContentType::TEXT_PLAIN)
                    .body(text);
                let message = message.map_err(|e| e.to_string())?;
                match channel.server.send(message).await {
                    // Retrying cannot succeed after a permanent error.
                    Err(error) if error.is_permanent() => {
                        let to = channel.to.email.to_string();
                        tracing::warn!(%error, to, "the mail server rejected an alert e-mail");
                        Ok(())
                    }
                    sent => sent.map(drop).map_err(|e| e.to_string()),
                }
            }
        }
    }
}

/// Returns the alert's severity, or "resolved".
fn state(e: &AlertEvent) -> &str {
    match e.until_ms {
        Some(_) => "resolved",
        None => &e.severity,
    }
}

/// Builds the subject and body of an alert e-mail.
fn mail(events: &[AlertEvent]) -> (String, String) {
    let subject = match events {
        [one] => format!(
            "Shardwright, {}: {} on {}",
            state(one),
            one.name,
            one.subject
        ),
        all => {
            let began = all.iter().filter(|e| e.until_ms.is_none()).count();
            format!(
                "Shardwright: {began} alerts firing, {} resolved",
                all.len() - began
            )
        }
    };
    let line = |e: &AlertEvent| {
        let since = UtcTimestamp(e.since_ms);
        let until = e
            .until_ms
            .map(|until| format!(" until {}", UtcTimestamp(until)));
        format!(
            "{} ({}): {}\n  {}\n  since {since}{}\n",
            e.name,
            state(e),
            e.subject,
            e.text,
            until.unwrap_or_default()
        )
    };
    let lines: Vec<_> = events.iter().map(line).collect();
    (subject, lines.join("\n"))
}

/// Builds the JSON message that Alertmanager would post to a webhook.
fn message(events: &[AlertEvent]) -> Value {
    let alert = |e: &AlertEvent| {
        json!({
            "status": if e.until_ms.is_some() { "resolved" } else { "firing" },
            "labels": {
                "alertname": e.name,
                "subject": e.subject,
                "severity": e.severity,
                "job": "shardwright",
            },
            "annotations": { "summary": format!("{}: {}", e.subject, e.text) },
            "startsAt": UtcTimestamp(e.since_ms).to_string(),
            "endsAt": UtcTimestamp(e.until_ms.unwrap_or_default()).to_string(),
        })
    };
    let fires = events.iter().any(|e| e.until_ms.is_none());
    json!({
        "version": "4",
        "groupKey": "shardwright",
        "receiver": "webhook",
        "status": if fires { "firing" } else { "resolved" },
        "groupLabels": {},
        "commonLabels": { "job": "shardwright" },
        "commonAnnotations": {},
        "externalURL": "",
        "alerts": events.iter().map(alert).collect::<Vec<_>>(),
    })
}
