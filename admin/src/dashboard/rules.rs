//! The Traffic rules page: active rules and the form that creates one.

use super::page::{Layout, html};
use super::{Dashboard, formatting};
use admin_types::command::AdminCommand;
use admin_types::traffic::{TrafficCommand, TrafficRuleView};
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Response;
use meta_client::clock::now_ms;
use serde::Deserialize;

struct RuleRow {
    rule: TrafficRuleView,
    until: String,
}

#[derive(Template)]
#[template(path = "rules.html")]
struct Rules {
    layout: Layout,
    rules: Vec<RuleRow>,
    /// Success or error message of the submitted form, if any.
    notice: Option<Result<String, String>>,
}

async fn page(dashboard: Dashboard, notice: Option<Result<String, String>>) -> Response {
    let now_ms = now_ms();
    let rules = dashboard.controller.traffic_rules().await;
    let row = |rule: TrafficRuleView| {
        let left = rule
            .until_ms
            .map(|until| until.saturating_sub(now_ms) / 1_000);
        let until = left.map_or("never".to_string(), |s| {
            format!("in {}", formatting::span(s))
        });
        RuleRow { rule, until }
    };
    html(&Rules {
        layout: dashboard.layout("Traffic rules", "/rules"),
        rules: rules.into_iter().map(row).collect(),
        notice,
    })
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    page(dashboard, None).await
}

/// The form that creates a rule. An empty field sets no criterion or limit.
#[derive(Deserialize)]
#[serde(default)]
#[derive(Default)]
pub(super) struct NewRule {
    digest: String,
    user: String,
    database: String,
    client: String,
    concurrency_max: String,
    qps_max: String,
    minutes: String,
    reason: String,
    only_count: String,
}

fn number(name: &str, text: &str) -> Result<Option<u32>, String> {
    match text.trim() {
        "" => Ok(None),
        text => text
            .parse()
            .map(Some)
            .map_err(|_| format!("{name} must be an integer, not {text}.")),
    }
}

impl NewRule {
    fn to_command(&self) -> Result<TrafficCommand, String> {
        let given = |text: &String| Some(text.trim().to_string()).filter(|t| !t.is_empty());
        Ok(TrafficCommand::PutTrafficRule {
            digest: given(&self.digest),
            user: given(&self.user),
            database: given(&self.database),
            client: given(&self.client),
            concurrency_max: number("Max concurrency", &self.concurrency_max)?,
            qps_max: number("Max QPS", &self.qps_max)?,
            minutes: number("The duration in minutes", &self.minutes)?,
            only_count: Some(!self.only_count.is_empty()),
            reason: given(&self.reason),
        })
    }
}

pub(super) async fn put(State(dashboard): State<Dashboard>, Form(rule): Form<NewRule>) -> Response {
    let notice = match rule.to_command() {
        Ok(command) => {
            dashboard
                .submit(AdminCommand::Traffic(command), "Created the traffic rule.")
                .await
        }
        Err(why) => Err(why),
    };
    page(dashboard, Some(notice)).await
}

/// The form that drops a rule.
#[derive(Deserialize)]
pub(super) struct Drop {
    number: u64,
}

pub(super) async fn drop(State(dashboard): State<Dashboard>, Form(rule): Form<Drop>) -> Response {
    let command = TrafficCommand::DropTrafficRule {
        number: rule.number,
    };
    let notice = dashboard
        .submit(AdminCommand::Traffic(command), "Dropped the traffic rule.")
        .await;
    page(dashboard, Some(notice)).await
}
