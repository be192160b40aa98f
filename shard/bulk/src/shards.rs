//! Opens connections to the shards with the most privileged account that the proxy has.

use catalog::{Catalog, InstanceState, ShardId};
use errors::AvailabilityError;
use meta_client::MetaService;
use shard::{ConnClass, Login, ServerConn, ShardDirectory, ShardError};
use std::rc::Rc;
use std::sync::Arc;

/// Prepared statements per connection: enough for full batches of a few tables.
const PREPARED_MAX: usize = 16;

/// The shards and external servers of a cluster.
#[derive(Clone)]
pub struct ClusterShards {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// This process's logins.
    pub directory: Arc<ShardDirectory>,
}

impl ClusterShards {
    /// Returns the current catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.meta.watch().borrow().clone()
    }

    /// Returns the host and port of each active replica that the catalog has for a shard.
    pub fn replicas(&self, shard: ShardId) -> Vec<(String, u16)> {
        let catalog = self.catalog();
        let all = catalog.shards.get(&shard).into_iter();
        let all = all.flat_map(|shard| shard.replicas());
        let active = all.filter(|replica| replica.state == InstanceState::Active);
        active.map(|r| (r.host.clone(), r.port)).collect()
    }

    /// Returns the most privileged login for a shard.
    pub fn login(&self, shard: ShardId) -> Result<Login, ShardError> {
        let shard = self.catalog().shard_name(shard).to_string();
        let Some(handle) = self.directory.shard_or_external(&shard) else {
            let why = "this proxy has no account for it".to_string();
            return Err(AvailabilityError::Unreachable { shard, why }.into());
        };
        Ok(handle.privileged_login().clone())
    }

    /// Opens a connection that fails when its shard is marked down.
    pub async fn connect(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = self.login(shard)?;
        let class = ConnClass::default();
        let mut conn = ServerConn::connect(&login, class, Rc::default(), PREPARED_MAX).await?;
        if let Some(handle) = self.directory.shard_or_external(&login.shard) {
            conn.watch(handle.health);
        }
        conn.is_external = self.catalog().external_servers.contains_key(&shard);
        // MySQL refuses some statements without a default database, even if all names are qualified.
        let database = if conn.is_external {
            "information_schema"
        } else {
            "shardwright_sys"
        };
        conn.run(&format!("USE {database}")).await?;
        Ok(conn)
    }
}
