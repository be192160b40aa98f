//! ALTER TABLE, CREATE INDEX and DROP INDEX: checks the statement, runs it on the shards or as an online
//! rebuild, and reloads the table definition into the catalog.

mod buffering;
pub(crate) mod in_doubt;
mod planning;
mod rebuild;
pub(crate) mod revert;
pub(crate) mod rollback_window;
pub(crate) mod sharding_key;
mod unique_keys;
pub(crate) mod validation;

use super::job::catalog_refresh::child_tables;
use super::job::progress::ActiveJob;
use super::table::create::TargetPlacement;
use super::{DdlExecutor, table_exists_error};
use crate::ddl::lock::metadata_locks::LOCK_WAIT_MIN;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::{DdlPhase, Effect};
use catalog::{Table, TableName};
use errors::DdlError;
use planning::{AlterPlan, AlterRequest, ShardPlan};
use router::plan::ddl::alter::check_alter;
use router::plan::ddl::alter_method::AlterMethod;
use router::plan::ddl::steps::JobStep;
use sql::ObjectName;
use sql::ddl::{AlterAction, AlterClauses};
use std::time::Duration;
use tokio::time::Instant;

impl DdlExecutor<'_> {
    pub(super) async fn alter_table(
        &mut self,
        table: &ObjectName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        if self.resumes_index_build(&name, run) {
            // The catalog has the new definition, which the statement need not fit.
            return self.run_alter_job(&name, &entry, actions, run).await;
        }
        check_alter(
            &self.worker.catalog(),
            &entry,
            actions,
            run.text,
            &run.lexed.tokens,
        )?;
        let mut renamed = None;
        for action in actions {
            match action {
                AlterAction::MakeAutoIncrement { column, .. } => {
                    self.check_add_auto_increment(&entry, column).await?;
                    self.check_ids_not_truncated(&entry, column, actions, run)
                        .await?;
                }
                AlterAction::ExchangePartition(Some(other)) => {
                    let (_, other) = self.table(other)?;
                    if other.placement != entry.placement {
                        let table = name.to_string();
                        return Err(DdlError::ExchangePartition { table }.into());
                    }
                }
                AlterAction::RenameTo(to) => renamed = Some(self.full_name(to)?),
                _ => {}
            }
        }
        match renamed {
            Some(to) => {
                // The table's shards cannot detect a table of that name on another shard.
                if self.find(&to).is_some_and(|other| other.id != entry.id) {
                    return Err(table_exists_error(&to).into());
                }
                let renames = vec![(name.clone(), to.clone())];
                let placements = [(to.clone(), entry.placement.clone())];
                let step = JobStep {
                    objects: vec![name, to.clone()],
                    shards: self.shards_of(&entry),
                    sql: String::from_utf8_lossy(run.text).into_owned(),
                };
                self.rename(step, renames, &placements, run).await?;
                self.refresh_renamed(vec![to]).await;
                Ok(())
            }
            None => self.run_alter_job(&name, &entry, actions, run).await,
        }
    }

    /// Runs an index change, which does not affect the table's placement.
    pub(super) async fn alter_indexes(
        &mut self,
        table: &ObjectName,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        self.run_alter_job(&name, &entry, &[], run).await
    }

    pub(super) async fn create_index(
        &mut self,
        table: &ObjectName,
        unique: bool,
        columns: &[String],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        let key = unique.then(|| AlterAction::UniqueKey(columns.to_vec()));
        self.run_alter_job(&name, &entry, key.as_slice(), run).await
    }

    async fn run_alter_job(
        &mut self,
        name: &TableName,
        entry: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let cursor = run.cursor(self.client);
        let clauses = AlterClauses::of(cursor).unwrap_or_default();
        self.client.ddl.keeps_rows = clauses.only_adds_indexes && !run.has_word(b"UNIQUE");
        let mut request = AlterRequest {
            table: entry,
            actions,
            clauses: &clauses,
            run,
            changes_key: false,
        };
        if let Some(job) = self.running_rebuild(name, run) {
            Box::pin(self.await_rebuild(job, name)).await?;
        } else if self.resumes_index_build(name, run) {
            let plan = ShardPlan::unknown(AlterMethod::Direct);
            Box::pin(self.alter_on_shards(request, plan)).await?;
        } else {
            request.changes_key = Box::pin(self.changes_sharding_key(entry, actions, run)).await?;
            if !request.changes_key {
                Box::pin(self.check_unique_keys(entry, actions, run)).await?;
            }
            match Box::pin(self.plan_alter(request)).await? {
                AlterPlan::OnShards(plan) => Box::pin(self.alter_on_shards(request, plan)).await?,
                AlterPlan::Rebuild { job, lock } => {
                    if request.changes_key {
                        // Statements on the views would still be routed by the old key.
                        Box::pin(self.gather_views_of(name)).await?;
                    }
                    Box::pin(self.rebuild(name, *job, *lock)).await?
                }
            }
        }
        // A column that their foreign keys reference may have been renamed.
        let children = child_tables(&self.worker.catalog(), std::slice::from_ref(name));
        self.refresh_definitions(&children).await;
        let now = self.find(name);
        let now = now.as_deref().unwrap_or(entry);
        // A table with a new id has a new sequence, which starts at the requested value.
        if now.id == entry.id {
            Box::pin(self.warn_unless_lowered(now, run)).await?;
            self.raise_auto_increment(now, run).await?;
        }
        Ok(())
    }

    /// Starts or resumes the job in which the shards apply the statement, and runs it to its end.
    async fn alter_on_shards(
        &mut self,
        request: AlterRequest<'_>,
        plan: ShardPlan,
    ) -> Result<(), ExecError> {
        let entry = request.table;
        let shards = self.shards_of(request.table);
        let sql = String::from_utf8_lossy(request.run.text).into_owned();
        let mut objects = vec![entry.name.clone()];
        for action in request.actions {
            // The other table's rows are replaced too, without row events in the binlog.
            if let AlterAction::ExchangePartition(Some(other)) = action {
                objects.push(self.table(other)?.0);
            }
        }
        // The session's LOCK TABLES keeps other statements away already.
        let related = (!self.is_under_locks()).then(|| self.related_tables(entry));
        let mut job = self
            .start_staged_job(&sql, objects, &shards, related)
            .await?;
        job.stream_as(&request.clauses.with_default_options(request.run.text));
        let done = match self.phase_of(&job) {
            DdlPhase::Applying => self.apply_alter(&mut job, request, &plan, &sql).await,
            phase => Box::pin(self.complete_indexes(&job, entry.clone(), phase)).await,
        };
        if done.is_err() {
            // If this fails, a retry compares the definitions.
            let _ = self.flush_progress().await;
            self.release_after_error(&job);
        } else if let Some(why) = plan.blocks_because {
            let table = entry.name.to_string();
            let warning = DdlError::AlterWasBlocking { table, why };
            self.notes.add_warning(warning.to_string());
        }
        done
    }

    /// Runs `sql` on the shards that have not applied it, and finishes the job.
    async fn apply_alter(
        &mut self,
        job: &mut ActiveJob,
        request: AlterRequest<'_>,
        plan: &ShardPlan,
        sql: &str,
    ) -> Result<(), ExecError> {
        let AlterRequest {
            table: entry,
            actions,
            run,
            ..
        } = request;
        let name = &entry.name;
        if let Err(stop) = self.resolve_in_doubt(job, name, actions).await {
            self.abandon_unless_begun(job).await?;
            return Err(stop);
        }
        // Not earlier: without buffering, a shard that is in doubt is taken to have the old column types.
        if job.resumed {
            self.stop_buffering(job).await?;
        }
        if !plan.method.is_parallel() {
            self.validate_on_shards(job, entry, actions, run).await?;
        }
        let before = self.definitions_before(job, name, actions, run).await;
        let limit = request
            .clauses
            .wait_s
            .map_or(self.lock_wait_timeout(), Duration::from_secs)
            .max(LOCK_WAIT_MIN);
        let mut timer = None;
        let deadline = Instant::now() + limit;
        if self.stage_of(job).is_some() && !job.resumed {
            let taken = async {
                let release = self.take_table(job, plan, limit).await?;
                // Rows may have been written since the first check.
                for action in actions {
                    if let AlterAction::MakeAutoIncrement { column, .. } = action {
                        self.check_add_auto_increment(entry, column).await?;
                    }
                }
                Ok(release)
            };
            match Box::pin(taken).await {
                Ok(release) => timer = release,
                Err(stop) => {
                    self.abandon_unless_begun(job).await?;
                    return Err(stop);
                }
            }
        }
        let change = self.alteration(actions, run);
        Box::pin(self.drop_indexes(job, name, |index| change.outdates(entry, &index.columns)))
            .await?;
        job.is_parallel = plan.method.is_parallel();
        // Statements that are not buffered go by the recorded progress to detect changed column types.
        let buffers_to_the_end = timer.is_none() && self.stage_of(job).is_some() && !job.resumed;
        let has_checksums = job.before.len() == job.shards.len();
        job.defers_progress =
            buffers_to_the_end && has_checksums && revert::is_revertible(actions, run);
        self.lock_retries_until = Some(deadline.max(Instant::now() + LOCK_WAIT_MIN));
        let done = self.run_job(job, sql).await;
        self.lock_retries_until = None;
        drop(timer);
        if let Err(stop) = done {
            return Err(self.revert_alter(job, name, &before).await?.unwrap_or(stop));
        }
        Box::pin(self.lower_auto_increment(job, name, run)).await?;
        let known = self.find(name).ok_or(DdlError::JobCancelled)?;
        Box::pin(self.finish_alter(job, &known, &before, change)).await
    }

    /// Finishes a job that has changed a table's triggers, and stores the new definition in the catalog.
    pub(super) async fn finish_and_refresh(
        &mut self,
        job: &ActiveJob,
        entry: &Table,
    ) -> Result<(), ExecError> {
        // An index job may have changed the entry before this job started.
        let known = self.find(&entry.name);
        let now = self
            .altered_entry(known.as_deref().unwrap_or(entry))
            .await?;
        self.finish_job(job, Effect::put_table(&now)).await
    }

    /// Builds the catalog entry for the definition that a table now has on its shards.
    async fn altered_entry(&mut self, entry: &Table) -> Result<Table, ExecError> {
        let shard = self.shards_of(entry)[0];
        let target = TargetPlacement::Fixed(entry.placement.clone());
        let read = self.table_entry(&entry.name, target, shard, Some(entry));
        let mut now = Table {
            id: entry.id,
            options: entry.options.clone(),
            ..read.await?
        };
        self.record_foreign_keys(&mut now);
        Ok(self.worker.catalog().without_outdated_options(now))
    }
}
