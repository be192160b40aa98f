//! Who hears of alerts: a webhook in Alertmanager's format, and people by e-mail.

use super::outbox;
use admin_types::alert::AlertEvent;
use lettre::message::{Mailbox, header::ContentType};
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use serde::Deserialize;
use serde_json::{Value, json};
use stats::Moment;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// How long a receiver may take to be reached.
const CONNECT_TIME: Duration = Duration::from_secs(5);
/// How long one may take to accept news. A mail server that accepts them and says so later gets them again.
const SEND_TIME: Duration = Duration::from_secs(60);

/// `[alerts.email]`: who gets mail.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmailConfig {
    /// The mail server: `smtps://host`, `smtp://host:587?tls=required`, or `smtp://host` without TLS.
    pub server: String,
    /// Who logs in there, if somebody must.
    #[serde(default)]
    pub user: String,
    /// File with the password for it.
    pub password_file: Option<PathBuf>,
    /// Who it is from.
    pub from: String,
    /// Who it is for.
    pub to: Vec<String>,
}

enum Way {
    Webhook { at: String, client: reqwest::Client },
    Email(Box<MailWay>),
}

struct MailWay {
    server: AsyncSmtpTransport<Tokio1Executor>,
    from: Mailbox,
    to: Mailbox,
}

/// A receiver of alerts, with a task of its own: one that does not answer delays no other.
pub(super) struct Receiver(Arc<Post>);

/// What is on its way to a receiver.
#[derive(Default)]
struct Post {
    /// What it has not taken yet.
    waiting: Mutex<Vec<AlertEvent>>,
    /// It is time to try.
    due: Notify,
}

impl Post {
    fn waiting(&self) -> MutexGuard<'_, Vec<AlertEvent>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn deliver(self: Arc<Self>, way: Arc<Way>) {
        loop {
            self.due.notified().await;
            let news = std::mem::take(&mut *self.waiting());
            if news.is_empty() {
                continue;
            }
            let sent = tokio::time::timeout(SEND_TIME, way.send(&news)).await;
            let Err(error) = sent.unwrap_or_else(|_| Err("it does not answer".to_string())) else {
                supervisor::succeeded();
                continue;
            };
            tracing::warn!(
                error,
                setting = way.setting(),
                "a receiver of alerts takes none"
            );
            let mut waiting = self.waiting();
            let newer = std::mem::replace(&mut *waiting, news);
            outbox::queue(&mut waiting, &newer);
        }
    }
}

impl Receiver {
    /// An address that takes what Alertmanager sends.
    pub(super) fn webhook(at: &str) -> Result<Self, String> {
        let client = reqwest::Client::builder().timeout(CONNECT_TIME).build();
        Ok(Self::of(Way::Webhook {
            at: at.to_string(),
            client: client.map_err(|e| format!("alerts.webhook: {e}"))?,
        }))
    }

    /// One receiver for each address: a mail server that refuses one still takes mail for the others.
    pub(super) fn email(config: &EmailConfig) -> Result<Vec<Self>, String> {
        let read = |address: &String| {
            let mailbox = address.parse::<Mailbox>();
            mailbox.map_err(|e| format!("alerts.email: {address}: {e}"))
        };
        // Its text can have a password in it: the error must not.
        let server = AsyncSmtpTransport::<Tokio1Executor>::from_url(&config.server);
        let mut server = server
            .map_err(|_| "alerts.email: server is written as smtps://host or smtp://host:port")?
            .timeout(Some(CONNECT_TIME));
        if let Some(file) = &config.password_file {
            let password = std::fs::read_to_string(file);
            let password = password.map_err(|e| format!("{}: {e}", file.display()))?;
            let password = password.trim_end().to_string();
            server = server.credentials(Credentials::new(config.user.clone(), password));
        }
        let to: Result<Vec<_>, _> = config.to.iter().map(read).collect();
        let to = to?;
        if to.is_empty() {
            return Err("alerts.email: to names nobody".to_string());
        }
        let (server, from) = (server.build(), read(&config.from)?);
        let way = |to| {
            let (server, from) = (server.clone(), from.clone());
            Self::of(Way::Email(Box::new(MailWay { server, from, to })))
        };
        Ok(to.into_iter().map(way).collect())
    }

    fn of(way: Way) -> Self {
        let post = Arc::<Post>::default();
        let (queue, way) = (post.clone(), Arc::new(way));
        supervisor::spawn("alert_delivery", move || queue.clone().deliver(way.clone()));
        Self(post)
    }

    /// Sends news, and what it has not taken before.
    pub(super) fn tell(&self, news: &[AlertEvent]) {
        outbox::queue(&mut self.0.waiting(), news);
        self.0.due.notify_one();
    }

    /// Somebody else sends now.
    pub(super) fn forget(&self) {
        self.0.waiting().clear();
    }
}

impl Way {
    fn setting(&self) -> &'static str {
        match self {
            Way::Webhook { .. } => "alerts.webhook",
            Way::Email(_) => "alerts.email",
        }
    }

    async fn send(&self, news: &[AlertEvent]) -> Result<(), String> {
        match self {
            Way::Webhook { at, client } => {
                let sent = client.post(at).json(&message(news)).send().await;
                let sent = sent.and_then(|answer| answer.error_for_status());
                // Its address can have a password in it.
                sent.map(drop).map_err(|e| e.without_url().to_string())
            }
            Way::Email(way) => {
                let (subject, text) = mail(news);
                let message = Message::builder()
                    .from(way.from.clone())
                    .to(way.to.clone())
                    .subject(subject)
                    .header(ContentType::TEXT_PLAIN)
                    .body(text);
                let message = message.map_err(|e| e.to_string())?;
                match way.server.send(message).await {
                    // The same mail would be refused for ever.
                    Err(error) if error.is_permanent() => {
                        let to = way.to.email.to_string();
                        tracing::warn!(%error, to, "mail about alerts is refused");
                        Ok(())
                    }
                    sent => sent.map(drop).map_err(|e| e.to_string()),
                }
            }
        }
    }
}

/// How bad it is, or that it is over.
fn state(e: &AlertEvent) -> &str {
    match e.until_ms {
        Some(_) => "over",
        None => &e.severity,
    }
}

/// Subject and text of a mail.
fn mail(news: &[AlertEvent]) -> (String, String) {
    let subject = match news {
        [one] => format!(
            "Shardwright, {}: {} of {}",
            state(one),
            one.name,
            one.subject
        ),
        all => {
            let began = all.iter().filter(|e| e.until_ms.is_none()).count();
            format!(
                "Shardwright: {began} alerts, {} are over",
                all.len() - began
            )
        }
    };
    let line = |e: &AlertEvent| {
        let since = Moment(e.since_ms);
        let until = e.until_ms.map(|until| format!(" until {}", Moment(until)));
        format!(
            "{} ({}): {}\n  {}\n  since {since}{}\n",
            e.name,
            state(e),
            e.subject,
            e.text,
            until.unwrap_or_default()
        )
    };
    let lines: Vec<_> = news.iter().map(line).collect();
    (subject, lines.join("\n"))
}

/// News as Alertmanager sends them to a webhook.
fn message(news: &[AlertEvent]) -> Value {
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
            "startsAt": Moment(e.since_ms).to_string(),
            "endsAt": Moment(e.until_ms.unwrap_or_default()).to_string(),
        })
    };
    let fires = news.iter().any(|e| e.until_ms.is_none());
    json!({
        "version": "4",
        "groupKey": "shardwright",
        "receiver": "webhook",
        "status": if fires { "firing" } else { "resolved" },
        "groupLabels": {},
        "commonLabels": { "job": "shardwright" },
        "commonAnnotations": {},
        "externalURL": "",
        "alerts": news.iter().map(alert).collect::<Vec<_>>(),
    })
}
