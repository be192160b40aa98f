//! `/v1/alerts`: firing alerts, alert history and silences.

use super::App;
use admin_types::alert::AlertView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_alerts))
}

/// List firing alerts, alert history and silences.
#[utoipa::path(get, path = "/v1/alerts", responses((status = 200, body = AlertView)))]
async fn list_alerts(State(app): State<App>) -> Json<AlertView> {
    Json(app.controller.alerts())
}
