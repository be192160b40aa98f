//! Copies user variables that a statement may have assigned into the session, so that they follow it to later
//! connections.

use crate::exec::Run;
use crate::session::client_state::ClientState;
use crate::session::setting_checks::{SETTINGS_BYTES_MAX, check_size};
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::ShardId;
use shard::commands::variable_literals::{VariableValue, user_variables, user_variables_within};
use shard::{ServerConn, ShardError};
use sql::TokenKind;

/// Returns the names of the user variables in a statement.
pub(crate) fn names_in(run: Run<'_>) -> Vec<String> {
    let tokens = run.lexed.tokens.iter();
    let variables = tokens.filter(|t| t.kind == TokenKind::UserVar);
    let name = |t: &sql::Token| sql::user_variable::user_variable_name(run.text.get(t.range())?);
    let mut names: Vec<String> = variables.filter_map(name).collect();
    names.sort();
    names.dedup();
    names
}

/// Copies the named variables from the session's connection to a shard.
pub(crate) async fn sync(
    session: &mut Session,
    shard: ShardId,
    names: &[String],
) -> Result<(), ExecError> {
    let branch = session.branches.held(shard)?;
    match user_variables_within(branch.conn()?, names, SETTINGS_BYTES_MAX).await {
        Ok(Some(readings)) => store(session, shard, readings),
        Ok(None) => {
            branch.pins.local_variables = true;
            Ok(())
        }
        Err(e) => {
            branch.lease.discard();
            // The client already has its response, and its next statement must not see the old values.
            session.client.release = true;
            Err(e.into())
        }
    }
}

/// Like [`sync`], for a connection that the session holds for one statement only.
pub(crate) async fn sync_from(
    worker: &Worker,
    client: &mut ClientState,
    conn: &mut ServerConn,
    names: &[String],
) -> Result<(), ExecError> {
    let readings = user_variables(conn, names).await?;
    let mut session = (*client.settings.all).clone();
    let mut on_conn = (*conn.settings).clone();
    for (name, value) in &readings {
        on_conn.set(name, value);
        if value != "NULL" || session.get(name).is_some() {
            session.set(name, value);
        }
    }
    check_size(&session)?;
    conn.settings = worker.intern(on_conn);
    client.settings.put(worker, session);
    Ok(())
}

/// Copies all user variables, since stored code may have assigned any of them.
pub(crate) async fn sync_all(session: &mut Session, shard: ShardId) -> Result<(), ExecError> {
    let mariadb = session.worker.flavor.get().mariadb;
    let branch = session.branches.held(shard)?;
    let conn = branch.conn()?;
    match conn.user_variable_names(mariadb).await {
        Ok(Some(names)) => sync(session, shard, &names).await,
        // The server cannot list the variables, so only this connection has them.
        Ok(None) | Err(ShardError::Server { .. }) => {
            branch.pins.local_variables = true;
            Ok(())
        }
        Err(e) => Err(session.branches.abort(e).await),
    }
}

/// Records the values for both the session and the connection. If they exceed the session's size limit, they
/// stay on the connection, which is pinned.
fn store(
    session: &mut Session,
    shard: ShardId,
    readings: Vec<VariableValue>,
) -> Result<(), ExecError> {
    let mut settings = (*session.client.settings.all).clone();
    let mut changed = false;
    // A statement that uses no variables runs without them, so a NULL left by an earlier session is not a
    // value.
    let previous = session.branches.held(shard)?.conn()?.settings.clone();
    let is_leftover = |name: &str| previous.get(name).is_none_or(|v| v == "NULL");
    for (name, value) in &readings {
        let nothing = value == "NULL" && (settings.get(name).is_none() || is_leftover(name));
        if !nothing && settings.get(name) != Some(value) {
            settings.set(name, value);
            changed = true;
        }
    }
    let branch = session.branches.held(shard)?;
    if check_size(&settings).is_err() {
        branch.pins.local_variables = true;
        return Ok(());
    }
    let conn = branch.conn()?;
    let mut on_conn = (*conn.settings).clone();
    readings
        .iter()
        .for_each(|(name, value)| on_conn.set(name, value));
    conn.settings = session.worker.intern(on_conn);
    if changed {
        session.client.settings.put(&session.worker, settings);
    }
    Ok(())
}
