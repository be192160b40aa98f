//! Dedicated server connections for admin tasks.

use shard::{ConnClass, Login, ServerConn, ShardError};
use std::rc::Rc;
use std::time::Duration;

/// Timeout for inspecting one server.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many shards start-up, the inspection and the account scan work on at once.
pub(crate) const CONCURRENT_SHARDS_MAX: usize = 8;

/// Opens a dedicated connection outside the pools.
pub(crate) async fn connect(login: &Login) -> Result<ServerConn, ShardError> {
    ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await
}
