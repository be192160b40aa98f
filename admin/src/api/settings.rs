//! `/v1/settings`: cluster-wide settings.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::setting::SettingView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::settings::{SETTINGS, Setting};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/settings",
        response: "Setting[]",
        summary: "List cluster settings",
    }],
    schemas: &[Schema {
        name: "Setting",
        fields: &[
            ("name", "string"),
            ("value", "string"),
            ("default", "string"),
            ("range", "string"),
            ("help", "string"),
        ],
    }],
    commands: &[Variant {
        name: "set",
        fields: &[("name", "string"), ("value", "string?")],
    }],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/settings", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<SettingView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let view = |s: &Setting| SettingView {
        name: s.name.to_string(),
        value: state.setting(s.name).unwrap_or(s.default).to_string(),
        default: s.default.to_string(),
        range: s.range(),
        help: s.help.to_string(),
    };
    Ok(Json(SETTINGS.iter().map(view).collect()))
}
