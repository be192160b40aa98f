//! What a schema change needs from the worker that runs it.

use crate::worker::Worker;
use catalog::{Catalog, Job, ShardId, TableId, TableName};
use ddl::{DdlFailure, DdlHost};
use errors::InsertError;
use futures_util::future::LocalBoxFuture;
use meta_client::MetaService;
use peers::Peers;
use schema::partition::plan::PartitionPlan;
use shard::{Login, ServerConn, ShardDirectory, ShardError};
use sql::Flavor;
use std::sync::Arc;
use std::time::Duration;

impl DdlHost for Worker {
    fn meta(&self) -> &Arc<dyn MetaService> {
        &self.shared.meta
    }

    fn directory(&self) -> &Arc<ShardDirectory> {
        &self.shared.directory
    }

    fn peers(&self) -> &Peers {
        &self.shared.peers
    }

    fn incarnation(&self) -> u64 {
        (self.shared.incarnation)()
    }

    fn flavor(&self) -> Flavor {
        self.flavor.get()
    }

    fn catalog(&self) -> Arc<Catalog> {
        Worker::catalog(self)
    }

    fn set_catalog(&self, catalog: Arc<Catalog>) {
        Worker::set_catalog(self, catalog);
    }

    fn is_up(&self, shard: ShardId) -> bool {
        Worker::is_up(self, shard)
    }

    fn login(&self, shard: ShardId) -> Result<Login, ShardError> {
        Ok(self.pool(shard)?.login.clone())
    }

    fn take_idle(&self, login: &Login) -> Option<ServerConn> {
        self.metadata_readers.take(login)
    }

    fn put_idle(&self, login: &Login, conn: ServerConn) {
        self.metadata_readers.put(login, conn);
    }

    fn undo_log_retention(&self) -> Duration {
        self.shared.transactions.undo_log_retention()
    }

    fn restore_undo_logs<'a>(
        &'a self,
        before: &'a Catalog,
        changed: &'a [TableName],
    ) -> LocalBoxFuture<'a, ()> {
        Box::pin(Worker::restore_undo_logs(self, before, changed))
    }

    fn drop_insert_fences<'a>(
        &'a self,
        shard: ShardId,
        tables: &'a [TableName],
    ) -> LocalBoxFuture<'a, Result<(), ShardError>> {
        Box::pin(Worker::drop_insert_fences(self, shard, tables))
    }

    fn drop_fences_for_partitions<'a>(&'a self, plan: &'a PartitionPlan) -> LocalBoxFuture<'a, ()> {
        Box::pin(Worker::drop_fences_for_partitions(self, plan))
    }

    fn discard_ids_below(
        &self,
        table: TableId,
        next: u64,
    ) -> LocalBoxFuture<'_, Result<(), DdlFailure>> {
        Box::pin(async move {
            let discarded = self.shared.ids.discard_below(table, next).await;
            discarded.map_err(|error| InsertError::from(error).into())
        })
    }

    fn mark_schema_change(&self, job: &Job) {
        self.shared.mark_schema_change(job);
    }
}
