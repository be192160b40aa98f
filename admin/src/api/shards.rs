//! Shards.

use super::{App, Reply};
use crate::openapi::{Read, Resource, Schema, Variant};
use admin_types::shard::ShardView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::{Catalog, Placement, Shard};

pub(super) const RESOURCE: Resource = Resource {
    reads: &[Read {
        path: "/v1/shards",
        answer: "Shard[]",
        summary: "Shards",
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
            ("guest", "boolean"),
        ],
    }],
    orders: &[
        Variant {
            name: "put_shard",
            fields: &[
                ("name", "string"),
                ("host", "string"),
                ("port", "integer"),
                ("force", "boolean?"),
                ("guest", "boolean?"),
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

async fn list(State(app): State<App>) -> Reply<Vec<ShardView>> {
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
        guest: catalog.guests.contains_key(&s.id),
    };
    let all = catalog.shards.values().chain(catalog.guests.values());
    Ok(Json(all.map(view).collect()))
}

fn tables_on(catalog: &Catalog, shard: &Shard) -> usize {
    let is_shard = catalog.shards.contains_key(&shard.id);
    let all = catalog.tables.values();
    let copies = all.filter(|t| t.placement == Placement::Reference && is_shard);
    copies.count() + catalog.tables_only_on(shard.id).count()
}
