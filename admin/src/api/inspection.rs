//! `/v1/inspect`: the cluster health report.

use super::App;
use admin_types::report::Report;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(inspect))
}

/// Run health checks on the whole cluster.
#[utoipa::path(get, path = "/v1/inspect", responses((status = 200, body = Report)))]
async fn inspect(State(app): State<App>) -> Json<Report> {
    Json(app.controller.inspect().await)
}
