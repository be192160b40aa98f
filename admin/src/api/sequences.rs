//! `/v1/sequences`: the AUTO_INCREMENT sequences that the metadata service manages.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::sequence::{SequenceView, uses_sequence};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::Table;
use std::sync::Arc;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/sequences",
        response: "Sequence[]",
        summary: "List the next AUTO_INCREMENT value of each table",
    }],
    schemas: &[Schema {
        name: "Sequence",
        fields: &[
            ("database", "string"),
            ("table", "string"),
            ("next", "integer"),
        ],
    }],
    commands: &[Variant {
        name: "raise_sequence",
        fields: &[
            ("database", "string"),
            ("table", "string"),
            ("next", "integer"),
        ],
    }],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/sequences", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<SequenceView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let with_ids = state.catalog.tables.values().filter(|t| uses_sequence(t));
    let view = |t: &Arc<Table>| SequenceView {
        database: t.name.database.clone(),
        table: t.name.table.clone(),
        next: state.sequences.get(&t.id.0).copied().unwrap_or(1),
    };
    Ok(Json(with_ids.map(view).collect()))
}
