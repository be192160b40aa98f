//! `/v1/commands`: executes admin commands, which cover every cluster change except metadata service
//! membership.

use super::access::forbidden;
use super::{ApiResult, App, api_error};
use crate::caller::Caller;
use admin_types::command::{CommandRequest, CommandResponse};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::{Extension, Json};
use meta_client::http::USER_HEADER;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(execute_command))
}

/// Execute an admin command.
#[utoipa::path(
    post,
    path = "/v1/commands",
    request_body = CommandRequest,
    responses((status = 200, body = CommandResponse)),
)]
async fn execute_command(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    Json(request): Json<CommandRequest>,
) -> ApiResult<CommandResponse> {
    let needed = caller.role_needed_for(&request.command, &app.catalog());
    if caller.role < needed {
        return Err(forbidden(caller.role, needed));
    }
    let client = headers.get(USER_HEADER).and_then(|v| v.to_str().ok());
    let who = caller.audit_name(client.unwrap_or("api"));
    let done = app.controller.execute(&who, request).await;
    done.map(Json).map_err(api_error)
}
