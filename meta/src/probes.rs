//! `/healthz`, `/readyz` and `/metrics` of a metadata node. They need no token, and reveal no names.

use crate::node::MetaNode;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use meta_client::MemberRole;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

/// Builds the routes.
pub(crate) fn routes(node: MetaNode) -> Router {
    Router::new()
        // The process exits if Raft fails, so a response is proof of health.
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(node)
}

async fn ready(State(node): State<MetaNode>) -> (StatusCode, String) {
    match node.readiness().await {
        Ok(()) => (StatusCode::OK, "ready\n".to_string()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(node): State<MetaNode>, headers: HeaderMap) -> Response {
    let is_ready = node.readiness().await.is_ok();
    let view = node.view();
    let info = node.own_info();
    let mut registry = Registry::with_prefix("shardwright_meta");
    let mut gauge = |name: &str, help: &str, value: u64| {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        registry.register(name, help, ConstGauge::new(value));
    };
    gauge("ready", "1 if /readyz succeeds, else 0", is_ready.into());
    let is_leader = view.leader == Some(view.node);
    gauge("is_leader", "1 on the leader, else 0", is_leader.into());
    let help = "1 if the node knows a leader, else 0";
    gauge("has_leader", help, view.leader.is_some().into());
    gauge("term", "Raft term; grows with each election", view.term);
    let help = "Index of the last applied log entry";
    gauge("applied_index", help, view.applied_index.unwrap_or(0));
    let voters = view.members.iter();
    let voters = voters.filter(|m| m.role != MemberRole::Learner).count();
    gauge("voters", "Voting members", voters as u64);
    gauge("catalog_epoch", "Epoch of the catalog", view.epoch);
    let format = node.catalog_format();
    gauge("catalog_format", "Format of the catalog", format.into());
    let help = "Highest catalog format that the node supports";
    gauge("supported_format", help, info.format.into());
    if let Some(ms) = info.certificate_expires_ms {
        let help = "Unix time at which the node's certificate expires";
        gauge("certificate_expiry_timestamp_seconds", help, ms / 1_000);
    }
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &registry) {
        Ok(()) => http_listener::metrics::response(&headers, text),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
