//! CREATE, ALTER and DROP DATABASE.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{ShardId, TableName};
use errors::{ClientError, DdlError, NameError, PrivilegeError};
use futures_util::future::join_all;
use router::plan::ddl::steps;
use shard::account::ManagementConn;
use sql::splice::Splices;
use std::ops::Range;

impl DdlExecutor<'_> {
    pub(crate) async fn create_database(
        &mut self,
        name: &str,
        if_not_exists: bool,
        shard: Option<&(Range<usize>, String)>,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let is_own = router::analyze::scope::is_reserved_database(name)
            || router::analyze::system_tables::virtual_tables::is_own(&catalog, name);
        if is_own || catalog.databases.contains_key(name) {
            let database = name.to_string();
            let exists = NameError::DatabaseExists { database };
            if if_not_exists {
                self.notes.note(&exists.into());
                // MySQL reports one affected row here, MariaDB none.
                self.ok.affected_rows = u64::from(!self.worker.flavor.get().mariadb);
                return Ok(());
            }
            return Err(exists.into());
        }
        catalog::user::check_database(name)
            .map_err(|e| DdlError::DatabaseName { why: e.to_string() })?;
        let mut splices = Splices::default();
        let default_shard = match shard {
            Some((range, shard)) => {
                splices.replace(range.clone(), "");
                let found = catalog.shard_named(shard).map(|s| s.id);
                found.ok_or_else(|| schema::rule::unknown_shard(&catalog, shard))?
            }
            None => catalog
                .default_shard(None)
                .ok_or_else(router::plan::no_shards)?,
        };
        let sql = String::from_utf8_lossy(&splices.apply(run.text)).into_owned();
        let effect = Effect::CreateDatabase {
            name: name.to_string(),
            default_shard,
        };
        let objects = vec![TableName::new(name, "")];
        let shards = catalog.shard_ids();
        let mut job = self.start_job(&sql, objects, &shards).await?;
        // A proxy that starts now sees the job in the catalog and treats the database as existing.
        if let Err(e) = self.grant_to_accounts(&shards, name).await {
            self.abandon_unless_begun(&job).await?;
            return Err(e);
        }
        self.client
            .wait_for_grants(&self.worker.shared, &self.worker.catalog())
            .await;
        self.run_job(&mut job, &sql).await?;
        self.sync_default_collation(&mut job, name, catalog.describing_shard(default_shard))
            .await?;
        self.finish_job(&job, effect).await
    }

    /// Grants the shard accounts of all proxies access to a database.
    async fn grant_to_accounts(&self, shards: &[ShardId], database: &str) -> Result<(), ExecError> {
        let logins = shards.iter().filter_map(|s| self.management_login(*s));
        let grants = logins.map(|login| async move {
            let mut conn = ManagementConn::connect(&login).await?;
            conn.grant_all(database).await
        });
        for granted in join_all(grants).await {
            granted?;
        }
        Ok(())
    }

    /// Revokes the privileges on a dropped database. Failures are only logged: leftover grants are harmless.
    async fn revoke_from_accounts(&self, shards: &[ShardId], database: &str) {
        let logins = shards.iter().filter_map(|s| self.management_login(*s));
        let revocations = logins.map(|login| async move {
            let mut conn = ManagementConn::connect(&login).await?;
            conn.revoke_all(database).await
        });
        let results = join_all(revocations).await;
        for error in results.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, database, "cannot revoke privileges on a dropped database");
        }
    }

    pub(crate) async fn drop_database(
        &mut self,
        name: &str,
        if_exists: bool,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        if router::analyze::scope::is_system_schema(name) {
            let database = name.to_string();
            return Err(PrivilegeError::SystemDatabase { database }.into());
        }
        if !catalog.databases.contains_key(name) {
            let database = name.to_string();
            let missing = NameError::DatabaseMissing { database };
            if if_exists {
                self.notes.note(&missing.into());
                return Ok(());
            }
            return Err(missing.into());
        }
        let step = steps::drop_database(&catalog, name);
        let shards = step.shards.clone();
        let effect = Effect::DropDatabase(name.to_string());
        // The job must not use the database that it drops as its current database.
        let current = self.client.database.take_if(name);
        let dropped = self.step(step, effect).await;
        if dropped.is_err() {
            self.client.database.restore(current);
        }
        dropped?;
        self.revoke_from_accounts(&shards, name).await;
        Ok(())
    }

    pub(crate) async fn alter_database(
        &mut self,
        name: Option<&str>,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let database = name
            .or(self.client.database.name())
            .ok_or_else(ClientError::no_database)?;
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let catalog = self.worker.catalog();
        let database = database.to_string();
        let step = steps::of_database(&catalog, &database, sql);
        let mut job = self
            .start_job(&step.sql, step.objects, &step.shards)
            .await?;
        self.run_job(&mut job, &step.sql).await?;
        if let Some(known) = catalog.databases.get(&database) {
            self.sync_default_collation(
                &mut job,
                &database,
                catalog.describing_shard(known.default_shard),
            )
            .await?;
        }
        self.finish_job(&job, Effect::Nothing).await
    }
}
