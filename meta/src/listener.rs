//! A node's HTTP listener: plain on loopback, TLS on any other address.

use crate::node::MetaNode;
use crate::{api, probes};
use http_listener::Limits;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// Limits that apply before authentication. Each proxy and node needs only a few connections.
const LIMITS: Limits = Limits {
    connections: 4_096,
    handshake: Duration::from_secs(5),
    head: Duration::from_secs(30),
};

/// The configuration of a node's listener.
#[derive(Clone)]
pub struct Port {
    /// The cluster tokens that the node accepts.
    pub tokens: Vec<String>,
    /// The host and port at which other nodes reach this one.
    pub address: String,
    /// The TLS configuration. Without it, only loopback is safe.
    pub tls: Option<Arc<rustls::ServerConfig>>,
}

/// Serves a node's API until the node stops.
pub async fn serve(node: MetaNode, listener: TcpListener, port: Port) {
    let routes = api::routes(node.clone(), &port.tokens, &port.address);
    let routes = routes.merge(probes::routes(node.clone()));
    http_listener::serve(listener, routes, port.tls, LIMITS, node.stopping()).await;
}
