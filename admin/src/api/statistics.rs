//! `/v1/digests`, `/v1/slow` and `/v1/load`: statement statistics, slow statements and recent load, merged
//! from all proxies.

use super::App;
use crate::openapi::{GetEndpoint, Resource, Schema};
use admin_types::statistics::{DigestList, LoadList, SlowList};
use axum::extract::{Query, State};
use axum::routing::get;
use axum::{Json, Router};
use peers::SessionScope;
use peers::call::{DigestsRequest, SlowLogRequest};
use serde::Deserialize;
use stats::{DigestId, DigestOrder};

/// Default number of digests or slow statements in a response.
const LIMIT_DEFAULT: usize = 100;
/// Maximum number of digests or slow statements in a response.
const LIMIT_MAX: usize = 2_000;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[
        GetEndpoint {
            path: "/v1/digests",
            response: "DigestList",
            summary: "List statement digests with their statistics (query parameters: order, limit, digest)",
        },
        GetEndpoint {
            path: "/v1/slow",
            response: "SlowList",
            summary: "List slow statements on all proxies, newest first (query parameters: limit, digest)",
        },
        GetEndpoint {
            path: "/v1/load",
            response: "LoadList",
            summary: "Get the per-second load of all proxies (query parameter: since_s, in Unix seconds)",
        },
    ],
    schemas: &[
        DIGEST_LIST,
        DIGEST,
        FIGURES,
        SLOW_LIST,
        SLOW,
        LOAD_LIST,
        SECOND,
    ],
    commands: &[],
};

const DIGEST_LIST: Schema = Schema {
    name: "DigestList",
    fields: &[
        ("digests", "Digest[]"),
        ("others", "StatementTotals"),
        ("unreachable", "UnreachableProxy[]"),
        ("stale", "string?"),
    ],
};

const DIGEST: Schema = Schema {
    name: "Digest",
    fields: &[
        ("id", "string"),
        ("database", "string"),
        ("text", "string"),
        ("totals", "StatementTotals"),
        ("latency", "any"),
        ("shards", "any"),
        ("more_shards", "integer"),
        ("users", "string[]"),
    ],
};

const FIGURES: Schema = Schema {
    name: "StatementTotals",
    fields: &[
        ("count", "integer"),
        ("errors", "integer"),
        ("last_error", "integer"),
        ("rows_sent", "integer"),
        ("rows_changed", "integer"),
        ("bytes", "integer"),
        ("total_us", "integer"),
        ("wait_us", "integer"),
        ("client_us", "integer"),
        ("merge_us", "integer"),
        ("min_us", "integer"),
        ("max_us", "integer"),
        ("shards", "integer"),
        ("first_ms", "integer"),
        ("last_ms", "integer"),
    ],
};

const SLOW_LIST: Schema = Schema {
    name: "SlowList",
    fields: &[
        ("statements", "SlowStatement[]"),
        ("unreachable", "UnreachableProxy[]"),
        ("stale", "string?"),
    ],
};

const SLOW: Schema = Schema {
    name: "SlowStatement",
    fields: &[
        ("proxy", "string"),
        ("number", "integer"),
        ("at_ms", "integer"),
        ("session", "integer"),
        ("user", "string"),
        ("host", "string"),
        ("database", "string"),
        ("digest", "string?"),
        ("text", "string"),
        ("total_us", "integer"),
        ("wait_us", "integer"),
        ("client_us", "integer"),
        ("merge_us", "integer"),
        ("rows_sent", "integer"),
        ("rows_changed", "integer"),
        ("bytes", "integer"),
        ("error", "integer?"),
        ("shards", "string[]"),
        ("waits", "any"),
        ("plan", "any"),
        ("transaction", "string?"),
    ],
};

const LOAD_LIST: Schema = Schema {
    name: "LoadList",
    fields: &[
        ("seconds", "LoadSecond[]"),
        ("proxies", "integer"),
        ("unreachable", "UnreachableProxy[]"),
        ("stale", "string?"),
    ],
};

const SECOND: Schema = Schema {
    name: "LoadSecond",
    fields: &[
        ("at_s", "integer"),
        ("load", "any"),
        ("sessions", "integer"),
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/digests", get(digests))
        .route("/v1/slow", get(slow))
        .route("/v1/load", get(load))
}

#[derive(Deserialize)]
struct ListParams {
    #[serde(default)]
    order: DigestOrder,
    limit: Option<usize>,
    digest: Option<DigestId>,
}

impl ListParams {
    fn limit(&self) -> usize {
        self.limit.unwrap_or(LIMIT_DEFAULT).min(LIMIT_MAX)
    }
}

async fn digests(State(app): State<App>, Query(params): Query<ListParams>) -> Json<DigestList> {
    let params = DigestsRequest {
        order: params.order,
        limit: params.limit(),
        only: params.digest,
    };
    Json(app.controller.proxies().digests(params).await)
}

async fn slow(State(app): State<App>, Query(params): Query<ListParams>) -> Json<SlowList> {
    let params = SlowLogRequest {
        visible_to: SessionScope::All,
        digest: params.digest,
        limit: params.limit(),
    };
    Json(app.controller.proxies().slow_statements(params).await)
}

#[derive(Deserialize)]
struct LoadParams {
    #[serde(default)]
    since_s: u64,
}

async fn load(State(app): State<App>, Query(params): Query<LoadParams>) -> Json<LoadList> {
    Json(app.controller.proxies().load(params.since_s).await)
}
