//! `/v1/backups`: the backups and recoverable windows of the cluster's repository.

use super::{ApiResult, App, api_error};
use axum::Json;
use axum::extract::State;
use backup::overview::BackupOverview;
use catalog::backup::BackupSchedule;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_backups))
        .routes(routes!(get_schedule))
}

/// List the backups, the recoverable windows and the schedule.
#[utoipa::path(get, path = "/v1/backups", responses((status = 200, body = BackupOverview)))]
async fn list_backups(State(app): State<App>) -> ApiResult<BackupOverview> {
    app.controller.backups().await.map(Json).map_err(api_error)
}

/// Get the backup schedule, or null, without reading the storage.
#[utoipa::path(get, path = "/v1/backups/schedule", responses((status = 200, body = Option<BackupSchedule>)))]
async fn get_schedule(State(app): State<App>) -> ApiResult<Option<BackupSchedule>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    Ok(Json(
        state
            .catalog
            .backups
            .schedule()
            .map(|(_, schedule)| schedule.clone()),
    ))
}
