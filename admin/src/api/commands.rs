//! `/v1/commands`: executes admin commands, which cover every cluster change except metadata service
//! membership. Each resource describes its own commands.

use super::access::forbidden;
use super::{ApiResult, App, api_error};
use crate::openapi::{Resource, Schema};
use crate::role::AccessRole;
use admin_types::command::{CommandRequest, CommandResponse};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::post;
use axum::{Extension, Json, Router};
use meta_client::http::USER_HEADER;

pub(super) const RESOURCE: Resource = Resource {
    endpoints: &[],
    schemas: &[Schema {
        name: "CommandResponse",
        fields: &[
            ("dry_run", "boolean"),
            ("result", "any"),
            ("notes", "string[]"),
        ],
    }],
    commands: &[],
};

pub(super) fn routes() -> Router<App> {
    Router::new().route("/v1/commands", post(execute))
}

async fn execute(
    State(app): State<App>,
    Extension(role): Extension<AccessRole>,
    headers: HeaderMap,
    Json(request): Json<CommandRequest>,
) -> ApiResult<CommandResponse> {
    let needed = AccessRole::required_for_command(&request.command);
    if role < needed {
        return Err(forbidden(role, needed));
    }
    let who = headers.get(USER_HEADER).and_then(|v| v.to_str().ok());
    let done = app.controller.execute(who.unwrap_or("api"), request).await;
    done.map(Json).map_err(api_error)
}
