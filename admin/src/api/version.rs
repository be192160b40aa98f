//! `/v1/version`: the process version and its catalog epoch.

use super::{ApiResult, App};
use admin_types::version::VersionView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(get_version))
}

/// Get the process version and its catalog epoch.
#[utoipa::path(get, path = "/v1/version", responses((status = 200, body = VersionView)))]
async fn get_version(State(app): State<App>) -> ApiResult<VersionView> {
    Ok(Json(VersionView {
        version: env!("CARGO_PKG_VERSION").to_string(),
        epoch: app.catalog().epoch,
        catalog_format: app.catalog().current_format(),
    }))
}
