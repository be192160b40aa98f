//! The seam for shards whose servers do not speak the MySQL protocol. An adapter serves that protocol on an
//! in-process stream, so that pools, relays and merges need not know.

use super::Login;
use crate::conn::ConnClass;
use crate::error::ShardError;
use std::pin::Pin;
use tokio::io::DuplexStream;

/// Opens connections to a shard of another engine.
pub trait Adapter: Send + Sync {
    /// Logs in, and starts a local task that serves the returned stream until it is dropped.
    fn connect(
        &self,
        login: Login,
        class: ConnClass,
    ) -> Pin<Box<dyn Future<Output = Result<Adapted, ShardError>>>>;
}

/// An adapter's connection, after the login.
pub struct Adapted {
    /// Carries commands and responses.
    pub stream: DuplexStream,
    /// The server's id of the session, for KILL.
    pub thread_id: u32,
    /// The dialect shard's version.
    pub version: String,
    /// True if session tracking reports every changed variable by name.
    pub tracks_all_variables: bool,
}
