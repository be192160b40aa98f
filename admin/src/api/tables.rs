//! `/v1/tables`: tables and their placement.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::table::TableView;
use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use catalog::Rejected;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[
        GetEndpoint {
            path: "/v1/tables",
            response: "Table[]",
            summary: "List tables and their shards",
        },
        GetEndpoint {
            path: "/v1/tables/{database}/{table}",
            response: "Table",
            summary: "Get one table",
        },
    ],
    schemas: &[Schema {
        name: "Table",
        fields: &[
            ("database", "string"),
            ("table", "string"),
            ("kind", "string"),
            ("key", "string[]"),
            ("shards", "string[]"),
            ("group", "integer?"),
            ("id", "integer"),
            ("columns", "string[]"),
            ("auto_increment", "string?"),
        ],
    }],
    commands: &[
        Variant {
            name: "import_table",
            fields: &[
                ("database", "string"),
                ("table", "string"),
                ("clause", "string"),
            ],
        },
        Variant {
            name: "refresh_table",
            fields: &[("database", "string"), ("table", "string")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/tables", get(list))
        .route("/v1/tables/{database}/{table}", get(one))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<TableView>> {
    let catalog = app.catalog();
    let tables = catalog.tables.values();
    Ok(Json(tables.map(|t| TableView::new(&catalog, t)).collect()))
}

async fn one(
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
