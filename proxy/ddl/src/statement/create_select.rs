//! The job of a CREATE TABLE ... SELECT whose rows are written by the proxy. The job lasts until the rows are
//! committed, so the table enters the catalog complete or not at all. Until then only the creating session
//! can see it.

use super::create_table::{check_database, prepare};
use super::{shards_with_table, table_exists, unfinished_job};
use crate::context::DdlContext;
use crate::failure::DdlFailure;
use crate::job::active_job::ActiveJob;
use crate::job::ddl_lock::DdlConflict;
use crate::job::takeover::repeat_job;
use crate::plan::table::CreationKind;
use crate::step::entry::{NewEntry, entry};
use crate::text::DdlText;
use catalog::job::Effect;
use catalog::{Capability, Command, Placement, Table};
use errors::DdlError;
use router::analyze::create_select::filling;
use sql::ddl::CreateTable;

/// A table that exists on its shards but is not in the catalog yet.
pub struct PendingTable {
    job: ActiveJob,
    entry: NewEntry,
}

/// Creates the empty table. `text` is the CREATE TABLE without the query, and `statement` the client's text.
///
/// # Errors
/// As for [`crate::run`].
pub async fn create_pending_table(
    cx: &DdlContext<'_>,
    create: &CreateTable,
    statement: &str,
    text: DdlText<'_>,
) -> Result<PendingTable, DdlFailure> {
    let name = cx.full_name(&create.table)?;
    check_database(cx, &name)?;
    let statement = filling(statement);
    if let Some(job) = unfinished_job(cx, std::slice::from_ref(&name), &statement) {
        Box::pin(repeat_job(cx, &job)).await?;
    }
    if cx.find(&name).is_some() {
        // Created concurrently: restart the statement, which then honors IF NOT EXISTS and the like.
        cx.report().conflict = Some(DdlConflict::Changed);
        return Err(table_exists(&name).into());
    }
    let (reservation, mut creation) = prepare(cx, create, &name, text).await?;
    // After this check, any table of this name on a shard belongs to the job and may be dropped.
    if !shards_with_table(cx, &name, &reservation.scope.shards)
        .await?
        .is_empty()
    {
        return Err(table_exists(&name).into());
    }
    creation.kind = CreationKind::Filled;
    let plan = reservation
        .planner()
        .create_table(reservation.scope.clone(), &creation);
    let mut job = reservation.start(cx, &statement, &plan, true).await?;
    job.run_for_client(cx).await?;
    let entry = entry(cx, &mut job).await?;
    // The rows may take long, and `job show` should say what they wait for. The next proposal records it too.
    let _ = job.record(cx).await;
    Ok(PendingTable { job, entry })
}

impl PendingTable {
    /// Returns the table's catalog entry.
    pub fn table(&self) -> &Table {
        &self.entry.table
    }

    /// Returns the command whose catalog has the table, for the session that fills it.
    pub fn preview(&self) -> Command {
        let effect = Effect::put_indexed_table(&self.entry.table, &self.entry.index_tables);
        let job = self.job.id;
        self.job
            .with_state(vec![Command::FinishJob { job, effect }])
    }

    /// Publishes the table, whose rows are committed.
    ///
    /// # Errors
    /// The table is then dropped, unless the error says that the job continues.
    pub async fn publish(mut self, cx: &DdlContext<'_>) -> Result<(), DdlFailure> {
        let plan = self.job.plan.clone();
        let mut machine = self.job.machine(&plan);
        machine.set_filled();
        let now = cx.latest_catalog();
        let placement = &self.entry.table.placement;
        let needs_it = |id: &&_| {
            now.shard_has(**id, Capability::NativeSql) || *placement == Placement::Reference
        };
        let mut all = now.shards.keys().chain(now.joining.keys()).filter(needs_it);
        if !matches!(placement, Placement::Single(_))
            && !all.all(|id| plan.scope.shards.contains(id))
        {
            // A shard was added in the meantime and does not have the table.
            machine.cancel(DdlError::JobCancelled.into());
        }
        self.job.run_machine_for_client(cx, machine).await.map(drop)
    }

    /// Drops a table that could not be filled, as a single server does. Until that succeeds, the job keeps it
    /// hidden.
    pub async fn discard(mut self, cx: &DdlContext<'_>) {
        let plan = self.job.plan.clone();
        let mut machine = self.job.machine(&plan);
        machine.cancel(DdlFailure::Earlier(
            "the rows could not be written".to_string(),
        ));
        // The client gets the error of its rows.
        let _ = self.job.run_machine_for_client(cx, machine).await;
    }
}
