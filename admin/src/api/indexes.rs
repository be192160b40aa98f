//! `/v1/indexes`: global indexes, and the other unique keys that lack their table's sharding key.

use super::{ApiResult, App, api_error};
use admin_types::index::{IndexVerification, IndexView, VerifyIndexesRequest};
use axum::Json;
use axum::extract::State;
use catalog::TableName;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_indexes))
        .routes(routes!(verify_indexes))
}

/// List the unique keys that lack their table's sharding key.
#[utoipa::path(get, path = "/v1/indexes", responses((status = 200, body = Vec<IndexView>)))]
async fn list_indexes(State(app): State<App>) -> ApiResult<Vec<IndexView>> {
    let catalog = app.catalog();
    let mut views = Vec::new();
    for table in catalog.tables.values() {
        let keys = table.definition.unique_keys.iter();
        views.extend(keys.filter_map(|key| IndexView::new(&catalog, table, key)));
    }
    Ok(Json(views))
}

/// Check all rows of a table for duplicates and missing index entries. Closing the connection stops it.
#[utoipa::path(
    post,
    path = "/v1/indexes/verify",
    request_body = VerifyIndexesRequest,
    responses((status = 200, body = Vec<IndexVerification>)),
)]
async fn verify_indexes(
    State(app): State<App>,
    Json(request): Json<VerifyIndexesRequest>,
) -> ApiResult<Vec<IndexVerification>> {
    let [database, table] =
        [request.database, request.table].map(|n| app.controller.normalize_name(&n));
    let verified = app
        .controller
        .verify_indexes(TableName::new(database, table));
    verified.await.map(Json).map_err(api_error)
}
