//! `/v1/transactions`: in-doubt branches and outcomes of distributed transactions.

use super::{ApiResult, App, api_error};
use admin_types::transaction::{TransactionList, TransactionView};
use axum::Json;
use axum::extract::{Path, State};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_transactions))
        .routes(routes!(get_transaction))
}

/// List the in-doubt branches of distributed transactions.
#[utoipa::path(get, path = "/v1/transactions", responses((status = 200, body = TransactionList)))]
async fn list_transactions(State(app): State<App>) -> ApiResult<TransactionList> {
    app.controller
        .transactions()
        .await
        .map(Json)
        .map_err(api_error)
}

/// Get the outcome of a distributed transaction.
#[utoipa::path(
    get,
    path = "/v1/transactions/{name}",
    params(("name" = String, Path, description = "Global transaction id.")),
    responses((status = 200, body = TransactionView)),
)]
async fn get_transaction(
    State(app): State<App>,
    Path(name): Path<String>,
) -> ApiResult<TransactionView> {
    let found = app.controller.transaction(name).await;
    found.map(Json).map_err(api_error)
}
