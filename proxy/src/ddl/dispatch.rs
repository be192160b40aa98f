//! Dispatches a DDL statement, either to a single connection or to a job.

use super::alter::{revert, rollback_window};
use super::job::ownership;
use super::lock::{ddl_lock, lock_tables};
use super::stored_object::routine;
use super::table::{create_select, create_select_session, maintenance, temporary};
use super::{DdlExecutor, send_ok};
use crate::exec::backend::leased;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::session_state::statement_variables::run_with_variables;
use crate::exec::transaction::control;
use crate::exec::{Run, default_shard};
use crate::session::{ExecError, ExecResult, Session};
use catalog::{Placement, ShardId, Table};
use errors::{ClientError, DdlError, WriteError};
use router::Plan;
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::analyze::unknown_call::stored_calls;
use router::plan::Pin;
use sql::cursor::Cursor;
use sql::ddl::{CreateTable, Ddl};
use sql::shard_by::PartitionAction;
use sql::splice::Splices;
use tokio::time::Instant;

/// Runs a DDL statement once no other session is running DDL on its objects.
pub(crate) async fn run(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    let cursor = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    let Some(seconds) = sql::ddl::lock_wait_seconds(cursor) else {
        return run_with_retries(s, ddl, run).await;
    };
    // The timeout also bounds the wait for other proxies, which is never zero.
    let timeout = [("lock_wait_timeout".to_string(), seconds.max(1).to_string())];
    run_with_variables(s, &timeout.into(), async |s| {
        run_with_retries(s, ddl, run).await
    })
    .await
}

/// Runs the statement, and plans it again whenever it had to wait for a DDL lock.
async fn run_with_retries(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    let deadline = Instant::now() + ddl_lock::wait_timeout(s);
    s.client.ddl.reset();
    let mut done = run_attempt(s, ddl, run).await;
    Box::pin(rollback_window::close_if_blocking(s, ddl, run, &done)).await?;
    while done.is_err()
        && let Some(conflict) = s.client.ddl.conflict.take()
    {
        Box::pin(ddl_lock::wait(s, &conflict, deadline)).await?;
        let replanned = PlannedText::again(s, run.text, run.lexed);
        let retry = replanned.in_place_of(run);
        s.client.authorize(retry.catalog, &retry.plan.privileges)?;
        let Plan::Ddl(planned) = &retry.plan.plan else {
            return done;
        };
        s.client.ddl.reset();
        done = Box::pin(run_attempt(s, &planned.ddl, retry)).await;
        Box::pin(rollback_window::close_if_blocking(s, ddl, run, &done)).await?;
    }
    if let Err(error) = &done {
        ownership::record_client_failure(s, error);
    }
    if s.branches.locked().next().is_none() {
        Box::pin(
            s.worker
                .restore_undo_logs(run.catalog, &s.client.ddl.outdated_undo_logs),
        )
        .await;
    }
    done
}

/// Makes one attempt. If the statement must be retried, the reason is left in the session's DDL state.
async fn run_attempt(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    check_sources(s, ddl, run)?;
    if let Some(done) = temporary::run(s, ddl, run).await? {
        return Ok(done);
    }
    // The statement may have been admitted on the assumption that it targets temporary tables.
    s.client.authorize(run.catalog, &run.plan.privileges)?;
    if std::str::from_utf8(run.text).is_err() {
        return Err(DdlError::DdlNotUtf8.into());
    }
    check_syntax(s, ddl, run).await?;
    let origin = ownership::origin(s, ddl, run, is_repeatable(ddl, run));
    s.client.ddl.origin = Some(Box::new(origin));
    s.client.ddl.has_nowait = run.has_word(b"NOWAIT");
    s.client.ddl.is_drop = matches!(ddl, Ddl::DropTable { .. } | Ddl::DropView { .. });
    if s.branches.locked().next().is_some() && lock_tables::check_under_locks(s, ddl, run)? {
        return Ok(s.ok(run.more));
    }
    if let Some(done) = run_special(s, ddl, run).await {
        return done;
    }
    // DDL causes an implicit commit.
    control::commit_all(s).await?;
    s.branches.close_handlers();
    if let Ddl::CreateTable(t) = ddl
        && let Some(done) = Box::pin(create_select::run(s, t, run)).await
    {
        return done;
    }
    if let Ddl::CreateTable(t) = ddl
        && run.plan.flags.writes_user_variables
    {
        let owner = run
            .catalog
            .default_shard(t.table.database.as_deref().or(s.client.database.name()));
        let owner = owner.ok_or_else(router::plan::no_shards)?;
        let created = Box::pin(create_select_session::run(s, t, owner, run)).await;
        return created.unwrap_or_else(|| Err(WriteError::UserVariables.into()));
    }
    let has_query = matches!(ddl, Ddl::CreateTable(t) if t.query.is_some());
    if has_query {
        check_indirect_access(s, run)?;
    }
    let mut executor = DdlExecutor::of(s);
    executor.has_query = has_query;
    executor.run(ddl, run).await?;
    executor.warn_of_broken_routines(run);
    Box::pin(executor.warn_if_restricted(ddl, run)).await;
    let DdlExecutor { ok, notes, .. } = executor;
    Ok(send_ok(s, ok, notes, run))
}

/// Returns false if the statement discards data and may leave the schema as it was, so that nobody can tell
/// afterwards whether a shard has applied it.
fn is_repeatable(ddl: &Ddl, run: Run<'_>) -> bool {
    match ddl {
        Ddl::Truncate(_) => false,
        Ddl::CreateTable(t) => !t.or_replace,
        Ddl::AlterTable { actions, .. } => revert::is_revertible(actions, run),
        _ => true,
    }
}

/// Refuses a query that reads a table that is still being created, which the shard itself would allow.
fn check_sources(s: &Session, ddl: &Ddl, run: Run<'_>) -> Result<(), ExecError> {
    let (target, query) = match ddl {
        Ddl::CreateTable(t) => (&t.table, t.query),
        Ddl::CreateView { view, query, .. } => (view, Some(*query)),
        _ => return Ok(()),
    };
    let tokens = query
        .and_then(|at| run.lexed.tokens.get(at..))
        .unwrap_or_default();
    match referenced_tables(run.catalog, s.client.database.name(), run.text, tokens).pending {
        // The statement may be resuming its own job.
        Some(t) if t.table != target.name => {
            Err(ClientError::no_such_table(&t.database, &t.table).into())
        }
        _ => Ok(()),
    }
}

/// Prevents privilege escalation in CREATE TABLE ... SELECT. The query runs with the DDL account, which can
/// access rows wherever the user has a DDL privilege, so a view or function could reach rows that the user
/// may not.
fn check_indirect_access(s: &Session, run: Run<'_>) -> Result<(), ExecError> {
    let database = s.client.database.name();
    let names = referenced_tables(run.catalog, database, run.text, &run.lexed.tokens);
    let mut calls = stored_calls(run.text, &run.lexed.tokens, s.worker.flavor.get());
    let is_indirect = calls.next().is_some() || names.tables.iter().any(|t| t.is_view());
    if is_indirect && !s.client.privileges(run.catalog)?.ddl_implies_row_access() {
        Err(DdlError::SelectNeedsPrivileges.into())
    } else {
        Ok(())
    }
}

/// Error codes with which the server's parser rejects a statement: syntax errors, a duplicate name, an
/// unknown character set, or (on MariaDB) an unknown type.
const PARSE_ERROR_CODES: [u16; 5] = [1064, 1149, 1066, 1115, 4161];

/// Checks the syntax on a shard if a transaction is open: a parse error must not cause an implicit commit.
async fn check_syntax(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Result<(), ExecError> {
    let Some(shard) = s.branches.iter().find(|b| b.open).map(|b| b.shard) else {
        return Ok(());
    };
    let cursor = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    if PartitionAction::parse(cursor)
        .is_some_and(|parsed| parsed.is_ok_and(|a| a.is_only_for_rules()))
    {
        return Ok(());
    }
    let mut splices = Splices::default();
    match ddl {
        Ddl::CreateTable(t) => t.clause.iter().for_each(|c| splices.replace(c.clone(), "")),
        Ddl::CreateDatabase {
            shard: Some((clause, _)),
            ..
        } => splices.replace(clause.clone(), ""),
        _ => {}
    }
    let text = splices.apply(run.text);
    let branch = s.branches.acquire(&s.worker, &s.client, shard, false);
    let conn = branch.await?.conn()?;
    match conn.prepare(&text).await? {
        Ok(prepared) => conn.queue_close(prepared.id),
        Err(err) if PARSE_ERROR_CODES.contains(&err.code) => return Err(ExecError::Server(err)),
        Err(_) => {}
    }
    Ok(())
}

/// Runs the kinds of DDL that have their own execution path; `None` if the statement runs as a regular job.
async fn run_special(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Option<ExecResult> {
    match ddl {
        Ddl::CreateTable(t) if t.temporary => Some(temporary_table(s, t, run).await),
        Ddl::DropTable {
            temporary: true, ..
        } => Some(on_database_shard(s, run).await),
        Ddl::Routine(name) => {
            let done = routine::run(s, name, run).await;
            if done.as_ref().is_ok_and(|done| done.error.is_none()) {
                Box::pin(super::admin::account::revoke_on_dropped_routine(
                    s, name, run,
                ))
                .await;
            }
            Some(done)
        }
        Ddl::Maintain(tables) => Some(maintenance::run(s, tables, run).await),
        _ => None,
    }
}

async fn on_database_shard(s: &mut Session, run: Run<'_>) -> ExecResult {
    let shard = default_shard(s, run.catalog)?;
    leased::run(s, shard, None, run).await
}

/// Creates a temporary table, which pins its connection to the session.
async fn temporary_table(s: &mut Session, t: &CreateTable, run: Run<'_>) -> ExecResult {
    let database = s.client.database.name();
    let names = referenced_tables(run.catalog, database, run.text, &run.lexed.tokens);
    let owner = default_shard(s, run.catalog)?;
    router::analyze::stored_locks::check_temporary(
        run.catalog,
        database,
        (run.text, &run.lexed.tokens),
    )?;
    match names.common_placement() {
        CommonPlacement::NoTables | CommonPlacement::Reference => {}
        CommonPlacement::OneShard(shard) if shard == owner => {}
        // The source table's definition is available on this shard.
        _ if t.like.is_some() && names.tables.iter().all(|t| is_on(t, owner)) => {}
        _ => {
            temporary::check_name(s, t, owner)?;
            let created = Box::pin(create_select::run_temporary(s, t, owner, run)).await;
            return created.unwrap_or_else(|| Err(DdlError::TemporaryTableShard.into()));
        }
    }
    temporary::check_name(s, t, owner)?;
    leased::run(s, owner, Some(Pin::TemporaryTables), run).await
}

fn is_on(table: &Table, shard: ShardId) -> bool {
    match &table.placement {
        Placement::Sharded(s) => s.shards().contains(&shard),
        Placement::Single(s) => *s == shard,
        Placement::Reference => true,
        Placement::View(_) => false,
    }
}
