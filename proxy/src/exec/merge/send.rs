//! Reads on the session's own connections.

use super::request::ROW_BYTES_MAX;
use super::stop::stop;
use crate::exec::request::Request;
use crate::exec::streams::{ServerConns, Streams};
use crate::exec::{Run, leased, write};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use crate::worker::lock_waits;
use errors::TransactionError;
use router::plan::merge::MergeRoute;
use shard::RowStream;
use wire::cells::RowShape;
use wire::resultset::RowFormat;

/// Bytes of a cell that are kept: more than the literals of the longest primary key have.
const CELL_BYTES_MAX: usize = 8 << 10;

/// Sends each request to the shard with its number in the route, in ascending order, so that two sessions
/// never wait for each other's connections.
pub(super) async fn send(
    s: &mut Session,
    route: &MergeRoute,
    requests: impl Iterator<Item = (usize, &Request)>,
    run: Run<'_>,
) -> Result<Streams, Stop> {
    let traits = run.plan.traits;
    let time = write::common_time(s).filter(|_| traits.clock);
    let mut streams = Streams::default();
    for (n, request) in requests {
        let shard = route.shards[n];
        let queued = leased::send(s, shard, request, (traits, time.as_deref())).await?;
        if let Err(err) = queued {
            // Those before it knew the statement, and answer.
            stop(s, &mut streams).await?;
            s.check_after_error(&route.shards).await;
            return Err(Stop::Server(err));
        }
        let conn = s.branches.held(shard)?.conn()?;
        if let Err(e) = conn.flush().await {
            return Err(s.branches.abort(e).await);
        }
        streams.add(shard, RowStream::new(conn, ROW_BYTES_MAX));
    }
    Ok(streams)
}

/// Runs locking reads with LIMIT whose rows are not for the client; gives the first column of each.
pub(super) async fn first_cells(
    s: &mut Session,
    route: &MergeRoute,
    reads: &[(usize, Request)],
    run: Run<'_>,
) -> Result<Vec<Vec<Vec<u8>>>, Stop> {
    leased::acquire_all(s, &route.shards, run.plan.traits).await?;
    let mut streams = send(s, route, reads.iter().map(|(n, r)| (*n, r)), run).await?;
    let watch = s.watch_lock_waits();
    let reading = async {
        let mut found = vec![Vec::new(); reads.len()];
        while let Some(n) = streams.next_of_any(&mut s.branches).await? {
            let (shard, stream) = streams.get(n);
            let format = match reads[n].1 {
                Request::Query(_) => RowFormat::Text,
                _ => RowFormat::Binary,
            };
            let columns = stream.columns();
            let cell = match (RowShape { columns, format }).cell(stream.row(), 0) {
                Ok(cell) => cell.filter(|c| c.len() <= CELL_BYTES_MAX),
                Err(e) => return Err(s.branches.server_conn(shard)?.broken(e).into()),
            };
            found[n].push(cell.unwrap_or_default().to_vec());
        }
        Ok::<_, Stop>(found)
    };
    let found = unless_ended(&s.worker, &s.io, &s.client.info, reading).await;
    let stopped = stop(s, &mut streams).await;
    let gave_way = lock_waits::gave_way(watch).await;
    match found.and_then(|found| found) {
        Ok(found) => stopped.map(|()| found),
        Err(error) => Err(failed(s, route, (error, stopped), gave_way).await),
    }
}

/// The client's error for reads that have failed and were `stopped`.
pub(super) async fn failed(
    s: &mut Session,
    route: &MergeRoute,
    (error, stopped): (Stop, Result<(), Stop>),
    gave_way: bool,
) -> Stop {
    if gave_way {
        // A server ended a statement only; on the other shards nothing must stay.
        s.branches.rollback_all().await;
        return TransactionError::Deadlock.into();
    }
    // Where a connection was lost, the transaction was too, and the client learns that.
    if let Err(lost) = stopped {
        return lost;
    }
    s.check_after_error(&route.shards).await;
    error
}
