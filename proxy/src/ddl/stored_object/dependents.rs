//! Finds existing views, routines, triggers and events that refer to a name that is about to become a sharded
//! or reference table. They run inside one server and would see only that shard. Routines are added to the
//! catalog, which makes the proxy route or refuse their calls.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::session::ExecError;
use catalog::{ShardId, TableName};
use errors::{DdlError, NameList};
use futures_util::future::join_all;
use schema::dependents::{SearchScope, StoredObject, TableDistribution, dependents};
use schema::routine::{RoutineSync, lock};
use shard::{ServerConn, ShardError};

impl DdlExecutor<'_> {
    /// Abandons the job and fails if a view, trigger or event on a shard depends on `name`, which is about to
    /// span several shards. Installs the routines that do on all shards.
    pub(crate) async fn check_dependents(
        &mut self,
        job: &ActiveJob,
        name: &TableName,
        spread: Option<TableDistribution>,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        let Some(spread) = spread else {
            return Ok(());
        };
        let adopted = Box::pin(self.adopt_dependents(name, spread, shards, |_| true)).await;
        if adopted.is_err() {
            self.abandon_unless_begun(job).await?;
        }
        adopted
    }

    /// Installs the routines that use `name`, which is about to become a cross-shard view.
    pub(crate) async fn adopt_routines_of_view(
        &mut self,
        name: &TableName,
    ) -> Result<(), ExecError> {
        let (shards, spread) = (
            self.worker.catalog().shard_ids(),
            TableDistribution::Sharded,
        );
        let is_routine = |object: &StoredObject| object.routine_id().is_some();
        self.adopt_dependents(name, spread, &shards, is_routine)
            .await
    }

    async fn adopt_dependents(
        &mut self,
        name: &TableName,
        spread: TableDistribution,
        shards: &[ShardId],
        matters: fn(&StoredObject) -> bool,
    ) -> Result<(), ExecError> {
        let scope = SearchScope::from_catalog(&self.worker.catalog(), name);
        let queries = shards
            .iter()
            .map(|s| self.dependents_on(*s, name, spread, &scope));
        let found: Result<Vec<_>, _> = join_all(queries).await.into_iter().collect();
        let mut found = found?;
        found.iter_mut().for_each(|objects| objects.retain(matters));
        if found.iter().all(Vec::is_empty) {
            return Ok(());
        }
        let directory = self.worker.shared.directory.clone();
        let _lock = lock(&directory, &self.worker.catalog()).await?;
        let catalog = self.worker.catalog();
        let mut sync = RoutineSync::new(&directory, &catalog);
        for (shard, objects) in shards.iter().zip(found) {
            sync.add_dependents(*shard, objects).await?;
        }
        if sync.blockers.is_empty() {
            return self.install_routines(&mut sync).await;
        }
        let (table, objects) = (name.to_string(), sync.blockers.iter().collect::<NameList>());
        Err(DdlError::DependentObjects { table, objects }.into())
    }

    async fn dependents_on(
        &self,
        shard: ShardId,
        name: &TableName,
        spread: TableDistribution,
        scope: &SearchScope,
    ) -> Result<Vec<StoredObject>, ExecError> {
        let (class, fresh) = (self.client.class, self.worker.fresh.clone());
        let found: Result<_, ShardError> = match self.management_login(shard) {
            Some(manager) => {
                let mut conn = ServerConn::connect(&manager, class, fresh, 1).await?;
                dependents(&mut conn, name, spread, scope).await
            }
            None => {
                let pool = self.worker.pool(shard)?;
                let mut lease = pool.lease(class, &fresh, None).await?;
                let conn = lease.conn()?;
                conn.plan_session(&fresh, None);
                dependents(conn, name, spread, scope).await
            }
        };
        Ok(found?)
    }
}
