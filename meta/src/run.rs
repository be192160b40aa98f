//! Runs a metadata node as a separate process: startup, bootstrapping or joining a service, and shutdown.

use crate::listener::{Port, serve};
use crate::{MetaNode, NodeStartError};
use meta_client::http::{Http, HttpSetupError};
use meta_client::token::TokenFile;
use meta_client::{MemberChange, MetaError};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;

/// Total timeout for joining a service.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of one join request, which includes replicating the state to the new node.
const JOIN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between join attempts.
const JOIN_RETRY_DELAY: Duration = Duration::from_millis(300);

/// The configuration of a standalone node.
pub struct NodeConfig {
    /// The node's permanent id.
    pub id: u64,
    /// The data directory, for the log and snapshot.
    pub dir: PathBuf,
    /// The listen address. Any address other than loopback requires TLS.
    pub listen: SocketAddr,
    /// The host and port at which other nodes reach this one, if different from `listen`.
    pub advertise: Option<String>,
    /// The cluster's tokens.
    pub tokens: TokenFile,
    /// Bootstrap a new service, unless the node already belongs to one.
    pub init: bool,
    /// Join the service of the node at this host and port, unless this node already belongs to one.
    pub join: Option<String>,
    /// TLS for the listener.
    pub server_tls: Option<Arc<rustls::ServerConfig>>,
    /// TLS for connections to other nodes.
    pub client_tls: Option<Arc<rustls::ClientConfig>>,
}

/// Why a standalone node did not start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum NodeRunError {
    /// The listen address is reachable from other hosts, and TLS is not configured.
    #[error(
        "--listen {0} is not a loopback address, so TLS is required: add --tls-cert, --tls-key and \
         --tls-ca"
    )]
    TlsRequired(SocketAddr),
    /// The listen address cannot be bound.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, io::Error),
    /// The runtime cannot be built, or waiting for shutdown failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The client for other nodes cannot be built.
    #[error(transparent)]
    Http(#[from] HttpSetupError),
    /// The node cannot be started or bootstrapped.
    #[error(transparent)]
    Start(#[from] NodeStartError),
    /// The service at this address refused the node or did not respond in time.
    #[error("cannot join the service at {0}: {1}")]
    Join(String, MetaError),
    /// Raft failed while the node was running.
    #[error("raft has stopped: {0}")]
    RaftStopped(String),
    /// The listener task ended.
    #[error("the listener has stopped: {0}")]
    ListenerStopped(String),
}

/// Runs a node on its own runtime until `ended` completes or the node fails.
pub fn run(
    config: NodeConfig,
    ended: impl Future<Output = io::Result<()>>,
) -> Result<(), NodeRunError> {
    if config.server_tls.is_none() && !config.listen.ip().is_loopback() {
        return Err(NodeRunError::TlsRequired(config.listen));
    }
    // Use two threads, so that Raft heartbeats do not wait while a snapshot is encoded.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(run_node(config, ended))
}

async fn run_node(
    config: NodeConfig,
    ended: impl Future<Output = io::Result<()>>,
) -> Result<(), NodeRunError> {
    let http = Http::new(&config.tokens.sent, config.client_tls)?;
    let listener = tokio::net::TcpListener::bind(config.listen).await;
    let listener = listener.map_err(|e| NodeRunError::Listen(config.listen, e))?;
    let address = config
        .advertise
        .unwrap_or_else(|| config.listen.to_string());
    let node = MetaNode::start(config.id, &config.dir, Some(http.clone())).await?;
    let port = Port {
        tokens: config.tokens.accepted,
        address: address.clone(),
        tls: config.server_tls,
    };
    let server = tokio::spawn(serve(node.clone(), listener, port));
    let member = node.is_member().await?;
    if config.init {
        node.bootstrap(&address).await?;
    } else if !member && let Some(at) = &config.join {
        join(&http, at, config.id, &address).await?;
    } else if !member {
        tracing::info!(
            id = config.id,
            "this node does not belong to a metadata service yet: waiting for `shardctl cluster init`"
        );
    }
    tracing::info!(id = config.id, %address, "metadata node is running");
    let outcome = tokio::select! {
        done = ended => done.map_err(NodeRunError::Io),
        why = node.failed() => Err(NodeRunError::RaftStopped(why.to_string())),
        ended = server => Err(NodeRunError::ListenerStopped(format!("{ended:?}"))),
    };
    node.stop().await;
    outcome
}

/// Joins the service of the node at `at`, first as a learner and then as a voter.
async fn join(http: &Http, at: &str, id: u64, address: &str) -> Result<(), NodeRunError> {
    let mut retries = Backoff::fixed(JOIN_RETRY_DELAY).within(JOIN_TIMEOUT);
    let address = address.to_string();
    for step in [
        MemberChange::Add { id, address },
        MemberChange::Promote { id },
    ] {
        loop {
            let sent =
                http.post::<_, serde_json::Value>(at, "/v1/members", &step, JOIN_ATTEMPT_TIMEOUT);
            let Err(e) = sent.await else { break };
            let e = MetaError::from(e);
            if matches!(e, MetaError::Rejected(_) | MetaError::Unauthorized)
                || !retries.wait().await
            {
                return Err(NodeRunError::Join(at.to_string(), e));
            }
            tracing::debug!(error = %e, "cannot join yet");
        }
    }
    Ok(())
}
