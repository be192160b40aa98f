//! CREATE, ALTER and DROP of procedures, functions, triggers and events.

use super::progress::Running;
use super::{Change, answer, triggers};
use crate::exec::{Run, leased, transaction};
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::Conditions;
use crate::session::{Done, Session, Stop};
use catalog::job::Effect;
use catalog::{Placement, ShardId, ShardProgress, Table, TableName};
use errors::{ClientError, DdlError};
use router::names::{Common, named};
use router::plan::ddl::check::check_routine;
use sql::ObjectName;
use std::sync::Arc;

/// Routines and the like live on their database's shard, and may only use tables there.
pub(super) async fn run(s: &mut Session, name: &ObjectName, run: Run<'_>) -> Done {
    if let Some(done) = triggers::run(s, name, run).await {
        return done;
    }
    let database = name.database.as_deref().or(s.client.database.name());
    let home = run.catalog.default_shard(database);
    let home = home.ok_or_else(router::plan::no_shards)?;
    let names = named(run.catalog, database, run.text, &run.lexed.tokens);
    if let Some(t) = &names.pending {
        return Err(ClientError::no_such_table(&t.database, &t.table).into());
    }
    let common = names.common();
    let is_reference = |t: &&Arc<Table>| t.placement == Placement::Reference;
    let mut copies = names.tables.iter().filter(is_reference);
    // It would change the copy of its own shard alone.
    let changes_copy =
        copies.any(|t| router::routine::changes(run.text, &run.lexed.tokens, &t.name.table));
    match common {
        Common::Nothing => {}
        Common::OneShard(shard) if shard == home && !changes_copy => {}
        _ => {
            let routine = name.to_string();
            return Err(DdlError::RoutineApart { routine }.into());
        }
    }
    check_routine(run.text, &run.lexed.tokens)?;
    router::stored_locks::check(run.catalog, database, (run.text, &run.lexed.tokens))?;
    // It would be made on a shard that leaves.
    let all_stay = run.catalog.check_all_stay();
    all_stay.map_err(meta_client::MetaError::from)?;
    transaction::commit_all(s).await?;
    define(s, name, (home, common != Common::Nothing), run).await
}

async fn define(
    s: &mut Session,
    name: &ObjectName,
    (home, uses_tables): (ShardId, bool),
    run: Run<'_>,
) -> Done {
    let mut change = Change::of(s);
    let tables = change.with_trigger(name, run);
    if tables.is_empty() {
        change.drop_unknown_trigger(name, home, run).await?;
    }
    let job = change.start_trigger_job(&tables, home, run).await?;
    let Some(manager) = change.manager_of(home) else {
        let done = leased::run(s, home, None, run).await;
        let mut change = Change::of(s);
        let is_done = done.as_ref().is_ok_and(|done| done.error.is_none());
        change.end_trigger_job(job, &tables, is_done).await;
        let done = done?;
        let was_there = matches!(&done.conditions, Conditions::Known(said) if existed(said));
        if is_done && !was_there {
            change
                .on_other_shards(name, (home, uses_tables), run)
                .await?;
        }
        change.read_again(&tables).await;
        return Ok(done);
    };
    let defined = change.define(&manager, home, name, run).await;
    change.end_trigger_job(job, &tables, defined.is_ok()).await;
    let (ok, mut warnings) = defined?;
    let mut change = Change::of(s);
    if !existed(&warnings) {
        change
            .on_other_shards(name, (home, uses_tables), run)
            .await?;
    }
    change.read_again(&tables).await;
    warnings.add(change.notes);
    Ok(answer(s, ok, warnings, run))
}

impl Change<'_> {
    /// A trigger changes its table, whose images for an undo depend on it: that needs a job.
    async fn start_trigger_job(
        &mut self,
        tables: &[TableName],
        home: ShardId,
        run: Run<'_>,
    ) -> Result<Option<Running>, Stop> {
        let known = tables.iter().filter(|t| self.find(t).is_some());
        let known: Vec<TableName> = known.cloned().collect();
        if known.is_empty() {
            return self.check_free(tables, run).await.map(|()| None);
        }
        let statement = String::from_utf8_lossy(run.text);
        let job = self.start_job(&statement, known, &[home]).await?;
        self.note_sent(&job, 0).await?;
        Ok(Some(job))
    }

    /// The statement is done or not, whatever becomes of its job; one that stays is taken up by repeating it.
    async fn end_trigger_job(&mut self, job: Option<Running>, tables: &[TableName], is_done: bool) {
        let Some(mut job) = job else { return };
        let ended = async {
            // What is refused now may have been done by an earlier run.
            if !is_done && !job.resumed {
                return self.abandon_job(&job).await;
            }
            self.note_progress(&mut job, 0, ShardProgress::Done).await?;
            // In one step with the job's end, or statements would be planned without the trigger.
            let table = tables.last().and_then(|name| self.find(name));
            if let Some(table) = table
                && self.finish_changed(&job, &table).await.is_ok()
            {
                return Ok(());
            }
            self.finish_job(&job, Effect::Nothing).await
        };
        if ended.await.is_err() {
            tracing::warn!(job = job.id.0, "the job of a trigger stays");
        }
    }
}

/// True if IF NOT EXISTS has left a routine as it was (ER_SP_ALREADY_EXISTS).
fn existed(said: &Diagnostics) -> bool {
    said.conditions.iter().any(|(_, code, _)| code == "1304")
}
