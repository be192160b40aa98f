//! `/v1/log`: reads and changes the proxies' log filters at runtime.

use super::App;
use admin_types::log::{LogChange, LogList};
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(get_log_filters))
        .routes(routes!(set_log_filter))
}

/// Get the log filter of every proxy.
#[utoipa::path(get, path = "/v1/log", responses((status = 200, body = LogList)))]
async fn get_log_filters(State(app): State<App>) -> Json<LogList> {
    Json(app.controller.proxies().log(None).await)
}

/// Set the log filter of every proxy.
#[utoipa::path(post, path = "/v1/log", request_body = LogChange, responses((status = 200, body = LogList)))]
async fn set_log_filter(State(app): State<App>, Json(change): Json<LogChange>) -> Json<LogList> {
    Json(app.controller.proxies().log(Some(change.filter)).await)
}
