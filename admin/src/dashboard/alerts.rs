//! The Alerts page: firing alerts, silences and alert history.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::alert::{AlertEvent, SilenceCommand, SilenceView};
use admin_types::command::AdminCommand;
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Response;
use meta_client::clock::now_ms;
use serde::Deserialize;

struct AlertRow {
    alert: AlertEvent,
    since: String,
    until: Option<String>,
}

#[derive(Template)]
#[template(path = "alerts.html")]
struct Alerts {
    layout: Layout,
    firing: Vec<AlertRow>,
    history: Vec<AlertRow>,
    silences: Vec<SilenceRow>,
    /// Success or error message of the submitted form, if any.
    notice: Option<Result<String, String>>,
}

struct SilenceRow {
    silence: SilenceView,
    left: String,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    page(&dashboard, None)
}

fn page(dashboard: &Dashboard, notice: Option<Result<String, String>>) -> Response {
    let alerts = dashboard.controller.alerts();
    let now_ms = now_ms();
    let row = |alert: AlertEvent| AlertRow {
        since: formatting::ago(alert.since_ms, now_ms),
        until: alert.until_ms.map(|until| formatting::ago(until, now_ms)),
        alert,
    };
    let silence = |silence: SilenceView| SilenceRow {
        left: formatting::span(silence.until_ms.saturating_sub(now_ms) / 1_000),
        silence,
    };
    html(&Alerts {
        layout: dashboard.layout("Alerts", "/alerts"),
        firing: alerts.firing.into_iter().map(row).collect(),
        history: alerts.history.into_iter().map(row).collect(),
        silences: alerts.silences.into_iter().map(silence).collect(),
        notice,
    })
}

/// The form that creates a silence. An empty field matches every alert.
#[derive(Deserialize)]
pub(super) struct NewSilence {
    alert: String,
    subject: String,
    minutes: String,
    reason: String,
}

pub(super) async fn put(
    State(dashboard): State<Dashboard>,
    Form(silence): Form<NewSilence>,
) -> Response {
    let given = |text: &str| Some(text.trim().to_string()).filter(|t| !t.is_empty());
    let notice = match silence.minutes.trim().parse() {
        Ok(minutes) => {
            let command = SilenceCommand::PutSilence {
                alert: given(&silence.alert),
                subject: given(&silence.subject),
                minutes,
                reason: given(&silence.reason),
            };
            dashboard
                .submit(AdminCommand::Silence(command), "Created the silence.")
                .await
        }
        Err(_) => Err("The duration must be an integer of minutes.".to_string()),
    };
    page(&dashboard, Some(notice))
}

/// The form that removes a silence.
#[derive(Deserialize)]
pub(super) struct Unsilence {
    number: u64,
}

pub(super) async fn unsilence(
    State(dashboard): State<Dashboard>,
    Form(form): Form<Unsilence>,
) -> Response {
    let number = form.number;
    let command = SilenceCommand::DropSilence { number };
    let notice = dashboard
        .submit(AdminCommand::Silence(command), "Removed the silence.")
        .await;
    page(&dashboard, Some(notice))
}
