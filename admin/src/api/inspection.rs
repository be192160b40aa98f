//! `/v1/inspect`: the cluster health report.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema};
use admin_types::report::Report;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/inspect",
        response: "Report",
        summary: "Run health checks on the whole cluster",
    }],
    schemas: &[
        Schema {
            name: "Report",
            fields: &[("findings", "Finding[]")],
        },
        Schema {
            name: "Finding",
            fields: &[
                ("severity", "string"),
                ("subject", "string"),
                ("text", "string"),
                ("advice", "string"),
            ],
        },
    ],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/inspect", get(inspect))
}

async fn inspect(State(app): State<App>) -> Json<Report> {
    Json(app.controller.inspect().await)
}
