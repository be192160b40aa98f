//! The admin HTTP port: health and readiness probes, metrics, the dashboard and the admin API. It accesses
//! the rest of the system only through [`Status`] and [`Controller`].

mod api;
mod caller;
mod dashboard;
mod host_check;
mod login_log;
mod openapi;
mod passwords;
mod role;

pub use api::ApiAccess;
pub use catalog::administrator::AccessRole;
pub use role::{SharedToken, Tokens};

use api::Authentication;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use control::Controller;
use host_check::Hosts;
use login_log::LoginLog;
use passwords::Passwords;
use stats::audit::AuditEvent;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The process behind the admin port: the status that the port reports, and the audit log.
pub trait Status: Send + Sync {
    /// Returns the reasons why the process is not ready; empty if it is ready.
    fn not_ready(&self) -> Vec<String>;

    /// Returns the names of the shards whose primary failed its last health check.
    fn shards_down(&self) -> Vec<String>;

    /// Returns the metrics in the OpenMetrics text format.
    fn metrics(&self) -> String;

    /// Writes an event to the audit log file, if there is one.
    fn audit(&self, event: AuditEvent, user: &str, client: SocketAddr, text: String);
}

/// Configuration of the admin port.
pub struct AdminPort {
    /// The access policy of the API and the dashboard.
    pub access: ApiAccess,
    /// TLS configuration. If set, the port accepts only TLS.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Host names that the port accepts in addition to localhost and IP addresses.
    pub hosts: Vec<String>,
    /// Maximum number of concurrent connections; a further one displaces another, preferably anonymous.
    pub connections_max: usize,
    /// Timeout for reading the headers of a request.
    pub head_time: Duration,
}

type SharedStatus = Arc<dyn Status>;

/// Serves the admin port until the process exits.
pub async fn serve(
    listener: tokio::net::TcpListener,
    status: SharedStatus,
    controller: Arc<Controller>,
    port: AdminPort,
) {
    let limits = http_listener::Limits {
        connections: port.connections_max,
        handshake: HANDSHAKE_TIMEOUT,
        head: port.head_time,
    };
    let process = status.clone();
    let audit = move |event, user: &str, client, text| process.audit(event, user, client, text);
    let authentication = Authentication {
        access: port.access,
        passwords: Passwords::default(),
        login_log: LoginLog(Arc::new(audit)),
    };
    let pages = dashboard::routes(
        controller.clone(),
        authentication.clone(),
        port.tls.is_some(),
    );
    let routes = routes(
        status,
        controller,
        authentication,
        Hosts::new(port.hosts),
        pages,
    );
    http_listener::serve(listener, routes, port.tls, limits, std::future::pending()).await;
}

fn routes(
    status: SharedStatus,
    controller: Arc<Controller>,
    authentication: Authentication,
    hosts: Hosts,
    pages: Router,
) -> Router {
    let described = get(|| async { Json(&*openapi::DOCUMENT) });
    let checked = axum::middleware::from_fn_with_state(hosts, host_check::check);
    Router::new()
        .route("/metrics", get(metrics))
        .with_state(status.clone())
        .route("/v1/openapi.json", described)
        .layer(checked.clone())
        // Probes may use any host name, and reveal little.
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/readyz/shards", get(shards_ready))
        .with_state(status)
        .merge(pages.layer(checked))
        .merge(api::routes(controller, authentication))
}

async fn ready(State(status): State<SharedStatus>) -> (StatusCode, String) {
    readiness(status.not_ready())
}

async fn shards_ready(State(status): State<SharedStatus>) -> (StatusCode, String) {
    let down = status.shards_down().into_iter();
    readiness(down.map(|name| format!("shard {name} is down")).collect())
}

fn readiness(reasons: Vec<String>) -> (StatusCode, String) {
    if reasons.is_empty() {
        return (StatusCode::OK, "ready\n".to_string());
    }
    (
        StatusCode::SERVICE_UNAVAILABLE,
        format!("not ready: {}\n", reasons.join("; ")),
    )
}

async fn metrics(State(status): State<SharedStatus>, headers: HeaderMap) -> impl IntoResponse {
    http_listener::metrics::response(&headers, status.metrics())
}
