//! The Settings page: cluster settings with their ranges, and forms to change them.

use super::Dashboard;
use super::page::{Layout, html};
use admin_types::command::AdminCommand;
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Response;
use catalog::settings::{self, Setting};
use serde::Deserialize;

struct SettingRow {
    name: &'static str,
    value: String,
    default: &'static str,
    range: String,
    help: &'static str,
}

#[derive(Template)]
#[template(path = "settings.html")]
struct Settings {
    layout: Layout,
    settings: Vec<SettingRow>,
    /// Success or error message of the submitted form, if any.
    notice: Option<Result<String, String>>,
}

async fn page(dashboard: Dashboard, notice: Option<Result<String, String>>) -> Response {
    let mut layout = dashboard.layout("Settings", "/settings");
    let settings = match dashboard.controller.meta().state().await {
        Ok(state) => {
            let row = |s: &Setting| SettingRow {
                name: s.name,
                value: state.setting(s.name).unwrap_or(s.default).to_string(),
                default: s.default,
                range: s.range(),
                help: s.help,
            };
            settings::all().map(row).collect()
        }
        Err(e) => {
            layout.warnings.push(format!("settings: {e}"));
            Vec::new()
        }
    };
    html(&Settings {
        layout,
        settings,
        notice,
    })
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    page(dashboard, None).await
}

/// The form that changes a setting. An empty value restores the default.
#[derive(Deserialize)]
pub(super) struct Change {
    name: String,
    value: String,
}

pub(super) async fn change(
    State(dashboard): State<Dashboard>,
    Form(change): Form<Change>,
) -> Response {
    let value = change.value.trim();
    let command = AdminCommand::Set {
        name: change.name.clone(),
        value: (!value.is_empty()).then(|| value.to_string()),
    };
    let done = format!("Updated {}.", change.name);
    let notice = dashboard.submit(command, &done).await;
    page(dashboard, Some(notice)).await
}
