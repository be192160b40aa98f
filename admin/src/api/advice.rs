//! `/v1/advice`: sharding rules for a database, and their consequences.

use super::{ApiResult, App, api_error};
use admin_types::advice::{AdviceRequest, ShardingAdvice};
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(advise_database))
}

/// Choose sharding rules for a database, or evaluate a rules file. Changes nothing.
#[utoipa::path(
    post,
    path = "/v1/advice",
    request_body = AdviceRequest,
    responses((status = 200, body = ShardingAdvice)),
)]
async fn advise_database(
    State(app): State<App>,
    Json(request): Json<AdviceRequest>,
) -> ApiResult<ShardingAdvice> {
    let advice = app.controller.advise(request).await;
    advice.map(Json).map_err(api_error)
}
