//! `/v1/users`: cluster users and their privileges.

use super::{ApiResult, App, api_error};
use crate::openapi::{GetEndpoint, Resource, Schema, Variant};
use admin_types::user::{GrantView, UserView};
use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use catalog::{PrivilegeSet, User};

/// Fields of the `create_user` and `set_password` commands.
const PASSWORD_FIELDS: &[(&str, &str)] = &[("name", "string"), ("password", "string[]")];
/// Fields of the `grant` and `revoke` commands.
const GRANT_FIELDS: &[(&str, &str)] = &[
    ("name", "string"),
    ("database", "string"),
    ("privileges", "string"),
];

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[GetEndpoint {
        path: "/v1/users",
        response: "User[]",
        summary: "List cluster users and their privileges",
    }],
    schemas: &[
        Schema {
            name: "User",
            fields: &[("name", "string"), ("grants", "Grant[]")],
        },
        Schema {
            name: "Grant",
            fields: &[("database", "string"), ("privileges", "string")],
        },
    ],
    commands: &[
        Variant {
            name: "create_user",
            fields: PASSWORD_FIELDS,
        },
        Variant {
            name: "set_password",
            fields: PASSWORD_FIELDS,
        },
        Variant {
            name: "drop_user",
            fields: &[("name", "string")],
        },
        Variant {
            name: "grant",
            fields: GRANT_FIELDS,
        },
        Variant {
            name: "revoke",
            fields: GRANT_FIELDS,
        },
    ],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/users", get(list))
}

async fn list(State(app): State<App>) -> ApiResult<Vec<UserView>> {
    // Read the latest state, so that changes made through another proxy are visible.
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let grant = |(database, privileges): (&String, &PrivilegeSet)| GrantView {
        database: database.clone(),
        privileges: *privileges,
    };
    let view = |(name, user): (&String, &User)| UserView {
        name: name.clone(),
        grants: user.grants.iter().map(grant).collect(),
    };
    Ok(Json(state.catalog.users.iter().map(view).collect()))
}
