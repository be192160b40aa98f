//! Runs a SET on a server connection and reads the variables back.

use super::assignments::ServerSet;
use crate::exec::backend::leased;
use crate::exec::session_state::{state_changes, user_variables};
use crate::exec::{Run, any_shard, default_shard, or_any_available, shard_without_tables};
use crate::session::diagnostics::{Diagnostics, with_warnings};
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use catalog::{Catalog, ShardId};
use errors::SettingError;
use router::{Operator, Plan, PlannedStatement, RouteContext, SessionFacts};
use shard::commands::variable_literals::{VariableValue, system_variables, user_variables};
use shard::{ServerConn, ShardError};
use wire::reply::ErrPacket;

/// The result of a SET on a server.
pub(super) struct SetResult {
    /// The shard that ran it.
    pub shard: ShardId,
    /// The resulting system variables.
    pub system: Vec<VariableValue>,
    /// The resulting user variables.
    pub user: Vec<VariableValue>,
    pub warnings: Diagnostics,
    /// The value of LAST_INSERT_ID(), if the SET may have changed it.
    insert_id: Option<u64>,
    /// The session state changes that the server reported.
    state: Vec<u8>,
}

/// Runs the SET on a connection with the session's settings, and reads back every variable that it names. A
/// SET that the server refuses changes no setting.
pub(super) async fn run(
    session: &mut Session,
    set: &ServerSet,
    run: Run<'_>,
) -> Result<SetResult, ExecError> {
    let flags = run.plan.flags;
    let shard = shard_for(session, set)?.ok_or(SettingError::CrossShardSet)?;
    let branch = session
        .branches
        .acquire(
            &session.worker,
            &session.client,
            shard,
            UserVariables::Needed,
        )
        .await?;
    if flags.named_locks {
        branch.pins.named_locks = true;
    }
    if flags.last_insert_id {
        branch
            .conn()?
            .plan_last_insert_id(session.client.last.insert_id);
    }
    // The SET may wait for a lock, or sleep.
    let work = async |conn: &mut ServerConn| {
        if flags.stored_code || flags.sequences {
            conn.expect_logged_commit();
        }
        exchange(conn, shard, set, flags.sets_last_insert_id).await
    };
    match leased::run_command(session, shard, work).await {
        Ok(Ok(done)) => {
            session.client.last.insert_id = done.insert_id.unwrap_or(session.client.last.insert_id);
            if flags.stored_code {
                session.branches.held(shard)?.conn()?.note_possible_locks();
                // A stored function may have set other variables too.
                state_changes::sync_variables(session, shard, &done.state).await?;
                user_variables::sync_all(session, shard).await?;
            }
            Ok(done)
        }
        Ok(Err(err)) => {
            // All values are evaluated before any is refused.
            if flags.stored_code {
                state_changes::sync_variables(session, shard, &[]).await?;
                user_variables::sync_all(session, shard).await?;
            } else if !set.user.is_empty() {
                user_variables::sync(session, shard, &set.user).await?;
            }
            let branch = session.branches.held(shard)?;
            if branch.pins.is_empty() && !branch.open {
                // Part of the SET may have taken effect.
                branch.lease.discard();
            }
            session.check_after_error(&[shard]).await;
            Err(ExecError::Server(err))
        }
        Err(e) => Err(session.branches.abort(e).await),
    }
}

async fn exchange(
    conn: &mut ServerConn,
    shard: ShardId,
    set: &ServerSet,
    sets_insert_id: bool,
) -> Result<Result<SetResult, ErrPacket>, ShardError> {
    let result = conn.assign(&set.assignments).await?;
    if let Some(err) = result.err {
        return Ok(Err(err));
    }
    let (ok, warnings) = with_warnings(conn, result.ok).await?;
    let mut insert_id = None;
    if sets_insert_id || set.system.iter().any(|name| is_insert_id(name)) {
        insert_id = conn.last_insert_id().await?;
    }
    let system: Vec<String> = set
        .system
        .iter()
        .filter(|n| !is_insert_id(n))
        .cloned()
        .collect();
    let mut system = system_variables(conn, &system).await?;
    if let Some((_, time)) = system.iter_mut().find(|(name, _)| name == "timestamp") {
        // Any value that evaluates to 0 leaves the clock running.
        *time = conn.clock().await?;
    }
    let done = SetResult {
        shard,
        system,
        user: user_variables(conn, &set.user).await?,
        warnings,
        insert_id,
        state: ok.session_state,
    };
    // Everything that changed has been read back.
    conn.mark_state_known();
    Ok(Ok(done))
}

/// Returns true for the aliases of LAST_INSERT_ID(), which is session state and not a setting.
pub(super) fn is_insert_id(name: &str) -> bool {
    matches!(name, "last_insert_id" | "identity")
}

/// Returns a shard that the session is connected to, or else an available one.
pub(super) fn connected_shard(session: &Session, catalog: &Catalog) -> Result<ShardId, ExecError> {
    match session.branches.iter().next() {
        Some(branch) => Ok(branch.shard),
        None => Ok(or_any_available(
            session,
            catalog,
            default_shard(&session.client, &session.branches, catalog)?,
        )),
    }
}

/// Returns a shard that can evaluate the values: the one with the tables they read, or one that the session
/// is connected to. `None` if no single shard has all the rows.
pub(super) fn shard_for(session: &Session, set: &ServerSet) -> Result<Option<ShardId>, ExecError> {
    let catalog = session.worker.catalog();
    if set.expressions.is_empty() {
        return connected_shard(session, &catalog).map(Some);
    }
    let mut select = b"SELECT ".to_vec();
    select.extend_from_slice(&set.expressions.join(&b", "[..]));
    let lexed = session.lex(&select)?;
    let planned = PlannedStatement::of(
        session.client.plan_context(&session.worker, &catalog),
        &select,
        &lexed,
    );
    session.client.authorize(&catalog, &planned.privileges)?;
    let args = session
        .client
        .args(&session.worker.text_keys, &select, &lexed.tokens, &[]);
    let operator = match &planned.plan {
        Plan::Query(f) if !f.schema_edits(&catalog, &args).is_empty() => return Ok(None),
        Plan::Query(f) => f.route(&RouteContext {
            catalog: &catalog,
            args,
            session: SessionFacts::default(),
        })?,
        Plan::Temporary(t) => return Err(t.refusal.clone().into()),
        Plan::Refuse(r) => return Err(r.clone().into()),
        _ => Operator::Any,
    };
    match (operator, &planned.plan) {
        (Operator::One(shard), Plan::Query(f)) if f.tables.is_empty() => {
            Ok(Some(shard_without_tables(session, &catalog, f, shard)))
        }
        (Operator::One(shard), _) => Ok(Some(shard)),
        (Operator::Any, _) => Ok(Some(any_shard(session, &catalog))),
        _ => Ok(None),
    }
}
