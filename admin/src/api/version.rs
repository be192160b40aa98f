//! `/v1/version`: the process version and its catalog epoch.

use super::{ApiResult, App};
use crate::openapi::{GetEndpoint, Resource, Schema};
use admin_types::version::VersionView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/version",
        response: "Version",
        summary: "Get the process version and its catalog epoch",
    }],
    schemas: &[Schema {
        name: "Version",
        fields: &[("version", "string"), ("epoch", "integer")],
    }],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/version", get(show))
}

async fn show(State(app): State<App>) -> ApiResult<VersionView> {
    Ok(Json(VersionView {
        version: env!("CARGO_PKG_VERSION").to_string(),
        epoch: app.catalog().epoch,
    }))
}
