//! `/v1/transactions`: in-doubt branches and outcomes of distributed transactions.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::transaction::{TransactionList, TransactionView};
use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[
        GetEndpoint {
            path: "/v1/transactions",
            response: "TransactionList",
            summary: "List the in-doubt branches of distributed transactions",
        },
        GetEndpoint {
            path: "/v1/transactions/{name}",
            response: "Transaction",
            summary: "Get the outcome of a distributed transaction",
        },
    ],
    schemas: &[
        Schema {
            name: "TransactionList",
            fields: &[
                ("branches", "InDoubtBranch[]"),
                ("unreachable", "UnreachableShard[]"),
            ],
        },
        Schema {
            name: "InDoubtBranch",
            fields: &[
                ("transaction", "string"),
                ("coordinator", "string"),
                ("shard", "string"),
                ("age_ms", "integer"),
                ("decision", "string"),
            ],
        },
        Schema {
            name: "UnreachableShard",
            fields: &[("shard", "string"), ("error", "string")],
        },
        Schema {
            name: "Transaction",
            fields: &[
                ("transaction", "string"),
                ("coordinator", "string"),
                ("status", "string"),
                ("description", "string"),
            ],
        },
    ],
    commands: &[Variant {
        name: "resolve_transaction",
        fields: &[("transaction", "string"), ("keep", "boolean")],
    }],
};

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/transactions", get(list))
        .route("/v1/transactions/{name}", get(show))
}

async fn list(State(app): State<App>) -> ApiResult<TransactionList> {
    app.controller
        .transactions()
        .await
        .map(Json)
        .map_err(api_error)
}

async fn show(State(app): State<App>, Path(name): Path<String>) -> ApiResult<TransactionView> {
    let found = app.controller.transaction(name).await;
    found.map(Json).map_err(api_error)
}
