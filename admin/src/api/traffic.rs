//! `/v1/traffic`: the traffic rules that block or throttle statements.

use super::App;
use admin_types::traffic::TrafficRuleView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_traffic_rules))
}

/// List traffic rules and their hit counts.
#[utoipa::path(get, path = "/v1/traffic", responses((status = 200, body = Vec<TrafficRuleView>)))]
async fn list_traffic_rules(State(app): State<App>) -> Json<Vec<TrafficRuleView>> {
    Json(app.controller.traffic_rules().await)
}
