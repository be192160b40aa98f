//! A statement on one shard, on a connection leased for it: queued, relayed, learned from.

use super::bound::statement_key;
use super::cursor::{close_cursor, note_cursor};
use super::relay::{RelayEnd, RelayError, RelayOptions, relay};
use super::request::Request;
use super::{Run, session_values, state_changed, user_variables};
use crate::metrics::count;
use crate::session::outcome::{Conditions, Path};
use crate::session::transaction::Transaction;
use crate::session::waiting::{Ending, spawn_kill, unless_ended};
use crate::session::{Done, Outcome, Session, Stop, diagnostics};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::{AvailabilityError, WriteError};
use router::plan::Pin;
use router::stored_function::StoredCalls;
use router::{Plan, Traits};
use shard::ShardError;
use shard::conn::ServerAnswer;
use std::time::Instant;
use wire::caps::{
    CLIENT_LOCAL_FILES, SERVER_STATUS_CURSOR_EXISTS, SERVER_STATUS_IN_TRANS,
    SERVER_STATUS_IN_TRANS_READONLY,
};
use wire::framer::Expect;
use wire::reply::ErrPacket;
use wire::resultset::ResultSet;

/// ER_ERROR_DURING_COMMIT, which other statements give too.
const DURING_COMMIT: u16 = 1180;

/// Runs the statement as it is, or with the session's values in place of its functions. `pin` says why the
/// connection stays with the session.
pub(crate) async fn run(s: &mut Session, shard: ShardId, pin: Option<Pin>, run: Run<'_>) -> Done {
    let request = request(s, run);
    run_request(s, shard, (request, pin, run.plan.traits), run).await
}

/// Exchanges a request that changes rows in place of the statement; the session has what it assigns.
pub(crate) async fn write(
    s: &mut Session,
    shard: ShardId,
    (request, options): (&Request, RelayOptions),
    run: Run<'_>,
) -> Result<(Outcome, Answered), Stop> {
    let mut traits = run.plan.traits;
    let writes = std::mem::take(&mut traits.writes_user_variables);
    let done = exchange(s, shard, request, traits, options).await?;
    if writes && !traits.stored_code {
        Box::pin(take_assigned(s, shard, run)).await?;
    }
    Ok(done)
}

/// Also behind an error: what a statement has assigned by then stays.
async fn take_assigned(s: &mut Session, shard: ShardId, run: Run<'_>) -> Result<(), Stop> {
    let in_transaction = s.branches.in_transaction();
    let names = user_variables::named(run);
    let taken = user_variables::take_over(s, shard, &names).await;
    after_answer(s, in_transaction, taken).map(drop)
}

/// The same as [`run`] for a request that stands for the statement, and asks this of its connection.
pub(crate) async fn run_request(
    s: &mut Session,
    shard: ShardId,
    (request, pin, mut traits): (Request, Option<Pin>, Traits),
    run: Run<'_>,
) -> Done {
    check_local_file(s, run)?;
    (traits.session_values, traits.diagnostics) = (false, false);
    // LOAD DATA assigns what it lists.
    let loads = traits.loads && traits.reads_user_variables;
    let writes = std::mem::take(&mut traits.writes_user_variables) || loads;
    let assigned = writes && !traits.stored_code;
    let keeps_id = traits.gives_id && leaves_last_insert_id(s, &request, run);
    if keeps_id {
        (traits.gives_id, traits.last_insert_id) = (false, false);
    }
    if let Some(pin) = pin {
        // Pinned before the answer, or the connection would be given back with it.
        let acquired = s.branches.acquire(&s.worker, &s.client, shard, false);
        acquired.await?.pins.add(pin);
    }
    let options = RelayOptions {
        status_set: run.more,
        explained: !traits.stored_code
            && (pin.is_some() || matches!(run.plan.plan, Plan::Local(_) | Plan::Ddl(_))),
        ..Default::default()
    };
    match run.bound.filter(|_| run.wants_cursor()) {
        None => {
            let (mut outcome, end) = exchange(s, shard, &request, traits, options).await?;
            outcome.insert_id = outcome.insert_id.filter(|_| !keeps_id);
            if outcome.error.is_none() {
                run.plan
                    .eligibility
                    .ran_alone(end.micros, end.bytes, end.warnings);
            }
            if assigned {
                Box::pin(take_assigned(s, shard, run)).await?;
            }
            Ok(outcome)
        }
        Some(bound) => {
            close_cursor(s, bound.statement);
            let variables = traits.reads_user_variables || traits.stored_code;
            let (worker, client) = (&s.worker, &s.client);
            let acquired = s.branches.acquire_to_read(worker, client, shard, variables);
            let pins = &mut acquired.await?.pins;
            pins.cursor = true;
            // Rows that are fetched later may assign more.
            pins.user_variables |= assigned;
            let options = RelayOptions {
                expect: Expect::Cursor,
                ..options
            };
            let (outcome, end) = exchange(s, shard, &request, traits, options).await?;
            let open = outcome.error.is_none() && end.status & SERVER_STATUS_CURSOR_EXISTS != 0;
            let uses = open.then(|| run.uses_catalog(s));
            note_cursor(s, bound, shard, uses)?;
            Ok(outcome)
        }
    }
}

/// True if the values of an INSERT show that the server makes no id, which spares a trip to ask it.
fn leaves_last_insert_id(s: &Session, request: &Request, run: Run<'_>) -> bool {
    // A temporary table may stand for the one that was planned with; a bulk has other rows than the first.
    let is_as_planned = s.branches.iter().all(|b| b.pins.is_empty());
    let is_one = !matches!(request, Request::Bulk(_)) && !run.wants_cursor();
    let args = run.route_context(s).args;
    is_as_planned && is_one && run.plan.given_ids.leave_last_insert_id(&args)
}

/// A client that did not offer to send files is never asked for one.
pub(super) fn check_local_file(s: &Session, run: Run<'_>) -> Result<(), Stop> {
    if !run.plan.traits.loads_local_file || s.io.capabilities & CLIENT_LOCAL_FILES != 0 {
        return Ok(());
    }
    Err(match s.worker.flavor.get().mariadb {
        true => WriteError::LocalInfile.into(),
        false => WriteError::LocalData.into(),
    })
}

/// The statement as it is, or with the session's values in place of its functions.
pub(crate) fn request(s: &Session, run: Run<'_>) -> Request {
    // DATABASE() is one where connections are in no database, or cannot leave one.
    let database = &s.client.database;
    let may_be_in_one = database.name().is_none() && !s.branches.are_unused();
    if !run.plan.traits.of_session() && database.unlike_servers().is_none() && !may_be_in_one {
        return run.request();
    }
    let text = session_values::replace(s, run.text, &run.lexed.tokens);
    request_with(s, run, text)
}

/// Another text with the statement's parameters.
pub(super) fn request_with(s: &Session, run: Run<'_>, text: Vec<u8>) -> Request {
    match run.bound {
        None => Request::Query(text.into()),
        Some(b) => {
            let key = statement_key(s, &text, s.client.database.on_servers());
            b.request_with(text, key)
        }
    }
}

/// Runs a request on one shard, passes the answer to the client, and says what came of it.
pub(crate) async fn exchange(
    s: &mut Session,
    shard: ShardId,
    request: &Request,
    traits: Traits,
    options: RelayOptions,
) -> Result<(Outcome, Answered), Stop> {
    if let Err(err) = send(s, shard, request, (traits, None)).await? {
        let autocommit = s.client.settings.autocommit;
        s.branches.check_after_error(shard, autocommit).await;
        return Err(Stop::Server(err));
    }
    let (started, pool) = (Instant::now(), s.branches.held(shard)?.lease.pool().clone());
    let explained = options.explained;
    let end = relay_on(s, shard, options).await?;
    if explained {
        s.branches.held(shard)?.conn()?.state_is_known();
    }
    let micros = started.elapsed().as_micros() as u64;
    pool.alone.note(micros as f64);
    let answered = Answered {
        micros,
        bytes: end.bytes,
        warnings: end.warnings,
        status: end.status,
        affected: end.ok.as_ref().map(|ok| ok.affected_rows),
        insert_id: end.ok.as_ref().map_or(0, |ok| ok.last_insert_id),
    };
    let in_transaction = s.branches.in_transaction();
    let learned = learn(s, shard, end, traits).await;
    let outcome = after_answer(s, in_transaction, learned)?;
    Ok((outcome.unwrap_or_else(Outcome::nothing), answered))
}

/// What went wrong when the client had its answer: another one would be taken for that of its next statement.
/// If a transaction was lost, that statement says so.
fn after_answer<T>(
    s: &mut Session,
    in_transaction: bool,
    done: Result<T, Stop>,
) -> Result<Option<T>, Stop> {
    let cause = match done {
        Ok(done) => return Ok(Some(done)),
        Err(Stop::Gone) => return Err(Stop::Gone),
        Err(Stop::Server(err)) => err.message,
        Err(Stop::Error(error)) => error.to_string(),
    };
    tracing::warn!(cause, "a shard failed when its answer had been passed on");
    if in_transaction {
        s.branches.transaction = Transaction::Aborted;
    }
    Ok(None)
}

/// Runs a statement of the proxy's own for a client, on the session's connection to a shard, which must be
/// there. It may take as long as it likes, but ends with the client, and with KILL.
pub(crate) async fn ask(
    s: &mut Session,
    shard: ShardId,
    sql: &str,
) -> Result<ServerAnswer, ShardError> {
    ask_by(s, shard, async |conn| conn.run(sql).await).await
}

/// The same for a verb of the server.
pub(crate) async fn ask_by<T>(
    s: &mut Session,
    shard: ShardId,
    verb: impl AsyncFnOnce(&mut shard::ServerConn) -> Result<T, ShardError>,
) -> Result<T, ShardError> {
    let (io, info) = (&s.io, &s.client.info);
    let lost = || ShardError::from(AvailabilityError::Disconnected);
    let branch = s.branches.get(shard).ok_or_else(lost)?;
    let login = branch.lease.login();
    let conn = branch.conn()?;
    let ending = Ending::with_client(login, conn.thread_id);
    ending.waits(io, info, verb(conn)).await
}

/// The rows of such a statement that changes nothing, as texts; the connection is taken if there is none.
pub(crate) async fn ask_rows(
    s: &mut Session,
    shard: ShardId,
    sql: &str,
) -> Result<ResultSet, Stop> {
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, false);
    acquired.await?;
    let answer = ask(s, shard, sql).await;
    let conn = s.branches.held(shard)?.conn()?;
    let (columns, rows) = match answer.and_then(|a| a.rows().map_err(|e| conn.broken(e))) {
        Ok(result) => result,
        Err(e) => return Err(s.branches.abort_unless_server(e).await),
    };
    let text = |cell: Option<Vec<u8>>| Some(String::from_utf8_lossy(&cell?).into_owned());
    let rows = rows
        .into_iter()
        .map(|row| row.into_iter().map(text).collect());
    Ok(ResultSet {
        columns,
        rows: rows.collect(),
        warnings: 0,
    })
}

/// Before a statement reads several shards: each has its part of the transaction. One that refuses it must
/// not leave an answer due on another.
pub(super) async fn acquire_all(
    s: &mut Session,
    shards: &[ShardId],
    traits: Traits,
) -> Result<(), Stop> {
    s.branches.read_together(&s.client);
    // A shard that cannot be had must cost the session nothing of what it has on others.
    let has_more = s.branches.in_transaction() || s.branches.iter().any(|b| !b.pins.is_empty());
    if !has_more {
        return Ok(());
    }
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let variables = traits.reads_user_variables;
    let acquiring = async {
        for shard in shards {
            match traits.changes_nothing {
                true => drop(
                    branches
                        .acquire_to_read(worker, client, *shard, variables)
                        .await?,
                ),
                false => drop(branches.acquire(worker, client, *shard, variables).await?),
            }
        }
        Ok(())
    };
    unless_ended(worker, &s.io, &client.info, acquiring).await?
}

/// Queues a request on the connection to a shard, for which NOW() is this time if one is given; the client's
/// leaving and KILL end the wait for one. A statement that cannot be prepared is the client's error.
pub(super) async fn send(
    s: &mut Session,
    shard: ShardId,
    request: &Request,
    (traits, time): (Traits, Option<&str>),
) -> Result<Result<(), ErrPacket>, Stop> {
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let variables =
        traits.reads_user_variables || traits.writes_user_variables || traits.stored_code;
    let queued = async {
        let branch = match traits.changes_nothing {
            true => {
                branches
                    .acquire_to_read(worker, client, shard, variables)
                    .await?
            }
            false => branches.acquire(worker, client, shard, variables).await?,
        };
        if let Some(time) = time {
            branch.conn()?.plan_clock(time);
        }
        branch.plan_first(traits.stored_code)?;
        if traits.last_insert_id {
            branch.conn()?.plan_last_insert_id(client.last.insert_id);
        }
        match request.queue(branch.conn()?).await {
            Ok(queued) => {
                let triggers_alone = !traits.stored_code && !traits.changes_nothing;
                let conn = branch.conn()?;
                conn.expect_code(!triggers_alone);
                let only_reads = traits.changes_nothing && !traits.writes_user_variables;
                if only_reads && traits.stored_calls != StoredCalls::Unknown {
                    conn.expect_no_changes();
                }
                Ok(queued)
            }
            Err(e) => Err(branches.abort(e).await),
        }
    };
    unless_ended(worker, &s.io, &client.info, queued).await?
}

/// What of a shard's answer matters to those who sent the request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answered {
    /// From sending it to the end of the answer.
    pub micros: u64,
    /// Bytes in all.
    pub bytes: usize,
    pub warnings: u16,
    /// Status flags at the end.
    pub status: u16,
    /// Rows changed, if the answer was an OK packet.
    pub affected: Option<u64>,
    /// The insert id of the OK packet, or 0.
    pub insert_id: u64,
}

/// Relays the answer that is due on the connection to a shard.
pub(crate) async fn relay_on(
    s: &mut Session,
    shard: ShardId,
    mut options: RelayOptions,
) -> Result<RelayEnd, Stop> {
    options.tracking = s.client.settings.tracking.clone();
    let others = s.branches.others_open(shard);
    if others {
        options.status_set |= SERVER_STATUS_IN_TRANS;
    }
    if s.branches.transaction.is_hidden() {
        options.status_cleared = SERVER_STATUS_IN_TRANS | SERVER_STATUS_IN_TRANS_READONLY;
    }
    // Who has sent parts to several shards watches over them together.
    let watch = match options.deadlock {
        None => s.watch_lock_waits(),
        Some(_) => None,
    };
    if let Some(watch) = &watch {
        options.deadlock = Some(watch.gives_way());
    }
    let branch = s.branches.held(shard)?;
    let pool = branch.lease.pool().clone();
    let open = branch.open;
    let conn = branch.conn()?;
    let (thread_id, account) = (conn.thread_id, conn.class.account);
    let relayed = relay(&mut s.io, conn, &s.client.info, options, &pool).await;
    let gave_way = lock_waits::gave_way(watch).await;
    let branch = s.branches.held(shard)?;
    match relayed {
        Ok(end) => {
            if end.killed {
                count(&s.worker.shared.metrics.statements_cancelled);
                // The KILL may have come too late and hit whatever runs here next.
                let keeps = open || !branch.pins.is_empty();
                if !keeps || branch.conn()?.take_late_kill().await.is_err() {
                    // The client has its answer: it learns with the next statement what was lost.
                    branch.lease.discard();
                }
            }
            // A statement that was done before the KILL came stands, and the client knows.
            if gave_way && end.err.is_some() {
                // The server ended a statement only; on the other shards nothing must stay.
                s.branches.rollback_all().await;
            }
            Ok(end)
        }
        Err(RelayError::Gone) => {
            branch.lease.discard();
            spawn_kill(pool.login.with_account(account), thread_id);
            count(&s.worker.shared.metrics.statements_cancelled);
            Err(Stop::Gone)
        }
        Err(RelayError::Shard { error, resumable }) => {
            branch.lease.discard();
            let stop = s.branches.abort(error).await;
            match resumable {
                true => Err(stop),
                false => Err(Stop::Gone),
            }
        }
    }
}

/// What the client gets if the answer of a connection outside of any transaction did not come through.
pub(crate) fn relay_failed(e: RelayError, conn: &mut shard::ServerConn) -> Stop {
    conn.dirty = true;
    match e {
        RelayError::Shard {
            error,
            resumable: true,
        } => error.into(),
        _ => Stop::Gone,
    }
}

/// After an answer: what the session learns from it.
pub(crate) async fn learn(s: &mut Session, shard: ShardId, end: RelayEnd, traits: Traits) -> Done {
    let mut outcome = Outcome {
        path: Path::Exclusive,
        bytes: end.bytes,
        ..Default::default()
    };
    outcome.shards.push(shard);
    if let Some(err) = end.err {
        after_error(s, shard, err.code, traits).await;
        outcome.error = Some(Box::new(err));
        if traits.stored_code
            && let Some(branch) = s.branches.get(shard)
            && branch.clean().is_ok()
        {
            // An ERR packet does not say what was warned of and changed before.
            let conn = s.branches.held(shard)?.conn()?;
            outcome.conditions = diagnostics::fetch(conn).await?.into();
            state_changed::absorb(s, shard, &[]).await?;
            user_variables::take_over_all(s, shard).await?;
        }
        return Ok(outcome);
    }
    s.branches.note_status(shard, end.status);
    let branch = s.branches.held(shard)?;
    branch.pins.user_variables |= traits.writes_user_variables;
    branch.pins.named_locks |= traits.named_locks;
    if let Some(ok) = &end.ok {
        outcome.row_count = Some(ok.affected_rows as i64);
        outcome.found_rows = found_into_variables(traits, ok.affected_rows);
        outcome.insert_id = Some(ok.last_insert_id).filter(|id| *id != 0);
    } else if end.has_columns {
        outcome.row_count = Some(-1);
        outcome.found_rows = Some(end.rows);
    }
    if traits.stored_code && end.ok.is_some() {
        // What the last statement inside left.
        let (found_rows, insert_id) = branch.conn()?.left_by_routine().await?;
        outcome.insert_id = insert_id;
        outcome.found_rows = found_rows.filter(|_| end.has_columns);
    }
    outcome.conditions = match (traits.calc_found_rows, end.warnings) {
        (true, warnings) => {
            // Only this connection knows, and only until its next statement.
            let found = branch.conn()?.found_rows().await?;
            outcome.found_rows = Some(found.unwrap_or(end.rows));
            outcome.rows_sent = Some(end.rows);
            Conditions::Unfetched(warnings)
        }
        (false, 0) if traits.keeps_conditions => Conditions::Kept,
        (false, 0) => Conditions::Cleared,
        (false, _) => diagnostics::fetch(branch.conn()?).await?.into(),
    };
    if is_id_unsure(traits, &end) {
        // Last, since asking changes what was asked above.
        let id = branch.conn()?.last_insert_id().await?;
        outcome.insert_id = id.or(outcome.insert_id);
    }
    let conn = branch.conn()?;
    // MySQL says it of a result set only where that ends in an OK packet.
    let untold = traits.stored_code && end.ok.is_none() && !conn.names_all_changes();
    let changed = conn.state_is_unknown() || untold && !conn.class.deprecate_eof;
    if changed {
        state_changed::absorb(s, shard, &end.session_state).await?;
    }
    if traits.stored_code || changed {
        after_code(s, shard, traits.stored_code).await?;
    }
    Ok(outcome)
}

/// Looks at the transaction after an ERR packet. Variables that were assigned by then stay on the connection.
async fn after_error(s: &mut Session, shard: ShardId, code: u16, traits: Traits) {
    if let Some(branch) = s.branches.get(shard) {
        branch.pins.user_variables |= traits.writes_user_variables;
    }
    if code == DURING_COMMIT && s.branches.in_transaction() {
        // The engine has given it up, whatever the server says of it.
        s.branches.rollback_all().await;
    }
    let autocommit = s.client.settings.autocommit;
    s.branches.check_after_error(shard, autocommit).await;
}

/// Neither a result set nor the answer to DO, DELETE or LOAD DATA says LAST_INSERT_ID(), and an OK packet has
/// ids that the statement gave too.
fn is_id_unsure(traits: Traits, end: &RelayEnd) -> bool {
    let is_said = end.ok.as_ref().is_some_and(|ok| ok.last_insert_id != 0);
    traits.gives_id || traits.sets_last_insert_id && !is_said
}

/// What a session learns behind code that its statement does not show.
async fn after_code(s: &mut Session, shard: ShardId, may_run: bool) -> Result<(), Stop> {
    user_variables::take_over_all(s, shard).await?;
    if !may_run {
        return Ok(());
    }
    let conn = s.branches.held(shard)?.conn()?;
    let may_hide = conn.names_all_changes() && !conn.state_is_unknown();
    if may_hide && conn.has_untold_changes().await? {
        conn.state_is_doubtful();
    }
    // A SET TRANSACTION inside is for the next transaction of the connection, whoever has that by then, and
    // no server says that it is there.
    let branch = s
        .branches
        .get(shard)
        .filter(|b| !b.open && !b.pins.locked_tables);
    if let Some(branch) = branch {
        branch.conn()?.forget_next_transaction().await?;
    }
    Ok(())
}

/// FOUND_ROWS() after SELECT ... INTO @variable: without a table there is nothing to be found.
fn found_into_variables(traits: Traits, rows: u64) -> Option<u64> {
    let found = if traits.keeps_conditions { 0 } else { rows };
    traits.into_variables.then_some(found)
}
