//! `/v1/proxies`: the registered proxies.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use meta_client::ProxyView;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/proxies",
        response: "Proxy[]",
        summary: "List registered proxies",
    }],
    schemas: &[
        Schema {
            name: "Proxy",
            fields: &[
                ("incarnation", "integer"),
                ("name", "string"),
                ("address", "string"),
                ("version", "string"),
                ("since_ms", "integer"),
                ("epoch", "integer?"),
                ("silent_ms", "integer?"),
                ("draining", "boolean"),
                ("peer", "PeerPort?"),
                ("number", "integer"),
                ("resharding_worker", "boolean"),
            ],
        },
        Schema {
            name: "PeerPort",
            fields: &[("address", "string"), ("key", "string")],
        },
    ],
    commands: &[
        Variant {
            name: "drain",
            fields: &[("incarnation", "integer"), ("draining", "boolean")],
        },
        Variant {
            name: "fence",
            fields: &[("incarnation", "integer")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/proxies", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<ProxyView>> {
    app.controller
        .meta()
        .proxies()
        .await
        .map(Json)
        .map_err(api_error)
}
