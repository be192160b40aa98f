//! `/v1/log`: reads and changes the proxies' log filters at runtime.

use super::App;
use crate::openapi::{Fields, GetEndpoint, Resource, Schema};
use admin_types::log::{LogChange, LogList};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/log",
        response: "LogList",
        summary: "Get the log filter of every proxy",
    }],
    schemas: &[
        Schema {
            name: "LogList",
            fields: &[
                ("proxies", "ProxyLog[]"),
                ("unreachable", "UnreachableProxy[]"),
                ("stale", "string?"),
            ],
        },
        Schema {
            name: "ProxyLog",
            fields: &[
                ("proxy", "string"),
                ("filter", "string"),
                ("error", "string?"),
            ],
        },
    ],
    commands: &[],
};

/// The request body of `POST /v1/log`.
pub(crate) const LOG_CHANGE: Fields = &[("filter", "string")];

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/log", get(show).post(change))
}

async fn show(State(app): State<App>) -> Json<LogList> {
    Json(app.controller.proxies().log(None).await)
}

async fn change(State(app): State<App>, Json(change): Json<LogChange>) -> Json<LogList> {
    Json(app.controller.proxies().log(Some(change.filter)).await)
}
