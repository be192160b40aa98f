//! The client interface of the metadata service.
//!
//! One trait covers both an embedded node and a replicated service. The service is never on a statement's
//! path: a proxy plans against its local snapshot of the catalog.

pub mod cache;
pub mod clock;
pub mod http;
mod node_health;
mod precondition;
pub mod private_files;
pub mod protocol;
pub mod remote;
pub mod request;
pub mod token;

pub use node_health::{ClusterStatus, NodeHealth};
pub use precondition::Precondition;
pub use protocol::{ClusterView, MemberChange, MemberRole, MemberView, NodeInfo, ProxyView};
pub use remote::{Registered, RemoteConfig, RemoteMeta};

use catalog::{Catalog, Change, ChangeResult, Command, Rejected, State, TableId};
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::watch;
use utoipa::ToSchema;

/// An error of a request to the metadata service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize, ToSchema)]
pub enum MetaError {
    /// The change was rejected by the state machine.
    #[error(transparent)]
    #[schema(value_type = Object)]
    Rejected(#[from] Rejected),
    /// The service is unreachable or could not store the change. The change was not applied.
    #[error("the metadata service cannot store the change: {0}")]
    Unavailable(String),
    /// No response arrived, so the change may or may not have been applied.
    #[error(
        "the metadata service did not respond ({0}); check whether the change was applied before you retry it"
    )]
    Unknown(String),
    /// The token is missing or wrong.
    #[error("the metadata service refused the token of this node")]
    Unauthorized,
}

/// What a proxy's heartbeats say about its claims on sequences.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Heartbeats {
    /// The proxy's incarnation; 0 while it is not registered.
    pub incarnation: u64,
    /// When the last confirmed heartbeat was sent, and the generation of the sequence holders in its reply.
    pub confirmed: Option<(Instant, u64)>,
    /// When a heartbeat last failed, if none has been confirmed since.
    pub failed_at: Option<Instant>,
}

/// A boxed `'static` future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The operations of the metadata service.
pub trait MetaService: Send + Sync {
    /// Returns a receiver for the current catalog and its updates.
    fn watch(&self) -> watch::Receiver<Arc<Catalog>>;

    /// Submits a change on behalf of the user `who`. On success it is applied and durable, exactly once
    /// despite retries. With `expected_epoch`, it is rejected if the catalog is at another epoch. Rejections
    /// are returned as errors, never as [`ChangeResult::Rejected`].
    fn submit(
        &self,
        who: &str,
        change: Change,
        expected_epoch: Option<u64>,
    ) -> BoxFuture<Result<ChangeResult, MetaError>>;

    /// Returns the whole state, including every change that was acknowledged before the call.
    fn state(&self) -> BoxFuture<Result<State, MetaError>>;

    /// Returns the catalog of [`MetaService::state`], without transferring it if this process has it.
    fn confirmed_catalog(&self) -> BoxFuture<Result<Arc<Catalog>, MetaError>> {
        let state = self.state();
        Box::pin(async move { Ok(Arc::new(state.await?.catalog)) })
    }

    /// Returns the nodes of the service.
    fn cluster(&self) -> BoxFuture<Result<ClusterView, MetaError>>;

    /// Asks every node for its health; `None` for an embedded node, which lives as long as its proxy.
    fn node_health(&self) -> BoxFuture<Option<NodeHealth>> {
        Box::pin(async { None })
    }

    /// Adds, promotes or removes a node.
    fn change_members(&self, change: MemberChange) -> BoxFuture<Result<ClusterView, MetaError>>;

    /// Returns the registered proxies and the age of their last heartbeat.
    fn proxies(&self) -> BoxFuture<Result<Vec<ProxyView>, MetaError>>;

    /// Returns the state of this proxy's heartbeats; `None` for an embedded node, which has one proxy.
    fn heartbeats(&self) -> Option<Heartbeats> {
        None
    }

    /// Applies a command to the catalog. On return, [`MetaService::watch`] includes the change.
    fn propose(
        &self,
        command: Command,
        expected_epoch: Option<u64>,
    ) -> BoxFuture<Result<Arc<Catalog>, MetaError>> {
        self.propose_as("proxy", command, expected_epoch)
    }

    /// Like [`MetaService::propose`], on behalf of the user `who`.
    fn propose_as(
        &self,
        who: &str,
        command: Command,
        expected_epoch: Option<u64>,
    ) -> BoxFuture<Result<Arc<Catalog>, MetaError>> {
        let submitted = self.submit(who, Change::Catalog(command), expected_epoch);
        let mut updates = self.watch();
        Box::pin(async move {
            let ChangeResult::Done { epoch } = submitted.await? else {
                return Err(MetaError::Unknown(
                    "unexpected type of response".to_string(),
                ));
            };
            let seen = updates.wait_for(|c| c.epoch >= epoch).await;
            let seen = seen.map_err(|_| MetaError::Unknown("shutting down".to_string()))?;
            Ok(seen.clone())
        })
    }

    /// Leases `count` AUTO_INCREMENT values of a table, none below `at_least`. No value is ever leased twice.
    fn lease_ids(
        &self,
        table: TableId,
        at_least: u64,
        count: u64,
    ) -> BoxFuture<Result<Range<u64>, MetaError>> {
        let lease = Change::LeaseIds {
            table,
            at_least,
            count,
        };
        let submitted = self.submit("proxy", lease, None);
        Box::pin(async move {
            match submitted.await? {
                ChangeResult::Ids(range) => Ok(range),
                _ => Err(MetaError::Unknown(
                    "unexpected type of response".to_string(),
                )),
            }
        })
    }
}
