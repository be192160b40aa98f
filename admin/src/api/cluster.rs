//! `/v1/cluster` and `/v1/members`: status and membership of the metadata service.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use meta_client::{ClusterView, MemberChange};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/cluster",
        response: "Cluster",
        summary: "Get the status of the metadata service and its nodes",
    }],
    schemas: &[
        Schema {
            name: "Cluster",
            fields: &[
                ("node", "integer"),
                ("leader", "integer?"),
                ("term", "integer"),
                ("applied_index", "integer?"),
                ("epoch", "integer"),
                ("members", "Member[]"),
            ],
        },
        Schema {
            name: "Member",
            fields: &[
                ("id", "integer"),
                ("address", "string"),
                ("role", "string"),
                ("log_index", "integer?"),
            ],
        },
    ],
    commands: &[],
};

/// The alternative request bodies of `POST /v1/members`.
pub(crate) const MEMBER_CHANGES: [Variant; 3] = [
    Variant {
        name: "add",
        fields: &[("id", "integer"), ("address", "string")],
    },
    Variant {
        name: "promote",
        fields: &[("id", "integer")],
    },
    Variant {
        name: "remove",
        fields: &[("id", "integer")],
    },
];

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/v1/cluster", get(status))
        .route("/v1/members", post(change))
}

async fn status(State(app): State<App>) -> ApiResult<ClusterView> {
    app.controller
        .meta()
        .cluster()
        .await
        .map(Json)
        .map_err(api_error)
}

async fn change(State(app): State<App>, Json(c): Json<MemberChange>) -> ApiResult<ClusterView> {
    let changed = app.controller.meta().change_members(c).await;
    changed.map(Json).map_err(api_error)
}
