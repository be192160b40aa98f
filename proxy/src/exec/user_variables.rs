//! User variables after a statement that may have assigned some: the session takes them over, so that they
//! follow it to whatever connection comes next.

use super::Run;
use crate::session::allowed::{SETTINGS_BYTES_MAX, check_size};
use crate::session::client_state::ClientState;
use crate::session::{Session, Stop};
use crate::worker::Worker;
use catalog::ShardId;
use shard::verbs::read_back::{VariableValue, user_variables, user_variables_within};
use shard::{ServerConn, ShardError};
use sql::TokenKind;

/// The names of the user variables in a statement.
pub(crate) fn named(run: Run<'_>) -> Vec<String> {
    let tokens = run.lexed.tokens.iter();
    let variables = tokens.filter(|t| t.kind == TokenKind::UserVar);
    let name = |t: &sql::Token| sql::user_variable::user_variable_name(run.text.get(t.range())?);
    let mut names: Vec<String> = variables.filter_map(name).collect();
    names.sort();
    names.dedup();
    names
}

/// Takes over those with these names, as the connection to a shard has them.
pub(crate) async fn take_over(
    s: &mut Session,
    shard: ShardId,
    names: &[String],
) -> Result<(), Stop> {
    let branch = s.branches.held(shard)?;
    match user_variables_within(branch.conn()?, names, SETTINGS_BYTES_MAX).await {
        Ok(Some(readings)) => keep(s, shard, readings),
        Ok(None) => {
            branch.pins.variables_apart = true;
            Ok(())
        }
        Err(e) => {
            branch.lease.discard();
            // The client has its answer, and its next statement must not find the old values.
            s.client.release = true;
            Err(e.into())
        }
    }
}

/// The same from a connection that the session has for one statement.
pub(crate) async fn take_from(
    (worker, client): (&Worker, &mut ClientState),
    conn: &mut ServerConn,
    names: &[String],
) -> Result<(), Stop> {
    let readings = user_variables(conn, names).await?;
    let (mut session, mut there) = ((*client.settings.all).clone(), (*conn.settings).clone());
    for (name, value) in &readings {
        there.set(name, value);
        if value != "NULL" || session.get(name).is_some() {
            session.set(name, value);
        }
    }
    check_size(&session)?;
    conn.settings = worker.intern(there);
    client.settings.put(worker, session);
    Ok(())
}

/// Takes over all of them: stored code assigned them, if anybody did.
pub(super) async fn take_over_all(s: &mut Session, shard: ShardId) -> Result<(), Stop> {
    let mariadb = s.worker.flavor.get().mariadb;
    let branch = s.branches.held(shard)?;
    let conn = branch.conn()?;
    match conn.user_variable_names(mariadb).await {
        Ok(Some(names)) => take_over(s, shard, &names).await,
        // The server does not say: only this connection knows them.
        Ok(None) | Err(ShardError::Server { .. }) => {
            branch.pins.variables_apart = true;
            Ok(())
        }
        Err(e) => Err(s.branches.abort(e).await),
    }
}

/// The session and the connection both have them from here on. More than a session may have stays where it
/// is, with its connection.
fn keep(s: &mut Session, shard: ShardId, readings: Vec<VariableValue>) -> Result<(), Stop> {
    let (mut session, mut changed) = ((*s.client.settings.all).clone(), false);
    // A statement that uses none runs without them: what an earlier session left as NULL is no value then.
    let brought = s.branches.held(shard)?.conn()?.settings.clone();
    let is_left = |name: &str| brought.get(name).is_none_or(|v| v == "NULL");
    for (name, value) in &readings {
        let nothing = value == "NULL" && (session.get(name).is_none() || is_left(name));
        if !nothing && session.get(name) != Some(value) {
            session.set(name, value);
            changed = true;
        }
    }
    let branch = s.branches.held(shard)?;
    if check_size(&session).is_err() {
        branch.pins.variables_apart = true;
        return Ok(());
    }
    let conn = branch.conn()?;
    let mut there = (*conn.settings).clone();
    readings
        .iter()
        .for_each(|(name, value)| there.set(name, value));
    conn.settings = s.worker.intern(there);
    if changed {
        s.client.settings.put(&s.worker, session);
    }
    Ok(())
}
