//! `/v1/instances`: the primaries and replicas of all shards.

use super::{ApiResult, App};
use admin_types::instance::InstanceView;
use admin_types::instance_status::InstanceStatus;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_instances))
        .routes(routes!(read_status))
}

/// List the instances of all shards, with their replication state.
#[utoipa::path(get, path = "/v1/instances", responses((status = 200, body = Vec<InstanceView>)))]
async fn list_instances(State(app): State<App>) -> ApiResult<Vec<InstanceView>> {
    Ok(Json(app.controller.instances().await))
}

/// Read the load of all instances, their direct clients, and what their appliers wait for.
#[utoipa::path(get, path = "/v1/instances/status", responses((status = 200, body = Vec<InstanceStatus>)))]
async fn read_status(State(app): State<App>) -> Json<Vec<InstanceStatus>> {
    Json(app.controller.instance_status().await)
}
