//! Dispatches a DDL statement, either to a single connection or to a job.

use super::context::{in_context, requester, run_for, run_statement};
use super::{
    account, create_select, create_select_session, enabled_events, lock_tables, maintenance,
    temporary, text_of,
};
use crate::exec::backend::leased;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::session_state::statement_variables::run_with_variables;
use crate::exec::transaction::control;
use crate::exec::{Run, default_shard};
use crate::session::client_state::ClientState;
use crate::session::ddl_state::DdlState;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::Worker;
use catalog::{Placement, ShardId, Table};
use ddl::DdlRequester;
use errors::number::{
    ER_NONUNIQ_TABLE, ER_PARSE_ERROR, ER_SYNTAX_ERROR, ER_UNKNOWN_CHARACTER_SET,
    ER_UNKNOWN_DATA_TYPE,
};
use errors::{ClientError, DdlError, WriteError};
use router::Plan;
use router::analyze::program::Program;
use router::analyze::table_references::{CommonPlacement, referenced_tables};
use router::analyze::unknown_call::stored_calls;
use router::plan::Pin;
use sql::ddl::{CreateTable, Ddl};
use sql::shard_by::PartitionAction;
use sql::splice::Splices;
use tokio::time::Instant;

/// Runs a DDL statement once no other session is running DDL on its objects.
pub(crate) async fn run(session: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    session.client.statement.kind = Some("schema change");
    let cursor = run.cursor(&session.client);
    let Some(seconds) = sql::ddl::lock_wait_seconds(cursor) else {
        return run_with_retries(session, ddl, run).await;
    };
    // The timeout also bounds the wait for other proxies, which is never zero.
    let timeout = [("lock_wait_timeout".to_string(), seconds.max(1).to_string())];
    run_with_variables(session, &timeout.into(), async |session| {
        run_with_retries(session, ddl, run).await
    })
    .await
}

/// Runs the statement, and plans it again whenever it had to wait for a DDL lock.
async fn run_with_retries(session: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    let deadline = Instant::now() + requester(session).lock_wait_timeout();
    session.client.ddl = DdlState::default();
    let mut done = run_attempt(session, ddl, run).await;
    while done.is_err()
        && let Some(conflict) = session.client.ddl.conflict.take()
    {
        in_context(session, async |cx| {
            ddl::wait_for_conflict(cx, &conflict, deadline).await
        })
        .await?;
        let replanned = PlannedText::again(&session.worker, &session.client, run.text, run.lexed);
        let retry = replanned.in_place_of(run);
        session
            .client
            .authorize(retry.catalog, &retry.plan.privileges)?;
        let Plan::Ddl(planned) = &retry.plan.plan else {
            return done;
        };
        done = Box::pin(run_attempt(session, &planned.ddl, retry)).await;
    }
    if session.branches.locked().next().is_none() {
        Box::pin(
            session
                .worker
                .restore_undo_logs(run.catalog, &session.client.ddl.outdated_undo_logs),
        )
        .await;
    }
    done
}

/// Makes one attempt. If the statement must be retried, the reason is left in the session's DDL state.
async fn run_attempt(session: &mut Session, ddl: &Ddl, run: Run<'_>) -> ExecResult {
    check_sources(&session.client, ddl, run)?;
    if let Some(done) = temporary::run(session, ddl, run).await? {
        return Ok(done);
    }
    // The statement may have been admitted on the assumption that it targets temporary tables.
    session
        .client
        .authorize(run.catalog, &run.plan.privileges)?;
    if std::str::from_utf8(run.text).is_err() {
        return Err(DdlError::DdlNotUtf8.into());
    }
    check_syntax(session, ddl, run).await?;
    if session.branches.locked().next().is_some()
        && lock_tables::check_under_locks(session, ddl, run)?
    {
        return Ok(session.ok(run.more));
    }
    if let Some(done) = run_special(session, ddl, run).await {
        return done;
    }
    // DDL causes an implicit commit.
    control::commit_all(session).await?;
    session.branches.close_handlers();
    if let Ddl::CreateTable(t) = ddl
        && let Some(done) = Box::pin(create_select::run(session, t, run)).await
    {
        return done;
    }
    if let Ddl::CreateTable(t) = ddl
        && run.plan.flags.writes_user_variables
    {
        let owner = run.catalog.default_shard(
            t.table
                .database
                .as_deref()
                .or(session.client.database.name()),
        );
        let owner = owner.ok_or_else(router::plan::no_shards)?;
        let created = Box::pin(create_select_session::run(session, t, owner, run)).await;
        return created.unwrap_or_else(|| Err(WriteError::UserVariables.into()));
    }
    let has_query = matches!(ddl, Ddl::CreateTable(t) if t.query.is_some());
    if has_query {
        check_indirect_access(&session.worker, &session.client, run)?;
    }
    // A job must not use the database that it drops as its current database.
    let current = match ddl {
        Ddl::DropDatabase { name, .. } if run.catalog.databases.contains_key(name) => {
            session.client.database.take_if(name)
        }
        _ => None,
    };
    let done = run_statement(session, ddl, run).await;
    let response = done.inspect_err(|_| session.client.database.restore(current))?;
    if let Ddl::Routine(name) = ddl {
        Box::pin(account::revoke_on_dropped_routine(session, name, run)).await;
        Box::pin(enabled_events::record(session, name, run)).await;
    }
    Ok(response.send(session, run))
}

/// Plans a statement as if it ran now, and returns the plan as properties and their values. It changes
/// nothing, and is empty for statements that need no plan.
pub(crate) async fn explain(
    session: &mut Session,
    ddl: &Ddl,
    run: Run<'_>,
) -> Result<Vec<(String, String)>, ExecError> {
    if matches!(
        ddl,
        Ddl::CreateTable(CreateTable {
            temporary: true,
            ..
        }) | Ddl::DropTable {
            temporary: true,
            ..
        }
    ) {
        return Ok(Vec::new());
    }
    session
        .client
        .authorize(run.catalog, &run.plan.privileges)?;
    let requester = DdlRequester {
        is_dry_run: true,
        ..requester(session)
    };
    let text = text_of(&session.client, run);
    let (done, report) =
        run_for(session, requester, async |cx| ddl::run(cx, ddl, text).await).await;
    done?;
    Ok(report.explanation)
}

/// Refuses a query that reads a table that is still being created, which the shard itself would allow.
fn check_sources(client: &ClientState, ddl: &Ddl, run: Run<'_>) -> Result<(), ExecError> {
    let (target, query) = match ddl {
        Ddl::CreateTable(t) => (&t.table, t.query),
        Ddl::CreateView { view, query, .. } => (view, Some(*query)),
        _ => return Ok(()),
    };
    let tokens = query
        .and_then(|at| run.lexed.tokens.get(at..))
        .unwrap_or_default();
    match referenced_tables(run.catalog, client.database.name(), run.text, tokens).pending {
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
fn check_indirect_access(
    worker: &Worker,
    client: &ClientState,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let database = client.database.name();
    let names = referenced_tables(run.catalog, database, run.text, &run.lexed.tokens);
    let mut calls = stored_calls(run.text, &run.lexed.tokens, worker.flavor.get());
    let is_indirect = calls.next().is_some() || names.tables.iter().any(|t| t.is_view());
    if is_indirect && !client.privileges(run.catalog)?.ddl_implies_row_access() {
        Err(DdlError::SelectNeedsPrivileges.into())
    } else {
        Ok(())
    }
}

/// Error codes with which the server's parser rejects a statement: syntax errors, a duplicate name, an
/// unknown character set, or (on MariaDB) an unknown type.
const PARSE_ERROR_CODES: [u16; 5] = [
    ER_PARSE_ERROR,
    ER_SYNTAX_ERROR,
    ER_NONUNIQ_TABLE,
    ER_UNKNOWN_CHARACTER_SET,
    ER_UNKNOWN_DATA_TYPE,
];

/// Checks the syntax on a shard if a transaction is open: a parse error must not cause an implicit commit.
async fn check_syntax(session: &mut Session, ddl: &Ddl, run: Run<'_>) -> Result<(), ExecError> {
    let Some(shard) = session.branches.iter().find(|b| b.open).map(|b| b.shard) else {
        return Ok(());
    };
    let cursor = run.cursor(&session.client);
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
    let branch = session.acquire(shard, UserVariables::Unused);
    let conn = branch.await?.conn()?;
    match conn.prepare(&text).await? {
        Ok(prepared) => conn.queue_close(prepared.id),
        Err(err) if PARSE_ERROR_CODES.contains(&err.code) => return Err(ExecError::Server(err)),
        Err(_) => {}
    }
    Ok(())
}

/// Runs the kinds of DDL that have their own execution path; `None` if the statement runs as a regular job.
async fn run_special(session: &mut Session, ddl: &Ddl, run: Run<'_>) -> Option<ExecResult> {
    match ddl {
        Ddl::CreateTable(t) if t.temporary => Some(temporary_table(session, t, run).await),
        Ddl::DropTable {
            temporary: true, ..
        } => Some(on_database_shard(session, run).await),
        Ddl::Maintain(tables) => Some(maintenance::run(session, tables, run).await),
        _ => None,
    }
}

async fn on_database_shard(session: &mut Session, run: Run<'_>) -> ExecResult {
    let shard = default_shard(&session.client, &session.branches, run.catalog)?;
    leased::run(session, shard, None, run).await
}

/// Creates a temporary table, which pins its connection to the session.
async fn temporary_table(session: &mut Session, table: &CreateTable, run: Run<'_>) -> ExecResult {
    let database = session.client.database.name();
    let names = referenced_tables(run.catalog, database, run.text, &run.lexed.tokens);
    let owner = default_shard(&session.client, &session.branches, run.catalog)?;
    Program::new(run.text, &run.lexed.tokens).check_temporary_locks(run.catalog, database)?;
    match names.common_placement() {
        CommonPlacement::NoTables | CommonPlacement::Reference => {}
        CommonPlacement::OneShard(shard) if shard == owner => {}
        // The source table's definition is available on this shard.
        _ if table.like.is_some() && names.tables.iter().all(|t| is_on(t, owner)) => {}
        _ => {
            temporary::check_name(session, table, owner)?;
            let created = Box::pin(create_select::run_temporary(session, table, owner, run)).await;
            return created.unwrap_or_else(|| Err(DdlError::TemporaryTableShard.into()));
        }
    }
    temporary::check_name(session, table, owner)?;
    leased::run(session, owner, Some(Pin::TemporaryTables), run).await
}

fn is_on(table: &Table, shard: ShardId) -> bool {
    match &table.placement {
        Placement::Sharded(s) => s.shards().contains(&shard),
        Placement::Single(s) => *s == shard,
        Placement::Reference => true,
        Placement::View(_) => false,
    }
}
