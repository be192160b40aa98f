//! `/v1/settings`: cluster-wide settings.

use super::{ApiResult, App, api_error};
use admin_types::setting::SettingView;
use axum::Json;
use axum::extract::State;
use catalog::settings::{self, Setting};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_settings))
}

/// List cluster settings.
#[utoipa::path(get, path = "/v1/settings", responses((status = 200, body = Vec<SettingView>)))]
async fn list_settings(State(app): State<App>) -> ApiResult<Vec<SettingView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let view = |s: &Setting| SettingView {
        name: s.name.to_string(),
        value: state.setting(s.name).unwrap_or(s.default).to_string(),
        default: s.default.to_string(),
        range: s.range(),
        help: s.help.to_string(),
    };
    Ok(Json(settings::all().map(view).collect()))
}
