//! `/v1/shards`: shards and external servers.

use super::{ApiResult, App};
use admin_types::shard::ShardView;
use axum::Json;
use axum::extract::State;
use catalog::{Catalog, Placement, Shard};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_shards))
}

/// List shards and external servers.
#[utoipa::path(get, path = "/v1/shards", responses((status = 200, body = Vec<ShardView>)))]
async fn list_shards(State(app): State<App>) -> ApiResult<Vec<ShardView>> {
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
        postgres_database: s.postgres.as_ref().map(|servers| servers.database.clone()),
        primary: s.primary().name.clone(),
        replicas: s.replicas().len(),
        failover: s.replication.failover,
        last_outcome: s.replication.last_outcome.clone(),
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
