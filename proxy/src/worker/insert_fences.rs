//! Drops the insert fences ([`schema::insert_fence`]) that a schema change makes obsolete.

use super::Worker;
use crate::config::DDL_TIMEOUT;
use catalog::{Capability, ShardId, TableName};
use schema::insert_fence;
use schema::partition::plan::PartitionPlan;
use schema::partition::rows;
use shard::{ConnClass, ServerConn, ShardError};
use std::rc::Rc;

impl Worker {
    /// Drops the fences of `tables` on a shard.
    pub(crate) async fn drop_insert_fences(
        &self,
        shard: ShardId,
        tables: &[TableName],
    ) -> Result<(), ShardError> {
        let catalog = self.catalog();
        let handles = self.shared.shards();
        let handle = handles.get(catalog.shard_name(shard));
        let Some(handle) = handle.filter(|_| catalog.shard_has(shard, Capability::StoredObjects))
        else {
            return Ok(());
        };
        let login = handle.privileged_login();
        let mut conn = ServerConn::connect(login, ConnClass::default(), Rc::default(), 1).await?;
        rows::init_session(&mut conn).await?;
        for table in tables {
            insert_fence::drop_from(&mut conn, table).await?;
        }
        Ok(())
    }

    /// Drops the fences on the shards that get their first partition. A failure does not stop the change.
    pub(crate) async fn drop_fences_for_partitions(&self, plan: &PartitionPlan) {
        let change = &plan.task.change;
        let is_new = |shard: &&ShardId| !change.before.shards().contains(shard);
        for shard in change.after.shards().iter().filter(is_new) {
            let dropped =
                tokio::time::timeout(DDL_TIMEOUT, self.drop_insert_fences(*shard, &plan.objects));
            if !matches!(dropped.await, Ok(Ok(()))) {
                let shard = self.catalog().shard_name(*shard).to_string();
                tracing::warn!(shard, "cannot drop the triggers that refuse direct inserts");
            }
        }
    }
}
