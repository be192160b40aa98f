//! `/v1/counters`: the counters of all proxies.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema};
use admin_types::counters::CounterList;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/counters",
        response: "CounterList",
        summary: "List the counters of every proxy, and the unreachable proxies",
    }],
    schemas: &[
        Schema {
            name: "CounterList",
            fields: &[
                ("proxies", "ProxyCounters[]"),
                ("unreachable", "UnreachableProxy[]"),
                ("stale", "string?"),
            ],
        },
        Schema {
            name: "ProxyCounters",
            fields: &[
                ("proxy", "string"),
                ("incarnation", "integer"),
                ("uptime_s", "integer"),
                ("sessions", "integer"),
                ("epoch", "integer"),
                ("prepared", "integer"),
                ("prepared_oldest_ms", "integer"),
                ("blocked", "integer"),
                ("counts", "any"),
            ],
        },
    ],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/counters", get(list))
}

async fn list(State(app): State<App>) -> Json<CounterList> {
    Json(app.controller.proxies().counters().await)
}
