//! Finds existing views, routines, triggers and events that refer to a name that is about to become a sharded
//! or reference table. They run inside one server and would see only that shard.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::session::ExecError;
use catalog::{ShardId, TableName};
use errors::{DdlError, NameList};
use futures_util::future::join_all;
use schema::dependents::{SearchScope, TableDistribution, blocking_dependents};
use shard::{ServerConn, ShardError};
use std::collections::BTreeSet;

impl DdlExecutor<'_> {
    /// Abandons the job and fails if a view or stored program on a shard depends on `name`, which is about to
    /// span several shards.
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
        let mut found: BTreeSet<String> = BTreeSet::new();
        let scope = SearchScope::from_catalog(&self.worker.catalog(), name);
        let queries = shards
            .iter()
            .map(|s| self.dependents_on(*s, name, spread, &scope));
        for result in join_all(queries).await {
            match result {
                Ok(some) => found.extend(some),
                Err(e) => {
                    self.abandon_unless_begun(job).await?;
                    return Err(e);
                }
            }
        }
        if found.is_empty() {
            return Ok(());
        }
        self.abandon_unless_begun(job).await?;
        let (table, objects) = (name.to_string(), found.into_iter().collect::<NameList>());
        Err(DdlError::DependentObjects { table, objects }.into())
    }

    async fn dependents_on(
        &self,
        shard: ShardId,
        name: &TableName,
        spread: TableDistribution,
        scope: &SearchScope,
    ) -> Result<Vec<String>, ExecError> {
        let (class, fresh) = (self.client.class, self.worker.fresh.clone());
        let found: Result<_, ShardError> = match self.management_login(shard) {
            Some(manager) => {
                let mut conn = ServerConn::connect(&manager, class, fresh, 1).await?;
                blocking_dependents(&mut conn, name, spread, scope).await
            }
            None => {
                let pool = self.worker.pool(shard)?;
                let mut lease = pool.lease(class, &fresh, None).await?;
                let conn = lease.conn()?;
                conn.plan_session(&fresh, None);
                blocking_dependents(conn, name, spread, scope).await
            }
        };
        Ok(found?)
    }
}
