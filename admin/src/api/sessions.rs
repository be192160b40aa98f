//! `/v1/sessions`: client sessions on all proxies.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema};
use admin_types::session::SessionList;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/sessions",
        response: "SessionList",
        summary: "List client sessions on all proxies, and the unreachable proxies",
    }],
    schemas: &[
        Schema {
            name: "SessionList",
            fields: &[
                ("sessions", "ClientSession[]"),
                ("unreachable", "UnreachableProxy[]"),
                ("stale", "string?"),
            ],
        },
        Schema {
            name: "ClientSession",
            fields: &[
                ("proxy", "string"),
                ("id", "integer"),
                ("user", "string"),
                ("host", "string"),
                ("database", "string"),
                ("command", "string"),
                ("seconds", "integer"),
                ("statement", "string?"),
                ("in_transaction", "boolean"),
                ("pins", "string"),
            ],
        },
        Schema {
            name: "UnreachableProxy",
            fields: &[
                ("proxy", "string"),
                ("address", "string"),
                ("error", "string"),
            ],
        },
    ],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/sessions", get(list))
}

async fn list(State(app): State<App>) -> Json<SessionList> {
    Json(app.controller.proxies().sessions().await)
}
