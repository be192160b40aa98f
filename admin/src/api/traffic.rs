//! `/v1/traffic`: the traffic rules that block or throttle statements.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::traffic::TrafficRuleView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/traffic",
        response: "TrafficRule[]",
        summary: "List traffic rules and their hit counts",
    }],
    schemas: &[Schema {
        name: "TrafficRule",
        fields: &[
            ("number", "integer"),
            ("criteria", "string"),
            ("effect", "string"),
            ("reason", "string"),
            ("until_ms", "integer?"),
            ("hits", "integer"),
        ],
    }],
    commands: &[
        Variant {
            name: "put_traffic_rule",
            fields: &[
                ("digest", "string?"),
                ("user", "string?"),
                ("database", "string?"),
                ("client", "string?"),
                ("concurrency_max", "integer?"),
                ("qps_max", "integer?"),
                ("minutes", "integer?"),
                ("only_count", "boolean?"),
                ("reason", "string?"),
            ],
        },
        Variant {
            name: "drop_traffic_rule",
            fields: &[("number", "integer")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/traffic", get(list))
}

async fn list(State(app): State<App>) -> Json<Vec<TrafficRuleView>> {
    Json(app.controller.traffic_rules().await)
}
