//! `/v1/digests`, `/v1/slow`, `/v1/load` and `/v1/locks`: statement statistics since startup, recent slow
//! statements and load, and current lock waits.

use super::App;
use admin_types::statistics::{DigestList, LoadList, LockList, SlowList};
use axum::Json;
use axum::extract::{Query, State};
use peers::SessionScope;
use peers::call::{DigestsRequest, SlowLogRequest};
use serde::Deserialize;
use stats::{DigestId, DigestOrder};
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

/// Default number of digests or slow statements in a response.
pub(super) const LIMIT_DEFAULT: usize = 100;
/// Maximum number of digests or slow statements in a response.
pub(super) const LIMIT_MAX: usize = 2_000;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_digests))
        .routes(routes!(list_slow_statements))
        .routes(routes!(get_load))
        .routes(routes!(list_lock_waits))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ListParams {
    /// Sort order of digests. Slow statements are always listed newest first.
    #[serde(default)]
    #[param(inline)]
    order: DigestOrder,
    /// Maximum number of entries.
    #[param(default = json!(LIMIT_DEFAULT))]
    limit: Option<usize>,
    /// Restricts the list to the digest with this id.
    #[param(value_type = Option<String>)]
    digest: Option<DigestId>,
}

impl ListParams {
    fn limit(&self) -> usize {
        self.limit.unwrap_or(LIMIT_DEFAULT).min(LIMIT_MAX)
    }
}

/// List statement digests with their statistics since the proxies started.
#[utoipa::path(get, path = "/v1/digests", params(ListParams), responses((status = 200, body = DigestList)))]
async fn list_digests(
    State(app): State<App>,
    Query(params): Query<ListParams>,
) -> Json<DigestList> {
    let params = DigestsRequest {
        order: params.order,
        limit: params.limit(),
        only: params.digest,
    };
    Json(app.controller.proxies().digests(params).await)
}

/// List slow statements on all proxies, newest first.
#[utoipa::path(get, path = "/v1/slow", params(ListParams), responses((status = 200, body = SlowList)))]
async fn list_slow_statements(
    State(app): State<App>,
    Query(params): Query<ListParams>,
) -> Json<SlowList> {
    let params = SlowLogRequest {
        visible_to: SessionScope::All,
        digest: params.digest,
        limit: params.limit(),
    };
    Json(app.controller.proxies().slow_statements(params).await)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LoadParams {
    /// Start time in Unix seconds.
    #[serde(default)]
    since_s: u64,
}

/// Get the per-second load of all proxies.
#[utoipa::path(get, path = "/v1/load", params(LoadParams), responses((status = 200, body = LoadList)))]
async fn get_load(State(app): State<App>, Query(params): Query<LoadParams>) -> Json<LoadList> {
    Json(app.controller.proxies().load(params.since_s).await)
}

/// List the clients that wait for a lock, and those that block them.
#[utoipa::path(get, path = "/v1/locks", responses((status = 200, body = LockList)))]
async fn list_lock_waits(State(app): State<App>) -> Json<LockList> {
    Json(app.controller.locks().await)
}
