//! CREATE, ALTER and DROP of procedures, functions, triggers and events.

use super::{routed_routine, trigger};
use crate::ddl::job::failure::record_client_failure;
use crate::ddl::job::progress::{ActiveJob, is_transient};
use crate::ddl::{DdlExecutor, send_ok};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::transaction::control;
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::Conditions;
use crate::session::{ExecError, ExecResult, Session};
use catalog::job::Effect;
use catalog::{ShardId, ShardProgress, TableName};
use errors::number::{ER_SP_ALREADY_EXISTS, ER_TRG_ALREADY_EXISTS, ER_TRG_DOES_NOT_EXIST};
use errors::{ClientError, DdlError};
use router::analyze::program::Program;
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::plan::ddl::check::{check_routine, is_confined_to};
use sql::ObjectName;
use wire::reply::ErrPacket;

/// Runs DDL for a stored program. Unless it is a routed routine or the trigger of a sharded table, it lives
/// on its database's default shard and may use only tables there.
pub(crate) async fn run(session: &mut Session, name: &ObjectName, run: Run<'_>) -> ExecResult {
    if let Some(done) = trigger::run(session, name, run).await {
        return done;
    }
    let program = Program::new(run.text, &run.lexed.tokens);
    if let Some(text) = program.with_temporary_drops() {
        let planned = PlannedText::new(session, run.catalog, &text)?;
        return Box::pin(self::run(session, name, planned.in_place_of(run))).await;
    }
    let database = name.database.as_deref().or(session.client.database.name());
    let default_shard = run.catalog.default_shard(database);
    let default_shard = default_shard.ok_or_else(router::plan::no_shards)?;
    let names = referenced_tables(run.catalog, database, run.text, &run.lexed.tokens);
    if let Some(t) = &names.pending {
        return Err(ClientError::no_such_table(&t.database, &t.table).into());
    }
    let common = names.common_placement();
    let is_local = is_confined_to(program, &names, default_shard);
    let routed = routed_routine::catalog_id(&session.worker, &session.client, name, is_local, run);
    if !is_local && routed.is_none() {
        let routine = name.to_string();
        return Err(DdlError::CrossShardRoutine { routine }.into());
    }
    check_routine(run.text, &run.lexed.tokens)?;
    program.check_locks(run.catalog, database)?;
    // The routine would be created on a shard that is being removed.
    let stable = run.catalog.check_no_shard_leaving();
    stable.map_err(meta_client::MetaError::from)?;
    control::commit_all(session).await?;
    let job =
        Box::pin(DdlExecutor::of(session).start_routine_job(name, default_shard, run)).await?;
    let uses_tables = common != CommonPlacement::NoTables;
    let done = match routed {
        Some(id) => Box::pin(routed_routine::run(session, name, &id, default_shard, run)).await,
        None => define(session, name, default_shard, uses_tables, run).await,
    };
    if let Some(job) = job {
        Box::pin(DdlExecutor::of(session).end_routine_job(job, &done)).await?;
    }
    done
}

async fn define(
    session: &mut Session,
    name: &ObjectName,
    default_shard: ShardId,
    uses_tables: bool,
    run: Run<'_>,
) -> ExecResult {
    let mut executor = DdlExecutor::of(session);
    let tables = executor.tables_of_trigger(name, run);
    if tables.is_empty() {
        executor
            .drop_unknown_trigger(name, default_shard, run)
            .await?;
    }
    let job = executor
        .start_trigger_job(&tables, default_shard, run)
        .await?;
    let Some(manager) = executor.management_login(default_shard) else {
        let done = leased::run(session, default_shard, None, run).await;
        let mut executor = DdlExecutor::of(session);
        let is_done = done.as_ref().is_ok_and(|done| done.error.is_none());
        let result = match &done {
            Ok(done) => done.error.as_deref().map_or(Ok(()), |err| Err(Some(err))),
            Err(error) => Err(server_error(error)),
        };
        executor.end_trigger_job(job, &tables, result).await;
        let done = done?;
        let already_existed =
            matches!(&done.conditions, Conditions::Known(notes) if existed(notes));
        if is_done && !already_existed {
            executor
                .on_other_shards(name, default_shard, uses_tables, run)
                .await?;
        }
        executor.refresh_definitions(&tables).await;
        return Ok(done);
    };
    let defined = executor.define(&manager, default_shard, name, run).await;
    let result = defined.as_ref().map(drop).map_err(server_error);
    executor.end_trigger_job(job, &tables, result).await;
    let (ok, mut warnings) = defined?;
    let mut executor = DdlExecutor::of(session);
    if !existed(&warnings) {
        executor
            .on_other_shards(name, default_shard, uses_tables, run)
            .await?;
    }
    executor.refresh_definitions(&tables).await;
    warnings.add(executor.notes);
    Ok(send_ok(session, ok, warnings, run))
}

impl DdlExecutor<'_> {
    /// Starts a job for a trigger's table, because the table's undo logging depends on its triggers.
    async fn start_trigger_job(
        &mut self,
        tables: &[TableName],
        default_shard: ShardId,
        run: Run<'_>,
    ) -> Result<Option<ActiveJob>, ExecError> {
        let known = tables.iter().filter(|t| self.find(t).is_some());
        let known: Vec<TableName> = known.cloned().collect();
        if known.is_empty() {
            return self.check_free(tables, run).await.map(|()| None);
        }
        let job = self.start_definition_job(known, default_shard, run).await?;
        self.prepare_trigger_drop(&job, run).await?;
        self.record_sent(&job, &[0]).await?;
        Ok(Some(job))
    }

    /// Finishes or abandons the job. Errors do not affect the statement's result; repeating the statement
    /// resumes a job that is left over.
    async fn end_trigger_job(
        &mut self,
        job: Option<ActiveJob>,
        tables: &[TableName],
        result: Result<(), Option<&ErrPacket>>,
    ) {
        let Some(mut job) = job else { return };
        let ended = async {
            let keeps_job = job.resumed
                || self.client.ddl.background_job.is_some()
                || result.is_err_and(|err| err.is_none()) && self.worker.catalog().is_streaming();
            match result {
                Ok(()) => {}
                // An earlier attempt has created or dropped the trigger.
                Err(Some(err))
                    if job.resumed
                        && matches!(err.code, ER_TRG_ALREADY_EXISTS | ER_TRG_DOES_NOT_EXIST) => {}
                // This says nothing about the earlier attempt.
                Err(err) if keeps_job && err.is_none_or(is_transient) => return Ok(()),
                Err(_) => return self.abandon_job(&job).await,
            }
            self.record_progress(&mut job, 0, ShardProgress::Done)
                .await?;
            // Update the definition atomically with the job, or plans could miss the trigger.
            let table = tables.last().and_then(|name| self.find(name));
            if let Some(table) = table
                && self.finish_and_refresh(&job, &table).await.is_ok()
            {
                return Ok(());
            }
            self.finish_job(&job, Effect::Nothing).await
        };
        if let Err(error) = ended.await {
            if self.worker.catalog().is_streaming() {
                record_client_failure(&self.worker, self.client, &error);
            }
            tracing::warn!(job = job.id.0, "cannot finish the DDL job of a trigger");
        }
    }
}

/// Returns the shard's error, if the statement failed with one.
fn server_error(error: &ExecError) -> Option<&ErrPacket> {
    match error {
        ExecError::Server(err) => Some(err),
        ExecError::Error(_) | ExecError::Gone => None,
    }
}

/// Returns true if IF NOT EXISTS left an existing routine unchanged (ER_SP_ALREADY_EXISTS).
fn existed(warnings: &Diagnostics) -> bool {
    warnings
        .conditions
        .iter()
        .any(|(_, code, _)| code.parse::<u16>() == Ok(ER_SP_ALREADY_EXISTS))
}
