//! `/v1/databases`: databases and their default shards.

use super::{ApiResult, App};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::database::DatabaseView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/databases",
        response: "Database[]",
        summary: "List databases",
    }],
    schemas: &[Schema {
        name: "Database",
        fields: &[
            ("name", "string"),
            ("default_shard", "string"),
            ("tables", "integer"),
        ],
    }],
    commands: &[Variant {
        name: "import_database",
        fields: &[("name", "string"), ("shard", "string")],
    }],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/databases", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<DatabaseView>> {
    let catalog = app.catalog();
    let view = |(name, d): (&String, &catalog::Database)| DatabaseView {
        name: name.clone(),
        default_shard: catalog.shard_name(d.default_shard).to_string(),
        tables: catalog
            .tables
            .keys()
            .filter(|t| t.database == *name)
            .count(),
    };
    Ok(Json(catalog.databases.iter().map(view).collect()))
}
