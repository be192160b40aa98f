//! `/v1/sessions`: client sessions on all proxies.

use super::App;
use admin_types::session::SessionList;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_sessions))
}

/// List client sessions on all proxies, and the unreachable proxies.
#[utoipa::path(get, path = "/v1/sessions", responses((status = 200, body = SessionList)))]
async fn list_sessions(State(app): State<App>) -> Json<SessionList> {
    Json(app.controller.sessions().await)
}
