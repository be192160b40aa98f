//! Login, authorization and CSRF protection for the dashboard.
//!
//! A quickstart admits every local client. Otherwise the user enters a password or a token once and receives
//! a session cookie. An administrator's role is looked up in the catalog for every request. A form is
//! accepted only if it carries this process's CSRF secret, which other sites cannot read, and its Origin
//! header matches this host.

use super::Dashboard;
use crate::api::ApiAccess;
use crate::caller::{Caller, Identity};
use crate::host_check::is_local;
use crate::passwords::LoginRefusal;
use crate::role::required_for_request;
use aws_lc_rs::{constant_time, rand};
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Form, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use catalog::Catalog;
use catalog::administrator::AccessRole;
use futures_util::StreamExt;
use serde::Deserialize;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Lifetime of a login session.
const LOGIN_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// Maximum number of login sessions; the oldest is evicted.
const LOGINS_MAX: usize = 1_000;
/// Maximum size of a form body.
pub(super) const FORM_BYTES_MAX: usize = 64 << 10;
const COOKIE: &str = "shardwright";

tokio::task_local! {
    /// The user whose request is being handled.
    static CALLER: Caller;
}

/// Returns the role of the user whose request is being handled.
pub(super) fn role() -> AccessRole {
    CALLER.try_with(|c| c.role).unwrap_or(AccessRole::Viewer)
}

/// Returns true if the user whose request is being handled may use the console's actions.
pub(super) fn can_operate() -> bool {
    role() >= AccessRole::Operator
}

/// Returns the name of the administrator whose request is being handled, if it is one.
pub(super) fn person() -> Option<String> {
    CALLER.try_with(|c| c.person().map(str::to_string)).ok()?
}

/// Returns the name under which the audit log records the changes of the request that is being handled.
pub(super) fn audit_name() -> String {
    let name = CALLER.try_with(|c| c.audit_name("dashboard"));
    name.unwrap_or_default()
}

/// Returns 128 random bits in hexadecimal, or `None` if no random source is available.
pub(super) fn secret() -> Option<String> {
    let mut random = [0; 16];
    rand::fill(&mut random).ok()?;
    Some(hex::encode(random))
}

/// Compares two secrets in constant time.
fn same_secret(sent: &str, secret: &str) -> bool {
    constant_time::verify_slices_are_equal(sent.as_bytes(), secret.as_bytes()).is_ok()
}

/// The dashboard's login sessions.
pub(super) struct Logins {
    /// Expiry time and identity, by cookie value.
    known: Mutex<HashMap<String, (Instant, Identity)>>,
    /// CSRF secret that every form served by this process carries.
    pub(super) form_secret: String,
}

impl Logins {
    /// Creates an empty session store. Returns `None` if no random source is available.
    pub(super) fn new() -> Option<Self> {
        Some(Self {
            known: Mutex::default(),
            form_secret: secret()?,
        })
    }

    fn known(&self) -> MutexGuard<'_, HashMap<String, (Instant, Identity)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn identity_of(&self, headers: &HeaderMap) -> Option<Identity> {
        let known = self.known();
        let (until, identity) = cookie(headers).and_then(|c| known.get(c))?;
        (*until > Instant::now()).then(|| identity.clone())
    }

    fn add(&self, identity: Identity) -> Option<String> {
        let id = secret()?;
        let now = Instant::now();
        let mut known = self.known();
        known.retain(|_, (until, _)| *until > now);
        if known.len() >= LOGINS_MAX
            && let Some(oldest) = known.iter().min_by_key(|(_, (until, _))| *until)
        {
            let oldest = oldest.0.clone();
            known.remove(&oldest);
        }
        known.insert(id.clone(), (now + LOGIN_LIFETIME, identity));
        Some(id)
    }
}

fn cookie(headers: &HeaderMap) -> Option<&str> {
    let cookies = headers.get_all(header::COOKIE).iter();
    let pairs = cookies
        .filter_map(|c| c.to_str().ok())
        .flat_map(|c| c.split(';'));
    let mut pairs = pairs.filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, _)| *name == COOKIE).map(|(_, v)| v)
}

/// Returns true if the request's Origin header matches its Host header.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|v| v.to_str().ok());
    let origin = text(header::ORIGIN);
    let host = text(header::HOST);
    let origin = origin.and_then(|o| o.split_once("://")).map(|(_, at)| at);
    origin.is_some() && origin == host
}

impl Dashboard {
    /// Returns this proxy's copy of the catalog.
    pub(super) fn current_catalog(&self) -> Arc<Catalog> {
        self.controller.meta().watch().borrow().clone()
    }

    /// Returns the user who sent a request, or `None` if nobody is logged in.
    fn caller(&self, headers: &HeaderMap) -> Option<Caller> {
        let identity = match &self.authentication.access {
            ApiAccess::Closed => return None,
            ApiAccess::Open => Identity::Anonymous,
            ApiAccess::Tokens(_) => self.logins.identity_of(headers)?,
        };
        identity.resolve(&self.current_catalog())
    }

    /// Ends a stream of live updates when the login of its request ends.
    fn while_logged_in(self, headers: HeaderMap, updates: Body) -> Body {
        let is_logged_in = move |_: &_| std::future::ready(self.caller(&headers).is_some());
        Body::from_stream(updates.into_data_stream().take_while(is_logged_in))
    }
}

/// Middleware that authorizes a dashboard request and checks forms for CSRF.
pub(super) async fn check(
    State(dashboard): State<Dashboard>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    match &dashboard.authentication.access {
        ApiAccess::Closed => return dashboard.closed().into_response(),
        ApiAccess::Open if !is_local(headers) => {
            let why =
                "the quickstart dashboard is available only on this machine: open http://127.0.0.1";
            return (StatusCode::MISDIRECTED_REQUEST, why).into_response();
        }
        ApiAccess::Open | ApiAccess::Tokens(_) => {}
    }
    let is_live = request.uri().path().starts_with("/live/");
    let Some(caller) = dashboard.caller(headers) else {
        return if request.method() == Method::GET && !is_live {
            Redirect::to("/login").into_response()
        } else {
            StatusCode::UNAUTHORIZED.into_response()
        };
    };
    http_listener::mark_authenticated(&request);
    let needed = required_for_request(request.method(), request.uri().path());
    if caller.role < needed {
        let role = caller.role.name();
        let needed = needed.name();
        let why = format!("this action requires the role {needed}; you are logged in as {role}");
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    if request.method() == Method::GET {
        let live = is_live.then(|| headers.clone());
        let response = CALLER.scope(caller, next.run(request)).await;
        return match live {
            Some(headers) => response.map(|body| dashboard.while_logged_in(headers, body)),
            None => response,
        };
    }
    match with_form_secret(&dashboard, request).await {
        Some(request) => CALLER.scope(caller, next.run(request)).await,
        None => {
            let why = "this form has expired or was sent from another site: reload the page";
            (StatusCode::FORBIDDEN, why).into_response()
        }
    }
}

/// Returns the request if it is same-origin and carries the CSRF secret.
async fn with_form_secret(dashboard: &Dashboard, request: Request) -> Option<Request> {
    if !is_same_origin(request.headers()) {
        return None;
    }
    let (head, body) = request.into_parts();
    let body = to_bytes(body, FORM_BYTES_MAX).await.ok()?;
    let mut fields = body.split(|b| *b == b'&');
    let sent = fields.find_map(|f| f.strip_prefix(b"secret="))?;
    let sent = std::str::from_utf8(sent).ok()?;
    let good = same_secret(sent, &dashboard.logins.form_secret);
    good.then(|| Request::from_parts(head, Body::from(body)))
}

/// The login form: a name and a password, or a token.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Login {
    name: String,
    password: String,
    token: String,
}

/// Serves the login form.
pub(super) async fn form(State(dashboard): State<Dashboard>) -> Response {
    match dashboard.authentication.access {
        ApiAccess::Tokens(_) => dashboard.login("").into_response(),
        ApiAccess::Open | ApiAccess::Closed => Redirect::to("/").into_response(),
    }
}

/// Verifies the submitted password or token and sets a session cookie.
pub(super) async fn log_in(
    State(dashboard): State<Dashboard>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    Form(login): Form<Login>,
) -> Response {
    let ApiAccess::Tokens(tokens) = &dashboard.authentication.access else {
        return Redirect::to("/").into_response();
    };
    let name = login.name.trim();
    let log = &dashboard.authentication.login_log;
    let checked = if !is_same_origin(&headers) {
        Err(LoginRefusal::Invalid)
    } else if login.name.is_empty() {
        let role = tokens.role_of(login.token.trim());
        role.map(Identity::Token).ok_or(LoginRefusal::Invalid)
    } else {
        let catalog = dashboard.current_catalog();
        dashboard
            .authentication
            .passwords
            .check(&catalog, name, &login.password)
            .await
    };
    let identity = match checked {
        Ok(identity) => identity,
        Err(refusal) => {
            log.record_failure("dashboard", name, client, refusal).await;
            let (status, error) = match refusal {
                LoginRefusal::Invalid => {
                    (StatusCode::UNAUTHORIZED, "Invalid name, password or token.")
                }
                LoginRefusal::Throttled => (
                    StatusCode::TOO_MANY_REQUESTS,
                    "Too many failed logins. Try again in a minute.",
                ),
            };
            return (status, dashboard.login(error)).into_response();
        }
    };
    match &identity {
        Identity::Token(role) => log.record_success(&format!("{} token", role.name()), client),
        Identity::Person { .. } | Identity::Anonymous => log.record_success(name, client),
    }
    let Some(id) = dashboard.logins.add(identity) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let age = LOGIN_LIFETIME.as_secs();
    // With TLS, keep the browser from sending the cookie unencrypted to another port of this host.
    let secure = if dashboard.has_tls { "; Secure" } else { "" };
    let cookie = format!("{COOKIE}={id}; HttpOnly; SameSite=Strict; Path=/; Max-Age={age}{secure}");
    ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
}

/// Ends the login session.
pub(super) async fn log_out(State(dashboard): State<Dashboard>, headers: HeaderMap) -> Redirect {
    if let Some(id) = cookie(&headers) {
        dashboard.logins.known().remove(id);
    }
    Redirect::to("/login")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(list: &[(header::HeaderName, &str)]) -> HeaderMap {
        let pair =
            |(name, value): &(header::HeaderName, &str)| (name.clone(), value.parse().unwrap());
        list.iter().map(pair).collect()
    }

    #[test]
    fn only_same_origin_forms_are_accepted() {
        let host = (header::HOST, "127.0.0.1:8080");
        let from = |origin| is_same_origin(&headers(&[host.clone(), (header::ORIGIN, origin)]));
        assert!(from("http://127.0.0.1:8080"));
        for other in ["http://127.0.0.1:81", "https://evil.example", "null", ""] {
            assert!(!from(other), "{other}");
        }
        assert!(!is_same_origin(&headers(&[host])));
    }

    #[test]
    fn logins_are_found_by_cookie_and_bounded_in_number() {
        let logins = Logins::new().unwrap();
        let operator = Identity::Token(AccessRole::Operator);
        let first = logins.add(operator.clone()).unwrap();
        let sends = |id: &str| headers(&[(header::COOKIE, &format!("a=b; {COOKIE}={id}"))]);
        assert_eq!(logins.identity_of(&sends(&first)), Some(operator));
        for nobody in [sends(""), HeaderMap::new()] {
            assert_eq!(logins.identity_of(&nobody), None);
        }
        (0..LOGINS_MAX).for_each(|_| drop(logins.add(Identity::Anonymous)));
        assert_eq!(logins.known().len(), LOGINS_MAX);
        assert_eq!(
            logins.identity_of(&sends(&first)),
            None,
            "the oldest session is evicted"
        );
    }
}
