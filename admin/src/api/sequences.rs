//! `/v1/sequences`: the AUTO_INCREMENT sequences that the metadata service manages.

use super::{ApiResult, App, api_error};
use admin_types::sequence::{SequenceView, uses_sequence};
use axum::Json;
use axum::extract::State;
use catalog::Table;
use std::sync::Arc;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_sequences))
}

/// List the next AUTO_INCREMENT value of each table.
#[utoipa::path(get, path = "/v1/sequences", responses((status = 200, body = Vec<SequenceView>)))]
async fn list_sequences(State(app): State<App>) -> ApiResult<Vec<SequenceView>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let with_ids = state.catalog.tables.values().filter(|t| uses_sequence(t));
    let view = |t: &Arc<Table>| SequenceView {
        database: t.name.database.clone(),
        table: t.name.table.clone(),
        next: state.sequences.get(&t.id.0).copied().unwrap_or(1),
    };
    Ok(Json(with_ids.map(view).collect()))
}
