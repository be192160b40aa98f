//! Probes for the first rows of a locking read without taking locks. The probe runs outside the session's
//! transaction, whose snapshot it would otherwise establish.

use super::request::request;
use super::stream_merge::{Merge, MergedRows};
use super::tree;
use crate::exec::Run;
use crate::exec::backend::row_streams::{ROW_BYTES_MAX, ServerConns, Streams};
use crate::exec::backend::side_connections::{SideConns, UNCOMMITTED};
use crate::exec::read::abort::Abort;
use crate::exec::sink::DiscardSink;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::transaction::cross_shard_write;
use crate::session::{ExecError, Session};
use router::bind::limit::RowLimit;
use router::bind::merge::MergeRoute;
use router::bind::merge::locking_read::LockingRead;
use router::plan::select::merge::ColumnAt;
use shard::RowStream;

/// Probes for the first `rows` of a table, with their key literals.
pub(super) async fn with_literals(
    session: &mut Session,
    route: &MergeRoute,
    table: &LockingRead,
    rows: u64,
    run: Run<'_>,
) -> Result<Option<MergedRows>, ExecError> {
    let wider = MergeRoute {
        text: table.with_literals(rows),
        hidden: route.hidden + 1,
        literals: Some(ColumnAt::Hidden(route.hidden)),
        limit: RowLimit::skipping(rows),
        ..route.clone()
    };
    probe(session, &wider, &wider.text, UNCOMMITTED, run).await
}

/// Returns the rows that `text` selects at an isolation level, or `None` if the probe is inconclusive.
pub(super) async fn probe(
    session: &mut Session,
    route: &MergeRoute,
    text: &[u8],
    level: &str,
    run: Run<'_>,
) -> Result<Option<MergedRows>, ExecError> {
    // Use a timeout: all holders of pooled connections may be waiting for one more.
    let wait = session.worker.shared.pool.probe_wait_ms.millis();
    let leased = tokio::time::timeout(wait, SideConns::of(session, &route.shards, level));
    let Ok(Ok(mut conns)) = session.cancellable(leased).await? else {
        return Ok(None);
    };
    match merged(session, &mut conns, route, text, run).await {
        Ok(taken) => Ok(Some(taken)),
        Err(Abort::Failed(error @ (ExecError::Gone | ExecError::Error(_)))) => Err(error),
        // If the statement itself is at fault, the server reports the error again later.
        Err(_) => Ok(None),
    }
}

async fn merged(
    session: &mut Session,
    conns: &mut SideConns,
    route: &MergeRoute,
    text: &[u8],
    run: Run<'_>,
) -> Result<MergedRows, Abort> {
    let request = request(&session.worker, &session.client, text, route, run);
    let time = cross_shard_write::common_time(&session.client).filter(|_| run.plan.flags.clock);
    let mut streams = Streams::default();
    let sent = async {
        for &shard in &route.shards {
            let conn = conns.server_conn(shard)?;
            if let Some(time) = &time {
                conn.plan_clock(time);
            }
            request.queue(conn).await?.map_err(ExecError::Server)?;
            conn.flush().await?;
            streams.add(shard, RowStream::new(conn, ROW_BYTES_MAX));
        }
        Ok::<_, ExecError>(())
    };
    session.cancellable(sent).await??;
    let writer = SinkWriter::new(session, run.with_sink(&DiscardSink));
    let mut merge = Merge {
        worker: &session.worker,
        info: &session.client.info,
        io: &mut session.io,
        route,
        conns,
        streams: &mut streams,
        lock_limits: Some(&[]),
        taken: MergedRows::default(),
    };
    let result = tree::run(&mut merge, &writer, run.format(), None).await;
    let taken = merge.taken;
    if !matches!(result, Err(Abort::Failed(_))) {
        for n in 0..streams.len() {
            let drained = streams.drain(n, conns);
            session.cancellable(drained).await??;
        }
    }
    if result.is_ok() && streams.warnings() > 0 && !run.plan.flags.skips_locked {
        // A shard that is asked for fewer rows would not reach the rows that raise the warnings.
        return Err(Abort::Ambiguous);
    }
    result.map(|_| taken)
}
