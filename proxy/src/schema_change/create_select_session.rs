//! CREATE TABLE ... SELECT whose query must run on the session's own connection, because it reads temporary
//! tables or assigns user variables. That connection may not create permanent tables, so the statement runs
//! there once into a temporary table, whose definition and rows are then copied.

use super::context::DdlResponse;
use super::create_select::{
    create_pending, is_single_shard, permanent_definition_settings, split_statement,
};
use super::{full_name, pending_table};
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::session_state::statement_variables::run_with_variables;
use crate::exec::session_state::user_variables;
use crate::exec::transaction::control;
use crate::session::client_state::ClientState;
use crate::session::diagnostics;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::{ShardId, TableName};
use router::plan::ddl::check::check_definition;
use router::plan::ddl::text::NewTable;
use sql::Op;
use sql::ddl::CreateTable;
use sql::ident::{quote_names, quote_qualified};
use wire::reply::OkPacket;

/// The name of the intermediate temporary table.
const INTERIM: &str = "__shardwright_new";

/// Runs the statement on the session's connection to shard `owner`. Returns `None` unless the new table and
/// all source tables are on that shard.
pub(crate) async fn run(
    session: &mut Session,
    table: &CreateTable,
    owner: ShardId,
    run: Run<'_>,
) -> Option<ExecResult> {
    let (parts, at) = split_statement(session, table, run)?;
    let name = &parts.name;
    if run.catalog.default_shard(Some(&name.database)) != Some(owner)
        || run.catalog.tables.contains_key(name)
        || !is_single_shard(&session.client, table, name, at, run)
        || run.plan.flags.uses_session_values()
        || run.plan.flags.named_locks
        || session.branches.locked().next().is_some()
    {
        return None;
    }
    let text = parts.splittable_text(run);
    let settings = permanent_definition_settings(&session.client);
    let run = Run { text: &text, ..run };
    let interim = quote_qualified(&name.database, INTERIM);
    let new = NewTable {
        temporary: true,
        ..NewTable::default()
    };
    let text = new.text(&interim, behind_name(&session.client, run)?);
    let create = async |session: &mut Session| {
        check_definition(run.text, &run.lexed.tokens, false)?;
        control::commit_all(session).await?;
        let ran = run_query(session, owner, &text, run).await;
        let response = ran.map_err(|stop| parts.map_error(stop, run))?;
        let insert_id = session
            .branches
            .held(owner)?
            .conn()?
            .last_insert_id()
            .await?;
        let copied = copy(session, table, owner, &interim, run).await;
        session
            .branches
            .held(owner)?
            .idle_conn()?
            .drop_temporary_tables(&[interim])
            .await?;
        control::commit_all(session).await?;
        copied.map(|_| Outcome {
            insert_id,
            ..response.send(session, run)
        })
    };
    Some(run_with_variables(session, &settings, create).await)
}

/// Returns the text that follows the name of the new table.
fn behind_name<'t>(client: &ClientState, run: Run<'t>) -> Option<&'t str> {
    let mut c = run.cursor(client);
    while !c.eat("TABLE") {
        c.next()?;
    }
    c.eat_all(&["IF", "NOT", "EXISTS"]);
    c.name()?;
    if c.eat_op(Op::Dot) {
        c.name()?;
    }
    let end = run.lexed.tokens.get(c.index - 1)?.end as usize;
    std::str::from_utf8(&run.text[end..]).ok()
}

async fn run_query(
    session: &mut Session,
    owner: ShardId,
    text: &str,
    run: Run<'_>,
) -> Result<DdlResponse, ExecError> {
    let branch = session
        .branches
        .acquire(
            &session.worker,
            &session.client,
            owner,
            UserVariables::Needed,
        )
        .await?;
    branch.pins.temporary_tables = true;
    branch
        .conn()?
        .plan_last_insert_id(session.client.last.insert_id);
    let ok = leased::run_command(session, owner, async |conn| conn.run_logged(text).await)
        .await
        .map(|a| a.ok.unwrap_or_default());
    let notes = diagnostics::fetch(session.branches.held(owner)?.idle_conn()?).await?;
    user_variables::sync(session, owner, &user_variables::names_in(run)).await?;
    let ok = ok?;
    let ok = OkPacket {
        affected_rows: ok.affected_rows,
        last_insert_id: ok.last_insert_id,
        info: ok.info,
        ..OkPacket::default()
    };
    Ok(DdlResponse { ok, notes })
}

/// Creates the new table with the definition and rows of the temporary table.
async fn copy(
    session: &mut Session,
    create_table: &CreateTable,
    owner: ShardId,
    interim: &str,
    run: Run<'_>,
) -> ExecResult {
    let source = TableName::new(
        full_name(&session.client, &create_table.table)?.database,
        INTERIM,
    );
    let conn = session.branches.held(owner)?.conn()?;
    let definition = schema::exact_definition::definition(conn, &source).await?;
    let table = create_table.table.quoted();
    let definition = schema::for_mode(
        schema::show_create::table_body(&definition),
        session.client.settings.mode,
    );
    let pending =
        create_pending(session, &NewTable::default().text(&table, &definition), run).await?;
    let columns = pending.table().definition.columns.iter();
    let stored = quote_names(columns.filter(|c| c.generated.is_none()).map(|c| &c.name));
    let rows = async |session: &mut Session| {
        let copied = leased::run_command(session, owner, async |conn| {
            conn.copy_rows(interim, &table, &stored).await
        });
        if let Err(e) = copied.await {
            session.check_after_error(&[owner]).await;
            return Err(e.into());
        }
        // With autocommit off, the copy has started a transaction.
        session.branches.release_idle();
        Ok(Outcome::quiet())
    };
    pending_table::fill(session, pending, rows).await
}
