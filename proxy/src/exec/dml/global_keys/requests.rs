//! Sends the statements of global keys to their shards, in parallel.

use crate::cached_plan::WriteSet;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::backend::side_connections::{COMMITTED, SideConns};
use crate::exec::read::gather::connection::adjust_for_copy;
use crate::exec::read::gather::source::Sources;
use crate::session::{ExecError, Session};
use crate::worker::{Worker, lock_waits};
use catalog::{ShardId, TableName};
use errors::number::ER_LOCK_DEADLOCK;
use errors::{AvailabilityError, TransactionError};
use router::plan::global_keys::GlobalKeys;
use shard::Settings;
use shard::commands::stream_markers::EMPTY_WRITE;
use shard::conn::{ServerResponse, TextRow};
use std::rc::Rc;
use wire::framer::Expect;

/// Runs one statement on each shard in the session's transaction. `written` is the table that they may
/// change.
pub(super) async fn in_transaction(
    session: &mut Session,
    keys: &GlobalKeys,
    written: Option<&TableName>,
    statements: &[(ShardId, String)],
) -> Result<Vec<ServerResponse>, ExecError> {
    run_on_branches(session, keys, written.map(std::slice::from_ref), statements).await
}

/// Makes the shards take part in the transaction's commit, as if it had changed rows there.
pub(super) async fn enlist(
    session: &mut Session,
    keys: &GlobalKeys,
    shards: &[ShardId],
) -> Result<(), ExecError> {
    let statements = Vec::from_iter(shards.iter().map(|shard| (*shard, EMPTY_WRITE.to_string())));
    run_on_branches(session, keys, Some(&[]), &statements)
        .await
        .map(drop)
}

async fn run_on_branches(
    session: &mut Session,
    keys: &GlobalKeys,
    written: Option<&[TableName]>,
    statements: &[(ShardId, String)],
) -> Result<Vec<ServerResponse>, ExecError> {
    if statements.is_empty() {
        return Ok(Vec::new());
    }
    let changes = WriteSet {
        tables: written.map_or_else(Rc::default, Rc::from),
        has_unknown_tables: false,
        // No client reads an index table.
        bits: session.client.statement.write_set.get_mut().bits,
        may_delete: written.is_some_and(|tables| tables.contains(&keys.table.name)),
        locks_reads: true,
        ..WriteSet::default()
    };
    let session = &mut **session.with_write_set(changes);
    let steps = &session.client.statement.steps;
    let mut sources = Sources::new(&session.worker, &session.client, &mut session.branches);
    // Keeping the session's settings saves two SET statements.
    if !keys.needs_utc() && statements.iter().all(|(_, sql)| sql.is_ascii()) {
        sources = sources.for_client_text();
    }
    if written.is_some() {
        sources = sources.writing();
    }
    let work = async {
        // A shard that cannot be reached must not leave responses pending on the others.
        for (shard, _) in statements {
            sources.conn(*shard).await?;
        }
        first_error(exchange(&mut sources, statements).await?)
    };
    let done = steps
        .wait(
            &session.worker,
            &session.io,
            &session.client.info,
            None,
            work,
        )
        .await;
    if lock_waits::was_victim(session.branches.watch.take()).await && done.is_err() {
        session.branches.rollback_all().await;
        return Err(TransactionError::Deadlock.into());
    }
    session.branches.after_steps(&session.client, done).await
}

/// Runs one statement on each shard with autocommit, at READ COMMITTED. The responses may be errors.
pub(super) async fn outside_transaction(
    session: &Session,
    statements: &[(ShardId, String)],
) -> Result<Vec<ServerResponse>, ExecError> {
    let work = async {
        let shards = Vec::from_iter(statements.iter().map(|(shard, _)| *shard));
        let settings = adjust_for_copy(Settings::default());
        let mut conns = SideConns::with_settings(session, &shards, settings, COMMITTED).await?;
        let responses = exchange(&mut conns, statements).await?;
        for shard in shards {
            // MariaDB reports NOWAIT as a change of the session's state.
            conns.server_conn(shard)?.mark_state_known();
        }
        Ok(responses)
    };
    session.cancellable(work).await?
}

async fn exchange(
    conns: &mut impl ServerConns,
    statements: &[(ShardId, String)],
) -> Result<Vec<ServerResponse>, ExecError> {
    for (shard, sql) in statements {
        let conn = conns.server_conn(*shard)?;
        conn.query(sql.as_bytes()).await?;
        conn.expect_code(false);
        conn.flush().await?;
    }
    let mut responses = Vec::with_capacity(statements.len());
    for (shard, _) in statements {
        responses.push(
            conns
                .server_conn(*shard)?
                .read_response(Expect::Result)
                .await?,
        );
    }
    Ok(responses)
}

/// Fails with the error of a shard, preferring a deadlock, which has ended the transaction.
pub(super) fn first_error(
    mut responses: Vec<ServerResponse>,
) -> Result<Vec<ServerResponse>, ExecError> {
    let errors = responses
        .iter_mut()
        .filter_map(|response| response.err.take());
    match errors.min_by_key(|err| err.code != ER_LOCK_DEADLOCK) {
        Some(err) => Err(ExecError::Server(err)),
        None => Ok(responses),
    }
}

/// Decodes the rows of a text protocol response.
pub(super) fn rows_of(
    worker: &Worker,
    shard: ShardId,
    response: &ServerResponse,
) -> Result<Vec<TextRow>, ExecError> {
    Ok(response.rows().map_err(|e| malformed(worker, shard, e))?.1)
}

/// The error for a response that cannot be decoded.
pub(super) fn malformed(worker: &Worker, shard: ShardId, why: wire::Malformed) -> ExecError {
    let shard = worker.catalog().shard_name(shard).to_string();
    let what = why.to_string();
    AvailabilityError::ProtocolViolation { shard, what }.into()
}
