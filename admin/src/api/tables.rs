//! `/v1/tables`: tables and their placement.

use super::{ApiResult, App, api_error};
use admin_types::table::TableView;
use axum::Json;
use axum::extract::{Path, State};
use catalog::Rejected;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_tables))
        .routes(routes!(get_table))
}

/// List tables and their shards.
#[utoipa::path(get, path = "/v1/tables", responses((status = 200, body = Vec<TableView>)))]
async fn list_tables(State(app): State<App>) -> ApiResult<Vec<TableView>> {
    let catalog = app.catalog();
    let tables = catalog.visible_tables();
    Ok(Json(tables.map(|t| TableView::new(&catalog, t)).collect()))
}

/// Get one table.
#[utoipa::path(
    get,
    path = "/v1/tables/{database}/{table}",
    params(("database" = String, Path), ("table" = String, Path)),
    responses((status = 200, body = TableView)),
)]
async fn get_table(
    State(app): State<App>,
    Path((database, table)): Path<(String, String)>,
) -> ApiResult<TableView> {
    let catalog = app.catalog();
    let [database, table] = [database, table].map(|name| app.controller.normalize_name(&name));
    let Some(found) = catalog.table(&database, &table) else {
        let missing = Rejected::Missing(format!("table {database}.{table}"));
        return Err(api_error(missing.into()));
    };
    Ok(Json(TableView::new(&catalog, found)))
}
