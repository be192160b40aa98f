//! `/v1/users`: cluster users and their privileges.

use super::{ApiResult, App, api_error};
use admin_types::user::{GrantView, UserView};
use axum::Json;
use axum::extract::State;
use catalog::user::EVERYWHERE;
use catalog::{GrantLevel, PrivilegeSet, User};
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new().routes(routes!(list_users))
}

/// List cluster users and their privileges.
#[utoipa::path(get, path = "/v1/users", responses((status = 200, body = Vec<UserView>)))]
async fn list_users(State(app): State<App>) -> ApiResult<Vec<UserView>> {
    // Read the latest state, so that changes made through another proxy are visible.
    let state = app.controller.meta().state().await.map_err(api_error)?;
    let users = state.catalog.users.iter();
    Ok(Json(users.map(|(name, user)| view(name, user)).collect()))
}

fn view(name: &str, user: &User) -> UserView {
    let policy = &user.policy;
    let now_ms = meta_client::clock::now_ms();
    let status = [
        (user.is_role, "role"),
        (policy.is_locked, "locked"),
        (policy.blocked_until_ms > now_ms, "blocked"),
        (policy.has_expired_password(now_ms), "password expired"),
        (user.old_password.is_some(), "old password retained"),
        (policy.requires_tls, "requires TLS"),
    ];
    UserView {
        name: name.to_string(),
        grants: user
            .grants()
            .iter()
            .map(|(level, privileges)| grant_view(&level, privileges))
            .collect(),
        roles: user.roles.keys().cloned().collect(),
        status: status
            .iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, text)| text.to_string())
            .collect(),
        reads: user.reads,
        repartition_bytes_max: user.repartition_bytes_max,
    }
}

fn grant_view(level: &GrantLevel, privileges: PrivilegeSet) -> GrantView {
    let object = match level {
        GrantLevel::Table(name) => Some(name.table.clone()),
        GrantLevel::Routine(id) => Some(format!(
            "{} {}",
            id.kind.keyword().to_lowercase(),
            id.name.table
        )),
        GrantLevel::Column(name, column) => Some(format!("{} ({column})", name.table)),
        GrantLevel::Global | GrantLevel::Database(_) | GrantLevel::Pattern(_) => None,
    };
    let database = level
        .database_or_pattern()
        .unwrap_or(EVERYWHERE)
        .to_string();
    GrantView {
        database,
        object,
        privileges,
    }
}
