//! `/v1/instances`: the primaries and replicas of all shards.

use super::{ApiResult, App};
use admin_types::instance::InstanceView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_instances))
}

/// List the instances of all shards, with their replication state.
#[utoipa::path(get, path = "/v1/instances", responses((status = 200, body = Vec<InstanceView>)))]
async fn list_instances(State(app): State<App>) -> ApiResult<Vec<InstanceView>> {
    Ok(Json(app.controller.instances().await))
}
