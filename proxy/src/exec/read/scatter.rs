//! Scatter reads: all shards run the query in parallel, and their rows are concatenated.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::{Part, RelayOptions};
use crate::exec::backend::request::Request;
use crate::exec::sink::DiscardSink;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::transaction::{cross_shard_write, key_updates};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use crate::worker::lock_waits;
use catalog::ShardId;
use std::cell::Cell;
use std::rc::Rc;
use wire::caps::SERVER_STATUS_IN_TRANS;

/// Sends the statement to each shard and relays the rows, shard by shard.
pub(crate) async fn run(session: &mut Session, shards: &[ShardId], run: Run<'_>) -> ExecResult {
    if session.client.statement.move_watch.is_some() {
        return Box::pin(run_with(session, shards, run, async |_| Ok(()))).await;
    }
    let request = leased::request(session, run);
    send(session, shards, &request, run).await?;
    Ok(relay_rows(session, shards, Part::Last, run).await?.0)
}

/// Like [`run`], but calls `before_end` before the terminating packet, which its error replaces.
pub(crate) async fn run_with(
    session: &mut Session,
    shards: &[ShardId],
    run: Run<'_>,
    before_end: impl AsyncFnOnce(&mut Session) -> Result<(), ExecError>,
) -> ExecResult {
    let request = leased::request(session, run);
    send(session, shards, &request, run).await?;
    let (outcome, warnings) = relay_rows(session, shards, Part::Middle, run).await?;
    if outcome.error.is_none() {
        before_end(session).await?;
        key_updates::check(session)?;
        SinkWriter::new(session, run).end(session, warnings);
    }
    Ok(outcome)
}

/// Runs a locking read in place of the statement, and discards its rows.
pub(crate) async fn run_for_locks(
    session: &mut Session,
    shards: &[ShardId],
    request: &Request,
    run: Run<'_>,
) -> Result<(), ExecError> {
    send(session, shards, request, run).await?;
    let (outcome, _) = relay_rows(session, shards, Part::Last, run.with_sink(&DiscardSink)).await?;
    outcome.into_result().map(drop)
}

/// Relays the rows of all shards; returns the outcome and the warning count. `last_part` applies to the last
/// shard, unless it is the only one.
async fn relay_rows(
    session: &mut Session,
    shards: &[ShardId],
    last_part: Part,
    run: Run<'_>,
) -> Result<(Outcome, u16), ExecError> {
    let watch = session.watch_lock_waits();
    let deadlock = watch.as_ref().map(lock_waits::Watch::victim_flag);
    let mut outcome = Outcome {
        path: Path::MultiShard,
        shards: shards.into(),
        row_count: Some(-1),
        ..Default::default()
    };
    let mut rows = 0;
    let mut warnings = 0u16;
    let last = shards.len() - 1;
    let mut columns: Option<Rc<[u8]>> = None;
    for (i, &shard) in shards.iter().enumerate() {
        let part = match i {
            0 => Part::First,
            i if i == last => last_part,
            _ => Part::Middle,
        };
        let options = RelayOptions {
            sink: run.sink,
            part,
            status_set: run.more,
            warnings_before: warnings,
            columns: columns.clone(),
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        let end = leased::relay_on(session, shard, options).await?;
        outcome.bytes += end.bytes;
        if let Some(err) = end.err {
            // Drain the other pending responses, or their connections would have to be closed.
            discard(session, &shards[i + 1..], deadlock).await?;
            outcome.error = Some(Box::new(err));
            if lock_waits::was_victim(watch).await {
                session.branches.rollback_all().await;
            }
            // Any of the shards may have rolled back its branch.
            session.check_after_error(shards).await;
            return Ok((outcome, warnings));
        }
        columns = columns.or_else(|| Some(end.columns.into()));
        session.branches.held(shard)?.open = end.status & SERVER_STATUS_IN_TRANS != 0;
        rows += end.rows;
        warnings = warnings.saturating_add(end.warnings);
    }
    outcome.found_rows = Some(rows);
    let mut diagnostics = Diagnostics::default();
    if warnings > 0 {
        let fetched = session
            .branches
            .run_on_each(shards, diagnostics::fetch)
            .await;
        for more in fetched.into_values() {
            diagnostics.add(more?);
        }
    }
    outcome.conditions = diagnostics.into();
    if !session.branches.in_transaction() {
        session.branches.next = None;
    }
    Ok((outcome, warnings))
}

/// Sends the request to each shard in ascending order, so that two sessions never wait for each other's
/// connections.
pub(crate) async fn send(
    session: &mut Session,
    shards: &[ShardId],
    request: &Request,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let flags = run.plan.flags;
    leased::acquire_all(session, shards, flags).await?;
    if request.is_prepared() {
        let requests = Vec::from_iter(shards.iter().map(|shard| (*shard, request.clone())));
        Box::pin(leased::prepare_all(session, shards, &requests, flags)).await?;
    }
    let time = cross_shard_write::common_time(&session.client).filter(|_| flags.clock);
    for (n, &shard) in shards.iter().enumerate() {
        let queued = leased::send(session, shard, request, flags, time.as_deref()).await?;
        if let Err(err) = queued {
            // The preceding shards accepted the statement and will respond.
            discard(session, &shards[..n], None).await?;
            session.check_after_error(&shards[..=n]).await;
            return Err(ExecError::Server(err));
        }
        let sent = session.branches.held(shard)?.conn()?.flush().await;
        if let Err(e) = sent {
            return Err(session.branches.abort(e).await);
        }
    }
    Ok(())
}

async fn discard(
    session: &mut Session,
    shards: &[ShardId],
    deadlock: Option<Rc<Cell<bool>>>,
) -> Result<(), ExecError> {
    for &shard in shards {
        let options = RelayOptions {
            sink: &DiscardSink,
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        leased::relay_on(session, shard, options).await?;
    }
    Ok(())
}
