//! `/v1/databases`: databases and their default shards.

use super::{ApiResult, App};
use admin_types::database::DatabaseView;
use axum::Json;
use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_databases))
}

/// List databases.
#[utoipa::path(get, path = "/v1/databases", responses((status = 200, body = Vec<DatabaseView>)))]
async fn list_databases(State(app): State<App>) -> ApiResult<Vec<DatabaseView>> {
    let catalog = app.catalog();
    let view = |(name, d): (&String, &catalog::Database)| DatabaseView {
        name: name.clone(),
        default_shard: catalog.shard_name(d.default_shard).to_string(),
        tables: catalog
            .visible_tables()
            .filter(|t| t.name.database == *name)
            .count(),
    };
    Ok(Json(catalog.databases.iter().map(view).collect()))
}
