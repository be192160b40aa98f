//! Runs a metadata node as a separate process: startup, bootstrapping or joining a service, and shutdown.

use crate::MetaNode;
use crate::serve::{Port, serve};
use meta_client::http::Http;
use meta_client::{MemberChange, MetaError};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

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
    /// The cluster's token.
    pub token: String,
    /// Bootstrap a new service, unless the node already belongs to one.
    pub init: bool,
    /// Join the service of the node at this host and port, unless this node already belongs to one.
    pub join: Option<String>,
    /// TLS for the listener.
    pub server_tls: Option<Arc<rustls::ServerConfig>>,
    /// TLS for connections to other nodes.
    pub client_tls: Option<Arc<rustls::ClientConfig>>,
}

/// Runs a node on its own runtime until `ended` completes or the node fails.
pub fn run(
    config: NodeConfig,
    ended: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    if config.server_tls.is_none() && !config.listen.ip().is_loopback() {
        return Err(format!(
            "--listen {} is not a loopback address, so TLS is required: add --tls-cert, --tls-key and \
             --tls-ca",
            config.listen
        ));
    }
    // Use two threads, so that Raft heartbeats do not wait while a snapshot is encoded.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|e| e.to_string())?;
    runtime.block_on(run_node(config, ended))
}

async fn run_node(
    config: NodeConfig,
    ended: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    let http = Http::new(&config.token, config.client_tls)?;
    let listener = tokio::net::TcpListener::bind(config.listen).await;
    let listener = listener.map_err(|e| format!("cannot listen on {}: {e}", config.listen))?;
    let address = config
        .advertise
        .unwrap_or_else(|| config.listen.to_string());
    let node = MetaNode::start(config.id, &config.dir, Some(http.clone()))
        .await
        .map_err(|e| e.to_string())?;
    let port = Port {
        token: config.token,
        address: address.clone(),
        tls: config.server_tls,
    };
    let server = tokio::spawn(serve(node.clone(), listener, port));
    let member = node.is_member().await.map_err(|e| e.to_string())?;
    if config.init {
        node.bootstrap(&address).await.map_err(|e| e.to_string())?;
    } else if !member && let Some(at) = &config.join {
        join(&http, at, config.id, &address).await?;
    } else if !member {
        tracing::warn!(
            id = config.id,
            "this node does not belong to a metadata service yet: run `shardctl cluster init {address}` to \
             bootstrap one, or `shardctl cluster add {} {address}` to add it to a running one",
            config.id
        );
    }
    tracing::info!(id = config.id, %address, "metadata node is running");
    let outcome = tokio::select! {
        done = ended => done,
        why = node.failed() => Err(format!("raft has stopped: {why}")),
        ended = server => Err(format!("the listener has stopped: {ended:?}")),
    };
    node.stop().await;
    outcome
}

/// Joins the service of the node at `at`, first as a learner and then as a voter.
async fn join(http: &Http, at: &str, id: u64, address: &str) -> Result<(), String> {
    let until = Instant::now() + JOIN_TIMEOUT;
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
                || Instant::now() > until
            {
                return Err(format!("cannot join the service at {at}: {e}"));
            }
            tracing::debug!(error = %e, "cannot join yet");
            tokio::time::sleep(JOIN_RETRY_DELAY).await;
        }
    }
    Ok(())
}
