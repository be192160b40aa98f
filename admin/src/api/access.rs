//! Authentication and authorization for the admin API.

use super::{ApiError, App, api_error};
use crate::auth_failures;
use crate::host_check::is_local;
use crate::role::{AccessRole, Tokens};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use catalog::Rejected;
use meta_client::MetaError;
use meta_client::http::USER_HEADER;

/// The access policy of the admin API and the dashboard.
#[derive(Clone, PartialEq, Eq)]
pub enum ApiAccess {
    /// No token is required. Only for a port on loopback (quickstart).
    Open,
    /// A token is required, and its role limits what the caller may do.
    Tokens(Tokens),
    /// All requests are refused, because no token is configured.
    Closed,
}

fn invalid(why: String) -> ApiError {
    api_error(Rejected::Invalid(why).into())
}

/// Builds the 403 response for a caller whose role is insufficient.
pub(super) fn forbidden(role: AccessRole, needed: AccessRole) -> ApiError {
    let (role, needed) = (role.name(), needed.name());
    let why = format!("this request requires the role {needed}, but the token has the role {role}");
    (StatusCode::FORBIDDEN, Json(Rejected::Invalid(why).into()))
}

/// Middleware that authorizes a request and stores the caller's role in its extensions.
pub(super) async fn authorize(
    State(app): State<App>,
    mut request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    let authorization = headers
        .get(header::AUTHORIZATION)
        .and_then(|v| v.to_str().ok());
    let sent = authorization.and_then(|a| a.strip_prefix("Bearer "));
    let mut role = AccessRole::Admin;
    let refused = match &app.access {
        ApiAccess::Closed => Some(invalid(
            "the admin API of this process is disabled: set admin.token_file".to_string(),
        )),
        ApiAccess::Tokens(tokens) => match sent.and_then(|t| tokens.role_of(t)) {
            Some(known) => {
                role = known;
                let needed =
                    AccessRole::required_for_request(request.method(), request.uri().path());
                (role < needed).then(|| forbidden(role, needed))
            }
            None => {
                if authorization.is_some() {
                    auth_failures::record_failure("API").await;
                }
                Some(api_error(MetaError::Unauthorized))
            }
        },
        // Keep web pages from reaching the port through a browser: the custom header forces a CORS preflight,
        // and the Host header must name the loopback interface.
        ApiAccess::Open if headers.contains_key(USER_HEADER) && is_local(headers) => None,
        ApiAccess::Open => Some(invalid(format!(
            "without a token, requests must be sent to 127.0.0.1 with the header {USER_HEADER}"
        ))),
    };
    match refused {
        Some(refused) => refused.into_response(),
        None => {
            request.extensions_mut().insert(role);
            next.run(request).await
        }
    }
}
