//! Triggers on sharded and reference tables. One job creates or drops the trigger on every shard.

use crate::ddl::job::progress::ActiveJob;
use crate::ddl::job::shard_execution::CancelOn;
use crate::ddl::{DdlExecutor, DefinerMode, send_ok};
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::{Capability, Placement, ShardId, Table, TableName};
use errors::{DdlError, NameError};
use futures_util::future::join_all;
use router::analyze::trigger;
use router::plan::ddl::check::check_routine;
use router::plan::ddl::text::SchemaObject;
use router::plan::engine_limits::TableFeature;
use schema::{global_index, side_effects};
use shard::ShardError;
use sql::ddl::TriggerHead;
use sql::ident::quote_qualified;
use sql::{NonAscii, ObjectName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The SQL that runs on each shard.
struct TriggerSql {
    text: String,
    /// Undoes `text` if another shard rejects it; `None` if the trigger may have existed before, or is
    /// dropped.
    undo: Option<String>,
}

/// Creates or drops a trigger; `None` for other statements and for triggers on unsharded tables.
pub(crate) async fn run(
    session: &mut Session,
    name: &ObjectName,
    run: Run<'_>,
) -> Option<ExecResult> {
    let executor = DdlExecutor::of(session);
    let cursor = run.cursor(executor.client);
    let head = sql::ddl::trigger(cursor);
    let drops = executor.drop_trigger_sql(name, run).ok().flatten();
    let mut tables = executor.tables_of_trigger(name, run);
    if head.is_none() && drops.is_none() {
        return None;
    }
    // The table named in CREATE TRIGGER comes last.
    let table = executor.find(&tables.pop()?)?;
    if head.is_some()
        && let Err(refusal) = TableFeature::Triggers.require(run.catalog, &table.placement)
    {
        return Some(Err(refusal.into()));
    }
    if !matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    ) {
        return None;
    }
    let done = match (head, drops) {
        (Some(head), _) => match validate(
            &session.worker,
            &session.client,
            &table,
            &head,
            &tables,
            run,
        ) {
            Ok(used) => {
                on_each_shard(session, &table, TriggerAction::Create(head, used), run).await
            }
            Err(stop) => Err(stop),
        },
        (None, text) => {
            let text = text.unwrap_or_default();
            on_each_shard(session, &table, TriggerAction::Drop(text), run).await
        }
    };
    Some(done)
}

/// The table from which a trigger is dropped.
#[derive(Clone, Copy)]
enum TriggerHost<'a> {
    Table(&'a TableName),
    /// The table of this trigger, which is not in the catalog.
    TableOf(&'a TableName),
}

/// The requested operation.
enum TriggerAction {
    /// CREATE TRIGGER, with the other tables that the trigger uses.
    Create(TriggerHead, Vec<TableName>),
    /// DROP TRIGGER, with its SQL.
    Drop(String),
}

/// Checks that a trigger accesses only its row's shard, and returns the other tables it uses. `others` are
/// the tables that already have a trigger of this name.
fn validate(
    worker: &Worker,
    client: &ClientState,
    table: &Table,
    head: &TriggerHead,
    others: &[TableName],
    run: Run<'_>,
) -> Result<Vec<TableName>, ExecError> {
    check_routine(run.text, &run.lexed.tokens)?;
    let name = head.name.name.clone();
    if others.iter().any(|t| *t != table.name) {
        return Err(DdlError::TriggerExists { trigger: name }.into());
    }
    // In a dump, the end of an executable comment follows the body.
    let end = run.lexed.tokens.last().map_or(0, |token| token.range().end);
    let body = String::from_utf8_lossy(run.text.get(head.body..end).unwrap_or_default());
    let mode = client.settings.mode;
    if !body.is_ascii() && mode.non_ascii != NonAscii::Utf8 {
        return Err(NameError::IdentifierNotUtf8.into());
    }
    let flavor = worker.flavor.get();
    let read = trigger::read(name, head.event.clone(), &body, flavor, mode);
    let checked = side_effects::check_trigger(
        run.catalog,
        &table.name,
        &table.placement,
        &table.definition,
        &read,
    );
    let checked = checked.and_then(|()| global_index::check_trigger(run.catalog, table, &read));
    checked.map_err(|why| {
        let table = table.name.to_string();
        DdlError::UnsupportedTrigger { table, why }
    })?;
    let used = read
        .statements()
        .iter()
        .filter(|o| o.table != table.name.table);
    let used: BTreeSet<_> = used
        .map(|o| TableName::new(&table.name.database, &o.table))
        .collect();
    Ok(used.into_iter().collect())
}

async fn on_each_shard(
    session: &mut Session,
    table: &Arc<Table>,
    action: TriggerAction,
    run: Run<'_>,
) -> ExecResult {
    let stable = run.catalog.check_no_shard_leaving();
    stable.map_err(meta_client::MetaError::from)?;
    control::commit_all(session).await?;
    let mut executor = DdlExecutor::of(session);
    let mut objects = vec![table.name.clone()];
    let statement = match action {
        TriggerAction::Create(head, used) => {
            // These tables must not be resharded or altered during the job.
            objects.extend(used);
            executor.trigger_text(table, &head, run).await?
        }
        TriggerAction::Drop(text) => TriggerSql { text, undo: None },
    };
    executor.definer_mode = DefinerMode::Stored;
    let shards = executor.shards_of(table);
    let mut job = executor
        .start_job(&statement.text, objects, &shards)
        .await?;
    executor.prepare_trigger_drop(&job, run).await?;
    let undo = statement.undo.as_deref();
    executor
        .run_job_or_undo(&mut job, &statement.text, undo)
        .await?;
    executor.finish_and_refresh(&job, table).await?;
    let DdlExecutor { ok, notes, .. } = executor;
    Ok(send_ok(session, ok, notes, run))
}

impl DdlExecutor<'_> {
    /// Reloads the triggers of the job's table if the statement is DROP TRIGGER. A failure abandons the job,
    /// unless it has begun.
    pub(super) async fn prepare_trigger_drop(
        &mut self,
        job: &ActiveJob,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let is_drop = run.cursor(self.client).eat_all(&["DROP", "TRIGGER"]);
        let Some(table) = job.objects.first().filter(|_| is_drop) else {
            return Ok(());
        };
        let shards = Vec::from_iter(job.shards.iter().map(|(shard, _)| *shard));
        let reloaded = self
            .reload_triggers(&shards, TriggerHost::Table(table))
            .await;
        if reloaded.is_err() {
            self.abandon_unless_begun(job).await?;
        }
        reloaded
    }

    /// Runs [`shard::ServerConn::reload_triggers`] on each shard.
    async fn reload_triggers(
        &self,
        shards: &[ShardId],
        host: TriggerHost<'_>,
    ) -> Result<(), ExecError> {
        // Another connection would wait for the session's own table locks.
        if !self.worker.flavor.get().mariadb || self.is_under_locks() {
            return Ok(());
        }
        let reloads = shards
            .iter()
            .map(|shard| self.reload_triggers_on(*shard, host));
        for reloaded in self.cancellable(join_all(reloads)).await? {
            reloaded?;
        }
        Ok(())
    }

    async fn reload_triggers_on(
        &self,
        shard: ShardId,
        host: TriggerHost<'_>,
    ) -> Result<(), ShardError> {
        let mut conn = self.connect_for_definitions(shard).await?;
        match host {
            TriggerHost::Table(table) => conn.reload_triggers(table).await,
            TriggerHost::TableOf(trigger) => conn.reload_triggers_beside(trigger).await,
        }
    }

    /// Drops a trigger that is not in the catalog from all shards but the default one. A cancelled, partially
    /// applied CREATE TRIGGER leaves such triggers behind.
    pub(crate) async fn drop_unknown_trigger(
        &mut self,
        name: &ObjectName,
        default_shard: ShardId,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        if self.drop_trigger_sql(name, run)?.is_none() {
            return Ok(());
        }
        let name = self.full_name(name)?;
        let drop = SchemaObject::Trigger.drop_if_exists(&name.quoted());
        let mut shards = run.catalog.shards_with(Capability::StoredObjects);
        self.reload_triggers(&shards, TriggerHost::TableOf(&name))
            .await?;
        shards.retain(|s| *s != default_shard);
        let managers = Vec::from_iter(shards.iter().filter_map(|s| self.management_login(*s)));
        let drops = managers
            .iter()
            .map(|manager| self.run_as(manager, &drop, CancelOn::Kill));
        for dropped in join_all(drops).await {
            dropped?;
        }
        Ok(())
    }

    /// Builds the CREATE TRIGGER statement, and creates its definer account on every shard.
    async fn trigger_text(
        &mut self,
        table: &Table,
        head: &TriggerHead,
        run: Run<'_>,
    ) -> Result<TriggerSql, ExecError> {
        let shards = self.shards_of(table);
        let managed = shards.iter().any(|s| self.management_login(*s).is_some());
        let defined = if managed {
            self.with_definer(run)?
        } else {
            None
        };
        if let Some((definer, _)) = &defined {
            let definers = shards.iter().map(|s| self.ensure_definer(definer, *s));
            for ensured in join_all(definers).await {
                ensured?;
            }
        }
        let text = defined.map_or_else(|| run.text.to_vec(), |(_, text)| text);
        let name = quote_qualified(&table.name.database, &head.name.name);
        let drop = SchemaObject::Trigger.drop_if_exists(&name);
        Ok(TriggerSql {
            text: String::from_utf8_lossy(&text).into_owned(),
            undo: (!head.may_exist).then_some(drop),
        })
    }
}
