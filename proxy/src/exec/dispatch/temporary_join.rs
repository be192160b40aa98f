//! Statements that combine a client's temporary tables with rows of other shards.
//!
//! Such a statement is planned again, against a private catalog in which the temporary table is an unsharded
//! table of its shard. The usual operators then run it on the session's own connections.

use super::admission::Executor;
use super::missing_object::missing_table;
use crate::exec::backend::leased;
use crate::exec::read::gather::source::run_steps;
use crate::exec::{Run, new_plan};
use crate::session::branch::Branch;
use crate::session::{ExecError, ExecResult, Session, shard_error};
use catalog::{ShardId, TableName};
use errors::ReadError;
use router::parse::statement_flags::StoredCalls;
use router::plan::select::strategy::{Strategies, Strategy};
use router::plan::{TemporaryPlan, with_temporary_table};
use shard::{ServerConn, ShardError};
use std::sync::Arc;
use wire::reply::ErrPacket;

/// ER_NO_SUCH_TABLE.
const NO_SUCH_TABLE: u16 = 1146;

/// Runs a statement that names a table which may be a temporary table of the session.
pub(crate) async fn run(
    s: &mut Session,
    plan: &TemporaryPlan,
    run: Run<'_>,
    dispatch: impl Executor,
) -> ExecResult {
    if !table_exists(s, &plan.table, run).await? {
        return Err(plan.refusal.clone().into());
    }
    run_with_table(s, &plan.table, run, dispatch).await
}

/// Runs the statement with one more table in its catalog. It is not admitted again, so its write set never
/// has a temporary table.
async fn run_with_table(
    s: &mut Session,
    name: &TableName,
    run: Run<'_>,
    dispatch: impl Executor,
) -> ExecResult {
    // A gather with named locks takes the session's connection away.
    let Some(owner) = owning_shard(s).filter(|_| !run.plan.flags.named_locks) else {
        let table = name.to_string();
        return Err(ReadError::CrossShardTemporary { table }.into());
    };
    s.client.statement.temporary_shard = Some(owner);
    let columns = run_steps(s, None, async |mut sources| {
        let read = async |conn: &mut ServerConn| schema::read::temporary_columns(conn, name).await;
        Ok(sources
            .conn(owner)
            .await?
            .ignoring_state_changes(read)
            .await?)
    });
    let catalog = &Arc::new(with_temporary_table(
        run.catalog,
        name,
        owner,
        columns.await?,
    ));
    let sql = (run.text, run.lexed);
    let plan = &*new_plan(&s.worker, &s.client, catalog, sql, StoredCalls::Unknown);
    if plan.statement == sql::Statement::Update {
        // Only now is it known whose columns are assigned.
        s.client.authorize(catalog, &plan.privileges)?;
    }
    if !plan.flags.changes_rows {
        // The other strategies describe or estimate a query on connections that lack the table.
        plan.unsupported
            .set(Strategies::ALL_BUT_GATHER.without(Strategy::Subqueries));
    }
    Box::pin(dispatch(
        s,
        Run {
            plan,
            catalog,
            ..run
        },
    ))
    .await
}

/// Runs a statement again if its shard has reported a temporary table of the session as missing. Statements
/// on one shard's tables are routed without parsing, so the planner has not seen that name.
pub(super) async fn retry_if_missed(
    s: &mut Session,
    done: ExecResult,
    run: Run<'_>,
    dispatch: impl Executor,
) -> ExecResult {
    let Some(err) = shard_error(&done) else {
        return done;
    };
    let Some(table) = missed_table(s, err, run).await? else {
        return done;
    };
    run_with_table(s, &table, run, dispatch).await
}

/// Returns the table that `err` reports as missing, if it is a temporary table of the session.
pub(super) async fn missed_table(
    s: &mut Session,
    err: &ErrPacket,
    run: Run<'_>,
) -> Result<Option<TableName>, ExecError> {
    // Stored code may have had effects before it failed.
    let is_plain = !run.plan.flags.stored_code && !run.plan.tables.is_empty();
    let Some(table) = missing_table(err).filter(|_| is_plain) else {
        return Ok(None);
    };
    Ok(table_exists(s, &table, run).await?.then_some(table))
}

/// Returns the shard on which the session has, or may have, temporary tables.
pub(crate) fn owning_shard(s: &Session) -> Option<ShardId> {
    let find = |has: fn(&Branch) -> bool| s.branches.iter().find(|b| has(b));
    let known = find(|b| b.pins.temporary_tables);
    let found = known.or_else(|| find(|b| b.pins.stored_code));
    found.map(|b| b.shard)
}

/// Returns true if the session's connection has a table that the catalog lacks.
async fn table_exists(s: &mut Session, name: &TableName, run: Run<'_>) -> Result<bool, ExecError> {
    let Some(owner) = owning_shard(s).filter(|_| !run.catalog.tables.contains_key(name)) else {
        return Ok(false);
    };
    let table = name.quoted();
    let exists = async |conn: &mut ServerConn| {
        if run.catalog.jobs.values().any(|j| j.objects.contains(name)) {
            // A permanent table that a DDL job is still creating is readable there too.
            let create = conn.table_definition(&table).await?;
            return Ok(schema::show_create::is_temporary_table(&create));
        }
        conn.check_readable(&table).await.map(|()| true)
    };
    let acquiring = s
        .branches
        .acquire_to_read(&s.worker, &s.client, owner, true);
    acquiring.await?;
    match leased::run_command(s, owner, exists).await {
        Ok(exists) => Ok(exists),
        Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => Ok(false),
        Err(error) => Err(s.branches.abort_unless_server(error).await),
    }
}
