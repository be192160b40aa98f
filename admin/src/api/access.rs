//! Authentication and authorization for the admin API.

use super::{ApiError, App, api_error};
use crate::caller::{Caller, Identity};
use crate::host_check::is_local;
use crate::login_log::LoginLog;
use crate::passwords::{LoginRefusal, Passwords};
use crate::role::{Tokens, required_for_request};
use axum::Json;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use catalog::Rejected;
use catalog::administrator::AccessRole;
use meta_client::MetaError;
use meta_client::http::USER_HEADER;
use std::net::SocketAddr;

/// The access policy of the admin API and the dashboard.
#[derive(Clone, PartialEq, Eq)]
pub enum ApiAccess {
    /// No token is required. Only for a port on loopback (quickstart).
    Open,
    /// A token or an administrator's password is required, and its role limits what the caller may do.
    Tokens(Tokens),
    /// All requests are refused, because no token is configured.
    Closed,
}

/// What the API and the dashboard share to authenticate their callers.
#[derive(Clone)]
pub(crate) struct Authentication {
    pub(crate) access: ApiAccess,
    pub(crate) passwords: Passwords,
    pub(crate) login_log: LoginLog,
}

fn invalid(why: String) -> ApiError {
    api_error(Rejected::Invalid(why).into())
}

/// Builds the 403 response for a caller whose role is insufficient.
pub(super) fn forbidden(role: AccessRole, needed: AccessRole) -> ApiError {
    let role = role.name();
    let needed = needed.name();
    let why =
        format!("this request requires the role {needed}, but the caller has the role {role}");
    (StatusCode::FORBIDDEN, Json(Rejected::Invalid(why).into()))
}

/// Middleware that authorizes a request and stores its [`Caller`] in its extensions.
pub(super) async fn authorize(
    State(app): State<App>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let identity = authenticate(&app, request.headers(), client).await?;
    let caller = identity.resolve(&app.catalog());
    let caller: Caller = caller.ok_or_else(|| api_error(MetaError::Unauthorized))?;
    http_listener::mark_authenticated(&request);
    let needed = required_for_request(request.method(), request.uri().path());
    if caller.role < needed {
        return Err(forbidden(caller.role, needed));
    }
    request.extensions_mut().insert(caller);
    Ok(next.run(request).await)
}

async fn authenticate(
    app: &App,
    headers: &HeaderMap,
    client: SocketAddr,
) -> Result<Identity, ApiError> {
    let sent = headers.get(header::AUTHORIZATION);
    let sent = sent.and_then(|v| v.to_str().ok()).unwrap_or_default();
    let credentials = basic_credentials(sent);
    let checked = match (&app.authentication.access, &credentials) {
        (ApiAccess::Closed, _) => {
            let why = "the admin API of this process is disabled: set admin.token_file";
            return Err(invalid(why.to_string()));
        }
        // Keep web pages from reaching the port through a browser: the custom header forces a CORS preflight,
        // and the Host header must name the loopback interface.
        (ApiAccess::Open, _) if !(headers.contains_key(USER_HEADER) && is_local(headers)) => {
            return Err(invalid(format!(
                "without a token, requests must be sent to 127.0.0.1 with the header {USER_HEADER}"
            )));
        }
        (_, Some((name, password))) => {
            app.authentication
                .passwords
                .check(&app.catalog(), name, password)
                .await
        }
        (ApiAccess::Open, None) => Ok(Identity::Anonymous),
        (ApiAccess::Tokens(tokens), None) => {
            let role = sent.strip_prefix("Bearer ").and_then(|t| tokens.role_of(t));
            role.map(Identity::Token).ok_or(LoginRefusal::Invalid)
        }
    };
    if let Err(refusal) = checked
        && !sent.is_empty()
    {
        let name = credentials.as_ref().map_or("", |(name, _)| name.as_str());
        let log = &app.authentication.login_log;
        log.record_failure("API", name, client, refusal).await;
    }
    checked.map_err(|refusal| match refusal {
        LoginRefusal::Invalid => api_error(MetaError::Unauthorized),
        LoginRefusal::Throttled => {
            let why = Rejected::Invalid(refusal.to_string());
            (StatusCode::TOO_MANY_REQUESTS, Json(why.into()))
        }
    })
}

/// Returns the name and password of an Authorization header of the Basic scheme.
fn basic_credentials(authorization: &str) -> Option<(String, String)> {
    let decoded = BASE64_STANDARD.decode(authorization.strip_prefix("Basic ")?);
    let decoded = String::from_utf8(decoded.ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    Some((name.to_string(), password.to_string()))
}
