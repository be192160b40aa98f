//! `/v1/proxies`: the registered proxies.

use super::{ApiResult, App, api_error};
use axum::Json;
use axum::extract::State;
use meta_client::ProxyView;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_proxies))
}

/// List registered proxies.
#[utoipa::path(get, path = "/v1/proxies", responses((status = 200, body = Vec<ProxyView>)))]
async fn list_proxies(State(app): State<App>) -> ApiResult<Vec<ProxyView>> {
    app.controller
        .meta()
        .proxies()
        .await
        .map(Json)
        .map_err(api_error)
}
