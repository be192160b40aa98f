//! `/v1/rules`: sharding rules that apply whenever their table is created.

use super::{ApiResult, App};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::rule::RuleView;
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::{PendingRule, TableName};

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/rules",
        response: "Rule[]",
        summary: "List sharding rules",
    }],
    schemas: &[Schema {
        name: "Rule",
        fields: &[
            ("database", "string"),
            ("table", "string"),
            ("clause", "string"),
        ],
    }],
    commands: &[
        Variant {
            name: "put_rule",
            fields: &[
                ("database", "string"),
                ("table", "string"),
                ("clause", "string"),
            ],
        },
        Variant {
            name: "drop_rule",
            fields: &[("database", "string"), ("table", "string")],
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/rules", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<RuleView>> {
    let view = |(name, rule): (&TableName, &PendingRule)| RuleView {
        database: name.database.clone(),
        table: name.table.clone(),
        clause: rule.clause.clone(),
    };
    Ok(Json(app.catalog().rules.iter().map(view).collect()))
}
