//! `/v1/users`: cluster users and their privileges.

use super::{ApiResult, App, api_error};
use admin_types::user::{GrantView, UserView};
use axum::Json;
use axum::extract::State;
use catalog::{PrivilegeSet, User};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_users))
}

/// List cluster users and their privileges.
#[utoipa::path(get, path = "/v1/users", responses((status = 200, body = Vec<UserView>)))]
async fn list_users(State(app): State<App>) -> ApiResult<Vec<UserView>> {
    // Read the latest state, so that changes made through another proxy are visible.
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let grant = |(database, privileges): (&String, &PrivilegeSet)| GrantView {
        database: database.clone(),
        privileges: *privileges,
    };
    let view = |(name, user): (&String, &User)| UserView {
        name: name.clone(),
        grants: user.grants.iter().map(grant).collect(),
        reads: user.reads,
    };
    Ok(Json(state.catalog.users.iter().map(view).collect()))
}
