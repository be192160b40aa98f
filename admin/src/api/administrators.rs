//! `/v1/administrators`: the people who can log in to the admin port.

use super::{ApiResult, App, api_error};
use admin_types::administrator::AdministratorView;
use axum::Json;
use axum::extract::State;
use catalog::administrator::Administrator;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_administrators))
}

/// List administrators and their roles.
#[utoipa::path(
    get,
    path = "/v1/administrators",
    responses((status = 200, body = Vec<AdministratorView>)),
)]
async fn list_administrators(State(app): State<App>) -> ApiResult<Vec<AdministratorView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let view = |(name, administrator): (&String, &Administrator)| AdministratorView {
        name: name.clone(),
        role: administrator.role,
    };
    Ok(Json(
        state.catalog.administrators.iter().map(view).collect(),
    ))
}
