//! CREATE VIEW and DROP VIEW. A view is created on one shard, or on all if each can evaluate it for its own
//! rows.

use crate::ddl::job::progress::ActiveJob;
use crate::ddl::{DdlExecutor, DefinerMode};
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{Catalog, ShardProgress, Table, TableId, TableName};
use errors::{DdlError, ErrorClass, NameError};
use futures_util::future::join_all;
use meta_client::MetaError;
use router::PlanContext;
use router::analyze::program::Program;
use router::analyze::table_references::referenced_tables;
use router::plan::ddl::steps;
use router::plan::ddl::text::SchemaObject;
use router::plan::ddl::view::ViewLocation;
use sql::ObjectName;
use std::sync::Arc;

/// Returns true if the server did respond, but could not show the view: it can create views that it cannot
/// read.
fn is_rejection(stop: &ExecError) -> bool {
    match stop {
        ExecError::Error(error) => error.class() == ErrorClass::Mistake,
        ExecError::Server(_) => true,
        ExecError::Gone => false,
    }
}

impl DdlExecutor<'_> {
    pub(crate) async fn create_view(
        &mut self,
        view: &ObjectName,
        replace: bool,
        query: usize,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let name = self.full_name(view)?;
        let old = self.find(&name);
        if old.as_ref().is_some_and(|t| !replace || !t.is_view()) {
            return Err(crate::ddl::table_exists_error(&name).into());
        }
        let location = self.locate_view(&name, query, run)?;
        let shards = location.shards.clone();
        if let Some(rows) = &location.rows {
            Box::pin(self.adopt_dependents_of_view(&name, rows)).await?;
        }
        let first = shards
            .first()
            .copied()
            .ok_or_else(router::plan::no_shards)?;
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let defined = match self.management_login(first) {
            Some(_) => self.with_definer(run)?,
            None => None,
        };
        let mut text = sql.clone();
        if let Some((definer, with_definer)) = defined {
            self.check_view_privileges(query, first, run).await?;
            let definers = shards.iter().map(|s| self.ensure_definer(&definer, *s));
            for ensured in join_all(definers).await {
                ensured?;
            }
            text = String::from_utf8_lossy(&with_definer).into_owned();
            self.definer_mode = DefinerMode::Evaluated;
        }
        let mut job = self.start_job(&sql, vec![name.clone()], &shards).await?;
        job.stream_as(&text);
        let drop = SchemaObject::View.drop_if_exists(&name.quoted());
        let undo = old.is_none().then_some(drop.as_str());
        self.run_job_or_undo(&mut job, &text, undo).await?;
        let definition = match self.read_definition(&name, first).await {
            Ok(definition) => definition,
            // If the shard did not respond, keep the job; repeating the statement reads the view again.
            Err(e) if !is_rejection(&e) => return Err(e),
            Err(e) => return Err(self.undo_view(&mut job, name, old, &drop, e).await),
        };
        if location.rows.is_some() && definition.view.is_none() {
            // Without the view's query, the proxy cannot plan statements on it.
            self.abandon_job(&job).await?;
            self.internal_step(steps::drop_view(&name, shards), Effect::Nothing)
                .await?;
            let table = name.to_string();
            return Err(DdlError::UnsupportedView { table }.into());
        }
        let table = Table {
            id: TableId(0),
            name: name.clone(),
            placement: location.placement(
                self.view_context(&self.worker.catalog()),
                first,
                &definition,
            ),
            definition: definition.into(),
            auto_increment: None,
            options: Default::default(),
        };
        if old
            .as_ref()
            .is_none_or(|old| old.placement != table.placement)
        {
            Box::pin(self.gather_views_of(&name)).await?;
        }
        self.finish_job(&job, Effect::put_table(&table)).await?;
        let mut before = old.map_or_else(Vec::new, |t| self.shards_of(&t));
        before.retain(|s| !shards.contains(s));
        if before.is_empty() {
            Ok(())
        } else {
            let step = steps::drop_view(&name, before);
            self.internal_step(step, Effect::Nothing).await
        }
    }

    /// Drops a new view that cannot be read, because one of its tables was dropped in the meantime.
    async fn undo_view(
        &mut self,
        job: &mut ActiveJob,
        name: TableName,
        old: Option<Arc<Table>>,
        drop: &str,
        why: ExecError,
    ) -> ExecError {
        self.undo_job(job, drop).await;
        let ended = async {
            if old.is_none() {
                return self.abandon_job(job).await;
            }
            // The replaced view is gone too, so the job's effect is a drop.
            job.stream_as(drop);
            self.queue_streamed(job);
            for i in 0..job.shards.len() {
                self.record_progress(job, i, ShardProgress::Done).await?;
            }
            self.finish_job(job, Effect::DropTables(vec![name])).await
        };
        ended.await.err().unwrap_or(why)
    }

    fn locate_view(
        &self,
        name: &TableName,
        query: usize,
        run: Run<'_>,
    ) -> Result<ViewLocation, ExecError> {
        let catalog = self.worker.catalog();
        let database = self.client.database.name();
        let tokens = run.lexed.tokens.get(query..).unwrap_or_default();
        let names = referenced_tables(&catalog, database, run.text, tokens);
        // A resharding job has placed only the views that existed when it started.
        let tables: Vec<_> = names.tables.iter().map(|t| t.name.clone()).collect();
        let checked = catalog.check_not_resharding(&tables);
        checked.map_err(MetaError::Rejected)?;
        let program = Program::new(run.text, tokens);
        let query = super::definer::query_of_view(query, run);
        Ok(ViewLocation::of(
            self.view_context(&catalog),
            name,
            program,
            query,
        )?)
    }

    fn view_context<'c>(&'c self, catalog: &'c Catalog) -> PlanContext<'c> {
        PlanContext {
            in_virtual_database: false,
            catalog,
            database: self.client.database.name(),
            mode: self.client.settings.mode,
            flavor: self.worker.flavor.get(),
        }
    }

    pub(crate) async fn drop_views(
        &mut self,
        views: &[ObjectName],
        if_exists: bool,
    ) -> Result<(), ExecError> {
        let mut missing = Vec::new();
        for name in self.names_to_drop(views, SchemaObject::View, if_exists)? {
            let Some(entry) = self.find(&name).filter(|t| t.is_view()) else {
                missing.push(name);
                continue;
            };
            let step = steps::drop_view(&name, self.shards_of(&entry));
            self.step(step, Effect::DropTables(vec![name])).await?;
        }
        let mariadb = self.worker.flavor.get().mariadb;
        self.report_missing(&missing, if_exists, |names| {
            if mariadb {
                NameError::UnknownViews { views: names }
            } else {
                NameError::UnknownTables { tables: names }
            }
        })
    }
}
