//! `/v1/audit`: the log of cluster changes, newest first.

use super::{ApiResult, App, api_error};
use axum::Json;
use axum::extract::{Query, State};
use catalog::state::AuditRecord;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

/// Default number of records in a response.
const RECORDS_DEFAULT: usize = 100;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_audit_records))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AuditParams {
    /// Maximum number of records.
    #[param(default = json!(RECORDS_DEFAULT))]
    limit: Option<usize>,
}

/// List cluster changes, newest first.
#[utoipa::path(
    get,
    path = "/v1/audit",
    params(AuditParams),
    responses((status = 200, body = Vec<AuditRecord>)),
)]
async fn list_audit_records(
    State(app): State<App>,
    Query(params): Query<AuditParams>,
) -> ApiResult<Vec<AuditRecord>> {
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let newest = state.audit.into_iter().rev();
    let count = params.limit.unwrap_or(RECORDS_DEFAULT);
    Ok(Json(newest.take(count).collect()))
}
