//! Sends a merge's reads on the session's own connections.

use super::drain::drain_all;
use super::request::request_with;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::exec::backend::row_streams::{ROW_BYTES_MAX, ServerConns, Streams};
use crate::exec::transaction::cross_shard_write;
use crate::session::cancellation::cancellable;
use crate::session::{ExecError, Session};
use crate::worker::lock_waits;
use errors::TransactionError;
use router::bind::merge::MergeRoute;
use shard::RowStream;
use wire::Malformed;
use wire::column::ResultColumn;

/// Maximum size of a retained cell. It exceeds the literals of the longest primary key.
const CELL_BYTES_MAX: usize = 8 << 10;

/// Sends each request to the shard at its index in the route. The order is ascending, so that two sessions
/// never wait for each other's connections.
pub(super) async fn send(
    session: &mut Session,
    route: &MergeRoute,
    requests: impl Iterator<Item = (usize, &Request)>,
    run: Run<'_>,
) -> Result<Streams, ExecError> {
    let flags = run.plan.flags;
    let time = cross_shard_write::common_time(&session.client).filter(|_| flags.clock);
    let mut streams = Streams::default();
    let requests = Vec::from_iter(requests.map(|(n, request)| (route.shards[n], request.clone())));
    if requests.iter().any(|(_, request)| request.is_prepared()) {
        Box::pin(leased::prepare_all(
            session,
            &route.shards,
            &requests,
            flags,
        ))
        .await?;
    }
    for (shard, request) in requests {
        let queued = leased::send(session, shard, &request, flags, time.as_deref()).await?;
        if let Err(err) = queued {
            // The earlier shards accepted the statement and are sending results.
            drain_all(&mut session.branches, &mut streams).await?;
            session.check_after_error(&route.shards).await;
            return Err(ExecError::Server(err));
        }
        let conn = session.branches.held(shard)?.conn()?;
        if let Err(e) = conn.flush().await {
            return Err(session.branches.abort(e).await);
        }
        streams.add(shard, RowStream::new(conn, ROW_BYTES_MAX));
    }
    Ok(streams)
}

/// Returns the column definitions of the client's statement, if those of a fold's query may differ.
pub(super) async fn describe(
    session: &mut Session,
    route: &MergeRoute,
    run: Run<'_>,
) -> Result<Option<Vec<ResultColumn>>, ExecError> {
    let Some(text) = route.fold.as_ref().and_then(|f| f.metadata_sql.as_ref()) else {
        return Ok(None);
    };
    let count = run.route_context(session).args.params.len();
    let params = (0..count).map(|n| n as u16);
    let request = request_with(&session.worker, &session.client, text, params, run);
    let streams = read(session, route, &[(0, request)], run, &mut |_, _| Ok(())).await?;
    Ok(Some(streams.get(0).1.columns().to_vec()))
}

/// Reads the streams to their ends, and returns the sum of the shards' FOUND_ROWS().
pub(super) async fn found_rows(
    session: &mut Session,
    route: &MergeRoute,
    streams: &mut Streams,
) -> Result<u64, ExecError> {
    let reading = async {
        while streams.next_of_any(&mut session.branches).await?.is_some() {}
        Ok::<_, ExecError>(())
    };
    cancellable(&session.worker, &session.io, &session.client.info, reading).await??;
    let counting = session.branches.run_on_each(&route.shards, async |conn| {
        let found = conn.found_rows().await?;
        found.ok_or_else(|| conn.broken("FOUND_ROWS() did not return a number"))
    });
    let mut counts = counting.await.into_values();
    counts.try_fold(0, |sum, found| Ok(sum + found?))
}

/// Runs internal locking reads with LIMIT and returns the first column of each result.
pub(super) async fn first_cells(
    session: &mut Session,
    route: &MergeRoute,
    reads: &[(usize, Request)],
    run: Run<'_>,
) -> Result<Vec<Vec<Vec<u8>>>, ExecError> {
    let mut found = vec![Vec::new(); reads.len()];
    let mut keep = |n: usize, stream: &RowStream| {
        let cell = stream.cell(run.format(), 0)?;
        let cell = cell.filter(|c| c.len() <= CELL_BYTES_MAX);
        found[n].push(cell.unwrap_or_default().to_vec());
        Ok(())
    };
    read(session, route, reads, run, &mut keep).await?;
    Ok(found)
}

/// Runs internal reads, and calls `on_row` with the index and the stream of each row's read.
async fn read(
    session: &mut Session,
    route: &MergeRoute,
    reads: &[(usize, Request)],
    run: Run<'_>,
    on_row: &mut dyn FnMut(usize, &RowStream) -> Result<(), Malformed>,
) -> Result<Streams, ExecError> {
    leased::acquire_all(session, &route.shards, run.plan.flags).await?;
    let mut streams = send(session, route, reads.iter().map(|(n, r)| (*n, r)), run).await?;
    let watch = session.watch_lock_waits();
    let reading = async {
        while let Some(n) = streams.next_of_any(&mut session.branches).await? {
            let (shard, stream) = streams.get(n);
            if let Err(e) = on_row(n, stream) {
                return Err(session.branches.server_conn(shard)?.broken(e).into());
            }
        }
        Ok::<_, ExecError>(())
    };
    let found = cancellable(&session.worker, &session.io, &session.client.info, reading).await;
    let stopped = drain_all(&mut session.branches, &mut streams).await;
    let is_victim = lock_waits::was_victim(watch).await;
    match found.and_then(|found| found) {
        Ok(()) => stopped.map(|()| streams),
        Err(error) => Err(client_error(session, route, error, stopped, is_victim).await),
    }
}

/// Returns the client's error for reads that failed. `stopped` is the result of draining them.
pub(super) async fn client_error(
    session: &mut Session,
    route: &MergeRoute,
    error: ExecError,
    stopped: Result<(), ExecError>,
    is_victim: bool,
) -> ExecError {
    if is_victim {
        // The server only interrupted the statement, so the transaction must be rolled back on all shards.
        session.branches.rollback_all().await;
        return TransactionError::Deadlock.into();
    }
    // A lost connection also lost the transaction, which the client must be told.
    if let Err(lost) = stopped {
        return lost;
    }
    session.check_after_error(&route.shards).await;
    error
}
