//! `/v1/cluster` and `/v1/members`: status and membership of the metadata service.

use super::{ApiResult, App, api_error};
use axum::Json;
use axum::extract::State;
use meta_client::{ClusterStatus, ClusterView, MemberChange};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(get_cluster))
        .routes(routes!(change_members))
}

/// Get the status of the metadata service and its nodes.
#[utoipa::path(get, path = "/v1/cluster", responses((status = 200, body = ClusterStatus)))]
async fn get_cluster(State(app): State<App>) -> ApiResult<ClusterStatus> {
    let meta = app.controller.meta();
    let (view, health) = tokio::join!(meta.cluster(), meta.node_health());
    Ok(Json(ClusterStatus::new(view.map_err(api_error)?, health)))
}

/// Add, promote or remove a metadata node.
#[utoipa::path(
    post,
    path = "/v1/members",
    request_body = MemberChange,
    responses((status = 200, body = ClusterView)),
)]
async fn change_members(
    State(app): State<App>,
    Json(c): Json<MemberChange>,
) -> ApiResult<ClusterView> {
    let changed = app.controller.meta().change_members(c).await;
    changed.map(Json).map_err(api_error)
}
