//! `/v1/stream`: the status of the change stream.

use super::{ApiResult, App, api_error};
use admin_types::stream::StreamView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(get_stream))
}

/// Get the state, lag and retention of the change stream, or null if it is off.
#[utoipa::path(get, path = "/v1/stream", responses((status = 200, body = Option<StreamView>)))]
async fn get_stream(State(app): State<App>) -> ApiResult<Option<StreamView>> {
    app.controller.stream().await.map(Json).map_err(api_error)
}
