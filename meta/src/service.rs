//! A proxy's connection to the metadata service, which is either an embedded node or remote nodes.

use crate::{MetaNode, NodeStartError};
use catalog::format::LATEST_FORMAT;
use catalog::{Change, ChangeResult, Fence, PeerPort, Registration};
use meta_client::http::Forwarding;
use meta_client::protocol::{Renew, RenewReply};
use meta_client::{MetaError, MetaService, Registered, RemoteConfig, RemoteMeta, token};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use supervisor::Backoff;

/// How long a starting proxy waits for its registration.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling interval during that wait.
const REGISTER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// `[meta]`: where the catalog is stored.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MetaConfig {
    /// Data directory of the embedded node. With `endpoints`, the directory of the catalog cache, which lets
    /// the proxy start while the nodes are down.
    pub dir: PathBuf,
    /// Nodes of a replicated metadata service, each as host:port. If empty, one node runs inside the proxy.
    pub endpoints: Vec<String>,
    /// File that contains the cluster token.
    pub token_file: Option<PathBuf>,
    /// PEM file with the CA of the nodes' certificates. Setting it makes TLS required.
    pub tls_ca: Option<PathBuf>,
}

impl Default for MetaConfig {
    fn default() -> Self {
        Self {
            dir: PathBuf::from("/var/lib/shardwright/meta"),
            endpoints: Vec::new(),
            token_file: None,
            tls_ca: None,
        }
    }
}

/// Why a proxy cannot use the configured metadata service.
#[derive(Debug, thiserror::Error)]
pub enum ServiceOpenError {
    /// Remote nodes are configured without a token.
    #[error("meta.endpoints needs meta.token_file, the file with the cluster token")]
    NoTokenFile,
    /// The token file is unusable.
    #[error(transparent)]
    Token(#[from] token::TokenError),
    /// The CA file is unusable.
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
    /// The directory for the catalog cache cannot be created.
    #[error("{0}: {1}")]
    Directory(PathBuf, std::io::Error),
    /// The embedded node cannot be started.
    #[error(transparent)]
    Embedded(#[from] NodeStartError),
    /// The client of the remote nodes cannot be started.
    #[error(transparent)]
    Remote(#[from] MetaError),
}

impl MetaConfig {
    /// Fails if the token or the certificate authority for `endpoints` cannot be read.
    pub fn check(&self) -> Result<(), ServiceOpenError> {
        if !self.endpoints.is_empty() {
            self.token()?;
            self.tls_ca.as_deref().map(tls::client_config).transpose()?;
        }
        Ok(())
    }

    fn token(&self) -> Result<String, ServiceOpenError> {
        let file = self.token_file.as_ref();
        Ok(token::read_all(file.ok_or(ServiceOpenError::NoTokenFile)?)?.sent)
    }
}

/// The metadata service that a proxy uses.
pub enum Service {
    /// A single node in this process, and this proxy's incarnation and name.
    Embedded(MetaNode, Arc<AtomicU64>, String),
    /// A client of remote nodes.
    Remote(RemoteMeta),
}

impl Service {
    /// Starts the embedded node, or connects to the remote nodes. `clients` is the proxy's client address and
    /// `peer` its endpoint for other proxies. A `resharding_worker` never accepts clients.
    pub async fn open(
        config: &MetaConfig,
        name: String,
        clients: SocketAddr,
        peer: Option<PeerPort>,
        resharding_worker: bool,
    ) -> Result<Self, ServiceOpenError> {
        if config.endpoints.is_empty() {
            let node = MetaNode::embedded(&config.dir).await?;
            return Ok(Service::Embedded(node, Arc::default(), name));
        }
        let tls = config
            .tls_ca
            .as_deref()
            .map(tls::client_config)
            .transpose()?;
        let dir = &config.dir;
        std::fs::create_dir_all(dir).map_err(|e| ServiceOpenError::Directory(dir.clone(), e))?;
        let remote = RemoteMeta::start(RemoteConfig {
            endpoints: config.endpoints.clone(),
            token: config.token()?,
            tls,
            cache: Some(dir.join("catalog.cache")),
            name,
            address: clients.to_string(),
            version: env!("CARGO_PKG_VERSION").to_string(),
            peer,
            resharding_worker,
        });
        Ok(Service::Remote(remote.await?))
    }

    /// Returns the result of this proxy's registration.
    pub fn registered(&self) -> Registered {
        match self {
            Service::Remote(remote) => remote.registered(),
            Service::Embedded(_, incarnation, _) => Registered {
                incarnation: incarnation.load(Ordering::Relaxed),
                ..Default::default()
            },
        }
    }

    /// Returns a function that reads this proxy's current incarnation from any thread.
    pub fn incarnation_source(&self) -> Arc<dyn Fn() -> u64 + Send + Sync> {
        match self {
            Service::Remote(remote) => {
                let remote = remote.clone();
                Arc::new(move || remote.registered().incarnation)
            }
            Service::Embedded(_, incarnation, _) => {
                let incarnation = incarnation.clone();
                Arc::new(move || incarnation.load(Ordering::Relaxed))
            }
        }
    }

    /// Registers the proxy and returns its incarnation. Waits until the local catalog has reached the epoch
    /// of the registration, because earlier changes did not wait for this proxy. Returns 0 if the service
    /// stays unreachable.
    pub async fn register(&self, clients: SocketAddr) -> u64 {
        let mut retries = Backoff::fixed(REGISTER_POLL_INTERVAL).within(REGISTER_TIMEOUT);
        while let Some(pause) = retries.next_pause() {
            let registered = self.registered();
            let epoch = self.handle().watch().borrow().epoch;
            if registered.incarnation != 0 && epoch >= registered.epoch {
                return registered.incarnation;
            }
            match self {
                Service::Embedded(node, incarnation, name) => {
                    register_embedded(node, incarnation, name, clients).await;
                }
                // The service was already unreachable during startup.
                Service::Remote(remote) if remote.is_cached() => break,
                // The client's lease task registers the proxy.
                Service::Remote(_) => tokio::time::sleep(pause).await,
            }
        }
        0
    }

    /// Deregisters the proxy at shutdown, so that nothing waits for it.
    pub async fn leave(&self) {
        if let Service::Remote(remote) = self {
            remote.leave().await;
        }
    }

    /// Reports that this proxy is alive and which epoch it has reached. With a remote service, the client's
    /// lease task sends the heartbeat; with an embedded node, this call registers and renews. Returns true if
    /// the proxy must drain its clients.
    pub async fn heartbeat(&self, clients: SocketAddr, epoch: u64) -> bool {
        let (node, incarnation, name) = match self {
            Service::Remote(remote) => {
                remote.reached(epoch);
                return remote.is_draining();
            }
            Service::Embedded(node, incarnation, name) => (node, incarnation, name),
        };
        if incarnation.load(Ordering::Relaxed) == 0 {
            register_embedded(node, incarnation, name, clients).await;
        }
        let renew = Renew {
            incarnation: incarnation.load(Ordering::Relaxed),
            epoch,
        };
        match node.renew(renew, Forwarding::Forbidden).await {
            Ok(RenewReply::Leased { draining, .. }) => return draining,
            Ok(RenewReply::Fenced) => incarnation.store(0, Ordering::Relaxed),
            Err(error) => tracing::debug!(%error, "cannot renew the lease"),
        }
        false
    }

    /// Returns true if the service is remote, so that other proxies may use it too.
    pub fn is_remote(&self) -> bool {
        matches!(self, Service::Remote(_))
    }

    /// Returns the service as a [`MetaService`].
    pub fn handle(&self) -> Arc<dyn MetaService> {
        match self {
            Service::Embedded(node, ..) => Arc::new(node.clone()),
            Service::Remote(remote) => Arc::new(remote.clone()),
        }
    }
}

async fn register_embedded(
    node: &MetaNode,
    incarnation: &AtomicU64,
    name: &str,
    clients: SocketAddr,
) {
    // The service is embedded in this process, so any other registered incarnation has exited.
    let known = MetaService::state(node).await;
    for old in known.iter().flat_map(|s| s.incarnations.keys()) {
        let fence = Change::Fence(Fence {
            incarnation: *old,
            why: "its process has exited".to_string(),
            has_ended: true,
        });
        if let Err(error) = node.submit("proxy", fence, None).await {
            tracing::debug!(%error, "cannot fence an exited proxy");
        }
    }
    let register = Change::Register(Registration {
        name: name.to_string(),
        address: clients.to_string(),
        version: env!("CARGO_PKG_VERSION").to_string(),
        // No other proxy uses an embedded service.
        peer: None,
        number: 0,
        resharding_worker: false,
        format: LATEST_FORMAT,
    });
    match node.submit("proxy", register, None).await {
        Ok(ChangeResult::Incarnation(n)) => incarnation.store(n, Ordering::Relaxed),
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot register this proxy yet"),
    }
}
