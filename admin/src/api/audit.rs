//! `/v1/audit`: the log of cluster changes, newest first.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema};
use axum::extract::{Query, State};
use axum::routing::get;
use axum::{Json, Router};
use catalog::state::AuditRecord;
use serde::Deserialize;

/// Default number of records in a response.
const RECORDS_DEFAULT: usize = 100;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/audit",
        response: "AuditRecord[]",
        summary: "List cluster changes, newest first (query parameter: limit)",
    }],
    schemas: &[Schema {
        name: "AuditRecord",
        fields: &[
            ("number", "integer"),
            ("at_ms", "integer"),
            ("who", "string"),
            ("what", "string"),
            ("epoch", "integer"),
        ],
    }],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/audit", get(list))
}

#[derive(Deserialize)]
struct Limit {
    limit: Option<usize>,
}

async fn list(State(app): State<App>, Query(l): Query<Limit>) -> ApiResult<Vec<AuditRecord>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let newest = state.audit.into_iter().rev();
    let count = l.limit.unwrap_or(RECORDS_DEFAULT);
    Ok(Json(newest.take(count).collect()))
}
