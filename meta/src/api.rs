//! The HTTP API of a metadata node: Raft messages from other nodes and requests from proxies, both
//! authenticated by the cluster token.

use crate::node::MetaNode;
use crate::raft::network::{self, receive};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use catalog::format::{LATEST_FORMAT, OLDEST_FORMAT, too_old};
use catalog::{Proposal, Rejected};
use meta_client::http::{Forwarding, has_bearer_token, submit_path};
use meta_client::protocol::{LONG_POLL_MS_MAX, Renew};
use meta_client::{MemberChange, MetaError};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;

/// Maximum size of a request body. Snapshots are sent in much smaller chunks.
const BODY_BYTES_MAX: usize = 64 << 20;

/// How long `/v1/init` waits for a leader before it responds anyway.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Polling interval during that wait.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone)]
struct App {
    node: MetaNode,
    address: Arc<str>,
    tokens: Arc<[String]>,
}

/// Builds a node's routes. `address` is where the other nodes reach it.
pub(crate) fn routes(node: MetaNode, tokens: &[String], address: &str) -> Router {
    let app = App {
        node,
        address: address.into(),
        tokens: tokens.into(),
    };
    let raft = |path: &'static str| {
        post(move |State(app): State<App>, body: Bytes| async move {
            if path == network::APPEND {
                app.node.record_leader_contact(&body);
            }
            match receive(app.node.raft(), path, &body).await {
                Some(Ok(json)) => {
                    ([(header::CONTENT_TYPE, "application/json")], json).into_response()
                }
                Some(Err(_)) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
                None => StatusCode::BAD_REQUEST.into_response(),
            }
        })
    };
    let submit_paths = (OLDEST_FORMAT..=LATEST_FORMAT).map(submit_path);
    submit_paths
        .fold(Router::new(), |routes, path| {
            routes.route(&path, post(submit))
        })
        .route(network::APPEND, raft(network::APPEND))
        .route(network::VOTE, raft(network::VOTE))
        .route(network::SNAPSHOT, raft(network::SNAPSHOT))
        .route("/v1/catalog", get(poll_catalog))
        .route("/v1/renew", post(renew))
        .route("/v1/state", get(state))
        .route("/v1/proxies", get(proxies))
        .route("/v1/cluster", get(cluster))
        .route("/v1/members", post(members))
        .route("/v1/init", post(init))
        // Authenticate before the body is read.
        .layer(axum::middleware::from_fn_with_state(app.clone(), authorize))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(app)
}

async fn authorize(State(app): State<App>, request: Request, next: Next) -> Response {
    let sent = request
        .headers()
        .get(header::AUTHORIZATION)
        .and_then(|v| v.to_str().ok());
    if app.tokens.iter().any(|token| has_bearer_token(sent, token)) {
        http_listener::mark_authenticated(&request);
        return next.run(request).await;
    }
    error_response(&MetaError::Unauthorized)
}

/// Converts an error to an HTTP response.
pub(crate) fn error_response(error: &MetaError) -> Response {
    let status = match error {
        MetaError::Rejected(_) => StatusCode::CONFLICT,
        MetaError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        MetaError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        MetaError::Unauthorized => StatusCode::UNAUTHORIZED,
    };
    (status, Json(error)).into_response()
}

fn respond<T: Serialize>(result: Result<T, MetaError>) -> Response {
    match result {
        Ok(value) => Json(value).into_response(),
        Err(e) => error_response(&e),
    }
}

/// The query parameter that marks a forwarded request, which is not forwarded again.
#[derive(Deserialize)]
struct ForwardedQuery {
    forwarded: Option<u8>,
}

impl ForwardedQuery {
    fn forwarding(&self) -> Forwarding {
        match self.forwarded {
            None => Forwarding::Allowed,
            Some(_) => Forwarding::Forbidden,
        }
    }
}

#[derive(Deserialize)]
struct PollParams {
    epoch: u64,
    wait_ms: u64,
    /// The highest catalog format that the proxy supports.
    format: u32,
}

/// The body of `/v1/init`.
#[derive(Deserialize)]
struct InitRequest {
    /// The address at which other nodes reach this one, instead of the advertised address.
    address: Option<String>,
}

async fn submit(
    State(app): State<App>,
    Query(query): Query<ForwardedQuery>,
    Json(p): Json<Proposal>,
) -> Response {
    respond(app.node.commit_proposal(p, query.forwarding()).await)
}

async fn poll_catalog(State(app): State<App>, Query(s): Query<PollParams>) -> Response {
    let wait = Duration::from_millis(s.wait_ms.min(LONG_POLL_MS_MAX));
    let update = app.node.poll_catalog(s.epoch, wait).await;
    let supported = s.format;
    let format = app.node.catalog_format();
    if supported >= format {
        return respond(update);
    }
    let why = too_old("this proxy", supported, format);
    error_response(&Rejected::Invalid(why).into())
}

async fn renew(
    State(app): State<App>,
    Query(query): Query<ForwardedQuery>,
    Json(r): Json<Renew>,
) -> Response {
    respond(app.node.renew(r, query.forwarding()).await)
}

/// The query parameter that leaves only the catalog's epoch in a state.
#[derive(Deserialize)]
struct Projection {
    epoch_only: Option<u8>,
}

async fn state(
    State(app): State<App>,
    Query(query): Query<ForwardedQuery>,
    Query(projection): Query<Projection>,
) -> Response {
    let state = app.node.read(query.forwarding()).await;
    if projection.epoch_only.is_some() {
        respond(state.map(|s| serde_json::json!({ "catalog": { "epoch": s.catalog.epoch } })))
    } else {
        respond(state)
    }
}

async fn proxies(State(app): State<App>, Query(query): Query<ForwardedQuery>) -> Response {
    respond(app.node.proxy_list(query.forwarding()).await)
}

async fn cluster(State(app): State<App>, Query(query): Query<ForwardedQuery>) -> Response {
    respond(Ok(app.node.cluster_view(query.forwarding()).await))
}

/// Bootstraps a new service on this node. Fails if the node already belongs to one.
async fn init(State(app): State<App>, Json(r): Json<InitRequest>) -> Response {
    match app.node.is_member().await {
        Ok(false) => {}
        Ok(true) => {
            let why = "the node already belongs to a metadata service".to_string();
            return error_response(&MetaError::Rejected(Rejected::Invalid(why)));
        }
        Err(e) => return error_response(&MetaError::Unavailable(e.to_string())),
    }
    let address = r.address.as_deref().unwrap_or(&app.address);
    if let Err(e) = app.node.bootstrap(address).await {
        return error_response(&MetaError::Unavailable(e.to_string()));
    }
    // A single voter becomes leader immediately, but its metrics take a moment to show it.
    let mut retries = Backoff::fixed(ELECTION_POLL_INTERVAL).within(ELECTION_TIMEOUT);
    while app.node.view().leader.is_none() && retries.wait().await {}
    respond(Ok(app.node.view()))
}

async fn members(
    State(app): State<App>,
    Query(query): Query<ForwardedQuery>,
    Json(c): Json<MemberChange>,
) -> Response {
    respond(app.node.members(c, query.forwarding()).await)
}
