//! Fences a job's former owner, which may only be frozen. Its own accounts are dropped, but all proxies share
//! the management account. So a connection of that account that destroys something takes a named lock, by
//! closing the connection that has it, and only then is the job's owner checked.

use super::active_job::ActiveJob;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use catalog::{Capability, Command, ShardId};
use futures_util::future::join_all;
use shard::{ServerConn, ShardError};

impl ActiveJob {
    /// Opens a management connection to each shard that the job's next owner closes before it repeats the
    /// step. Fails if the job has another owner already.
    pub(crate) async fn connect_fenced(
        &self,
        cx: &DdlContext<'_>,
        shards: &[ShardId],
    ) -> DdlResult<Vec<Result<ServerConn, ShardError>>> {
        let catalog = cx.catalog();
        let lock = format!("ddl job {} {}", catalog.cluster, self.id.0);
        let connect = async |shard: &ShardId| {
            let mut conn = cx.connect_for_definitions(*shard).await?;
            if catalog.shard_has(*shard, Capability::NativeSql) {
                conn.seize_lock(&lock).await?;
            }
            Ok(conn)
        };
        let connections = join_all(shards.iter().map(connect)).await;
        cx.propose(self.as_owner(Command::JobSteps(Vec::new())))
            .await?;
        Ok(connections)
    }
}
