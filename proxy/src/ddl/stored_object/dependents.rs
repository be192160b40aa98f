//! Handles existing views, routines, triggers and events that refer to a name that is about to become a
//! table. They run inside one server and would see only that shard. Routines are added to the catalog, which
//! makes the proxy route or refuse their calls, and views become gathered views.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use errors::{DdlError, NameList};
use futures_util::future::join_all;
use router::analyze::views::views_naming;
use router::plan::ddl::steps;
use router::plan::ddl::view::ViewRows;
use schema::dependents::{SearchScope, StoredObject, TableDistribution, dependents};
use schema::routine::{RoutineSync, lock};
use shard::{ServerConn, ShardError};

impl DdlExecutor<'_> {
    /// Adapts the views and routines that use `name`, which is about to become a table. Abandons the job and
    /// fails if the table will span several shards and another kind of object uses it.
    pub(crate) async fn check_dependents(
        &mut self,
        job: &ActiveJob,
        name: &TableName,
        spread: Option<TableDistribution>,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        let adapted = Box::pin(self.adapt_dependents(name, spread, shards)).await;
        if adapted.is_err() {
            self.abandon_unless_begun(job).await?;
        }
        adapted
    }

    async fn adapt_dependents(
        &mut self,
        name: &TableName,
        spread: Option<TableDistribution>,
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let views = views_naming(&catalog, name);
        let is_known_view = |object: &StoredObject| {
            let known = catalog.tables.get(&object.name);
            object.kind == "view" && known.is_some_and(|t| t.definition.view.is_some())
        };
        if let Some(spread) = spread {
            for used in views.iter().map(|view| &view.name).chain([name]) {
                self.adopt_dependents(used, spread, shards, &|object| !is_known_view(object))
                    .await?;
            }
        }
        self.gather_views_of(name).await
    }

    /// Turns the views that use `name` into gathered views, because its placement is about to change.
    pub(crate) async fn gather_views_of(&mut self, name: &TableName) -> Result<(), ExecError> {
        for view in views_naming(&self.worker.catalog(), name) {
            self.make_gathered(&view).await?;
        }
        Ok(())
    }

    /// Turns a view that each shard evaluates into a gathered view, which is right for any placement of its
    /// tables.
    async fn make_gathered(&mut self, view: &Table) -> Result<(), ExecError> {
        // Gathered views that read this one are on the default shard too.
        let default_shard = self
            .worker
            .catalog()
            .default_shard(Some(&view.name.database));
        let mut shards = self.shards_of(view);
        let Some(remaining) = default_shard.filter(|_| shards.len() > 1) else {
            return Ok(());
        };
        shards.retain(|shard| *shard != remaining);
        let gathered = Table {
            placement: Placement::View(remaining),
            ..view.clone()
        };
        let step = steps::drop_view(&view.name, shards);
        self.internal_step(step, Effect::put_table(&gathered))
            .await?;
        let text = format!(
            "View {} is now computed by a gather and read-only, because one of its tables was replaced or \
             got another sharding key. Run CREATE OR REPLACE VIEW to let the shards evaluate it again",
            view.name
        );
        self.notes.add_warning(text);
        Ok(())
    }

    /// Installs the routines that use `name`, which is about to become a cross-shard view. Fails if a trigger
    /// or event uses it, unless that only reads it and every shard has all its rows.
    pub(crate) async fn adopt_dependents_of_view(
        &mut self,
        name: &TableName,
        rows: &ViewRows,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let flavor = self.worker.flavor.get();
        let views = views_naming(&catalog, name);
        let shards = catalog.shards_with(Capability::StoredObjects);
        for used in views.iter().map(|view| &view.name).chain([name]) {
            let matters = |object: &StoredObject| match rows {
                _ if object.kind == "view" => false,
                ViewRows::Reference => {
                    object.routine_id().is_some() || object.may_modify_or_lock(&used.table, flavor)
                }
                ViewRows::Sharded(_) | ViewRows::Gathered => true,
            };
            self.adopt_dependents(used, TableDistribution::Sharded, &shards, &matters)
                .await?;
        }
        Ok(())
    }

    async fn adopt_dependents(
        &mut self,
        name: &TableName,
        spread: TableDistribution,
        shards: &[ShardId],
        matters: &dyn Fn(&StoredObject) -> bool,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let scope = SearchScope::from_catalog(&catalog, name);
        let mut shards = shards.to_vec();
        shards.retain(|shard| catalog.shard_has(*shard, Capability::StoredObjects));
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
        let table = name.to_string();
        let objects = sync.blockers.iter().collect::<NameList>();
        Err(DdlError::DependentObjects { table, objects }.into())
    }

    async fn dependents_on(
        &self,
        shard: ShardId,
        name: &TableName,
        spread: TableDistribution,
        scope: &SearchScope,
    ) -> Result<Vec<StoredObject>, ExecError> {
        let class = self.client.class;
        let fresh = self.worker.fresh.clone();
        let found: Result<_, ShardError> = match self.management_login(shard) {
            Some(_) => {
                let search =
                    async |conn: &mut ServerConn| dependents(conn, name, spread, scope).await;
                self.read_metadata(shard, search).await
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
