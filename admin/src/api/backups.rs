//! `/v1/backups`: the backups and recoverable windows of the cluster's repository.

use super::{ApiResult, App, api_error};
use axum::Json;
use axum::extract::State;
use backup::overview::BackupOverview;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_backups))
}

/// List the backups, the recoverable windows and the schedule.
#[utoipa::path(get, path = "/v1/backups", responses((status = 200, body = BackupOverview)))]
async fn list_backups(State(app): State<App>) -> ApiResult<BackupOverview> {
    app.controller.backups().await.map(Json).map_err(api_error)
}
