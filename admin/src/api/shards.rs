//! `/v1/shards`: shards and external servers.

use super::{ApiResult, App};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::shard::ShardView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::{Catalog, Placement, Shard};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/shards",
        response: "Shard[]",
        summary: "List shards and external servers",
    }],
    schemas: &[Schema {
        name: "Shard",
        fields: &[
            ("name", "string"),
            ("host", "string"),
            ("port", "integer"),
            ("disabled", "boolean"),
            ("tables", "integer"),
            ("own_tables", "integer"),
            ("leaving", "boolean"),
            ("external", "boolean"),
        ],
    }],
    commands: &[
        Variant {
            name: "put_shard",
            fields: &[
                ("name", "string"),
                ("host", "string"),
                ("port", "integer"),
                ("force", "boolean?"),
                ("external", "boolean?"),
            ],
        },
        Variant {
            name: "disable_shard",
            fields: &[("name", "string"), ("disabled", "boolean")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/shards", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<ShardView>> {
    let catalog = app.catalog();
    let view = |s: &Shard| ShardView {
        name: s.name.clone(),
        host: s.primary().host.clone(),
        port: s.primary().port,
        disabled: s.disabled,
        tables: tables_on(&catalog, s),
        own_tables: catalog
            .tables_only_on(s.id)
            .filter(|t| !t.is_view())
            .count(),
        leaving: catalog.is_leaving(s.id),
        external: catalog.external_servers.contains_key(&s.id),
    };
    let all = catalog
        .shards
        .values()
        .chain(catalog.external_servers.values());
    Ok(Json(all.map(view).collect()))
}

fn tables_on(catalog: &Catalog, shard: &Shard) -> usize {
    let is_shard = catalog.shards.contains_key(&shard.id);
    let all = catalog.tables.values();
    let references = all.filter(|t| t.placement == Placement::Reference && is_shard);
    references.count() + catalog.tables_only_on(shard.id).count()
}
