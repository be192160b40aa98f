//! SQL PREPARE statements that no single server connection can hold: cross-shard statements, statements that
//! the proxy handles itself, and those that use session values. The session stores the text, and EXECUTE runs
//! it as if the client had sent it.

use super::parameter_conversion;
use crate::exec::backend::leased;
use crate::exec::dispatch::admission::Executor;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::dispatch::prepare_metadata;
use crate::exec::session_state::prepare_context;
use crate::exec::{Run, default_shard};
use crate::session::client_state::ClientState;
use crate::session::prepared_statements::PreparedText;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Session};
use catalog::ShardId;
use errors::PrepareError;
use router::{Local, Plan};
use shard::ServerConn;
use sql::cursor::Cursor;
use sql::parameters::{self, ParameterValue, UsingArgument};
use sql::{Lexed, TokenKind};
use wire::reply::OkPacket;

/// Stores a statement under `name`, after a shard has validated its tables and columns.
pub(super) async fn store(
    session: &mut Session,
    name: String,
    text: PreparedText,
    run: Run<'_>,
) -> ExecResult {
    let planned = PlannedText::new(session, run.catalog, text.text.as_bytes())?;
    let inner = planned.in_place_of(run);
    check_single_statement(inner)?;
    prepare_metadata::describe(session, inner).await?;
    session.client.statements.texts.insert(name, text.clone());
    let ok = OkPacket {
        info: b"Statement prepared".to_vec(),
        ..OkPacket::default()
    };
    Ok(session.ok_with(ok, run.more))
}

/// Runs `EXECUTE name [USING ...]` with the database and SQL modes that were current at PREPARE.
pub(super) async fn execute(
    session: &mut Session,
    known: &PreparedText,
    run: Run<'_>,
    statement: impl Executor,
) -> ExecResult {
    const USING_TOKEN: usize = 2;
    let text = known.text.as_bytes();
    let mut values = using_values(session, text, USING_TOKEN, run).await?;
    prepare_context::with_prepare_settings(session, text, &known.settings, async |session| {
        let current = std::mem::replace(&mut session.client.database, known.database.clone());
        let uses = std::cell::Cell::new(false);
        let execute_and_track = async |session: &mut Session, run: Run<'_>| {
            uses.set(matches!(&run.plan.plan, Plan::Local(l) if matches!(**l, Local::Use(_))));
            statement(session, run).await
        };
        let refusal = |place| PrepareError::ParameterPosition { place };
        let fitted = parameter_conversion::fit(session, text, &mut values, run, refusal);
        let done = match Box::pin(fitted).await {
            Ok(()) => run_with(session, text, &values, run, execute_and_track).await,
            Err(stop) => Err(stop),
        };
        if !(uses.get() && done.is_ok()) {
            session.client.database = current;
        }
        done
    })
    .await
}

/// Runs a statement with these values substituted for its `?` placeholders.
pub(super) async fn run_with(
    session: &mut Session,
    text: &[u8],
    values: &[ParameterValue],
    run: Run<'_>,
    statement: impl Executor,
) -> ExecResult {
    let mode = session.client.settings.mode;
    let flavor = session.worker.flavor.get();
    let tokens = session.lex(text)?.tokens;
    if tokens.iter().filter(|t| t.kind == TokenKind::Param).count() != values.len() {
        return Err(PrepareError::WrongValues.into());
    }
    let text = parameters::substitute(text, &tokens, mode, flavor, values);
    let text = text.map_err(|place| PrepareError::ParameterPosition { place })?;
    let planned = PlannedText::current(session, &text)?;
    let inner = planned.in_place_of(run);
    check_single_statement(inner)?;
    Box::pin(statement(session, inner)).await
}

/// Refuses multiple statements in one text, and nested dynamic SQL.
fn check_single_statement(run: Run<'_>) -> Result<(), ExecError> {
    let is_single = sql::split::statements(run.text, &run.lexed.tokens).len() == 1;
    let is_nested = matches!(&run.plan.plan, Plan::Local(l) if matches!(
        **l,
        Local::ExecuteImmediate(_) | Local::Prepare(_) | Local::ExecutePrepared
    ));
    if is_nested || !is_single || run.bound.is_some() {
        Err(PrepareError::NestedDynamic.into())
    } else {
        Ok(())
    }
}

/// Evaluates the optional USING clause at token `at` into parameter values for `text`.
pub(super) async fn using_values(
    session: &mut Session,
    text: &[u8],
    at: usize,
    run: Run<'_>,
) -> Result<Vec<ParameterValue>, ExecError> {
    let mode = session.client.settings.mode;
    let flavor = session.worker.flavor.get();
    let is_call = Lexed::new(text, mode, flavor)
        .is_ok_and(|l| Cursor::new(text, &l.tokens, mode).is_word("CALL"));
    let cursor = Cursor::new(run.text, &run.lexed.tokens, mode).at(at);
    let given = parameters::parse_using(cursor).ok_or(PrepareError::DynamicSqlExpression)?;
    let mut values = Vec::with_capacity(given.len());
    for given in given {
        values.push(match given {
            UsingArgument::Value(value) => value,
            // The variable may be an OUT parameter.
            UsingArgument::Variable(name) if is_call => ParameterValue::Literal(name.to_vec()),
            UsingArgument::Variable(name) => {
                value_of(session, &String::from_utf8_lossy(name), run).await?
            }
        });
    }
    values
        .iter()
        .try_for_each(|value| check_charset_safe(&session.client, value))?;
    Ok(values)
}

/// Refuses a string that would not survive as a literal: a quote or backslash could be the second byte of a
/// character, or the client's character set could lack characters that the connection's has.
fn check_charset_safe(client: &ClientState, value: &ParameterValue) -> Result<(), PrepareError> {
    let (ParameterValue::Text(bytes) | ParameterValue::Bytes(bytes)) = value else {
        return Ok(());
    };
    let charset = client.settings.all.client_charset();
    let is_text = matches!(value, ParameterValue::Text(_));
    let may_have_lost = is_text && charset != "utf8mb4" && bytes.contains(&b'?');
    if may_have_lost || !bytes.is_ascii() && !wire::charset::is_ascii_safe(charset) {
        Err(PrepareError::ParameterPosition {
            place: "that contains non-ASCII characters or `?` in this character set",
        })
    } else {
        Ok(())
    }
}

/// Reads the value of a user variable; `name` includes the `@`.
pub(super) async fn value_of(
    session: &mut Session,
    name: &str,
    run: Run<'_>,
) -> Result<ParameterValue, ExecError> {
    let shard = shard_with_variables(session, run).await?;
    let charset = session.client.settings.all.client_charset().to_string();
    let read = async |conn: &mut ServerConn| conn.parameter_in_variable(name, &charset).await;
    Ok(leased::run_command(session, shard, read).await?)
}

/// Acquires a connection that has the session's user variables, and returns its shard.
pub(super) async fn shard_with_variables(
    session: &mut Session,
    run: Run<'_>,
) -> Result<ShardId, ExecError> {
    let pinned = session.branches.iter().find(|b| !b.pins.is_empty());
    let shard = match pinned {
        // Variables assigned inside a statement exist only on that connection.
        Some(branch) => branch.shard,
        None => default_shard(&session.client, &session.branches, run.catalog)?,
    };
    session
        .acquire_to_read(shard, UserVariables::Needed)
        .await?;
    Ok(shard)
}
