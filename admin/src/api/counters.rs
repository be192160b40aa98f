//! `/v1/counters`: the counters of all proxies.

use super::App;
use admin_types::counters::CounterList;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_counters))
}

/// List the counters of every proxy, and the unreachable proxies.
#[utoipa::path(get, path = "/v1/counters", responses((status = 200, body = CounterList)))]
async fn list_counters(State(app): State<App>) -> Json<CounterList> {
    Json(app.controller.proxies().counters().await)
}
