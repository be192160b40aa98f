//! Merge: each shard sorts, groups and limits its own rows, and the streams become one.
//!
//! Nothing is sent to the client before the columns of all shards are known; what turns out not to be
//! comparable exactly runs on copies instead.

pub(super) mod decimal;
mod first_locked;
mod fit;
mod group;
mod request;
mod rows;
mod skip_locked;
mod sort;
mod stop;
mod value;

use self::first_locked::Portions;
use self::request::{ROW_BYTES_MAX, request};
use self::rows::{End, Merge};
use super::streams::{ServerConns, Streams};
use super::{Run, leased, write};
use crate::session::branches::Branches;
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{Outcome, Session, Stop};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::TransactionError;
use router::plan::merge::MergeRoute;
use shard::{RowStream, ServerConn, StreamEnd};
use wire::caps::SERVER_STATUS_IN_TRANS;
use wire::rows::RowsEnd;

/// Statements of which a worker knows that they have long groups.
const LONG_GROUPS_MAX: usize = 10_000;
/// ER_WRONG_FIELD_WITH_GROUP: what a shard says of columns that were added, no server says of the statement.
const NOT_GROUPED: u16 = 1055;

/// How a merge ended.
pub(super) enum Merged {
    /// As any statement.
    Done(Box<Outcome>),
    /// Its values cannot be compared exactly here: nothing was sent to the client.
    Unfit,
    /// Not this time: what came needs a server that sees all rows. Nothing was sent to the client.
    NotThisTime,
}

impl ServerConns for Branches {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        Ok(self.held(shard)?.conn()?)
    }
}

/// Runs the statement on each shard and merges the answers.
pub(super) async fn run(s: &mut Session, route: &MergeRoute, run: Run<'_>) -> Result<Merged, Stop> {
    let has_long_groups = s.worker.long_groups.borrow().contains(&run.plan.digest.id);
    if has_long_groups || s.client.settings.all.get("max_sort_length").is_some() {
        // What is sorted by a part of it is not merged.
        return Ok(Merged::NotThisTime);
    }
    if route.first_locked.is_some()
        && let Some(portions) = Box::pin(first_locked::portions(s, route, run)).await?
    {
        match Box::pin(attempt(s, route, Some(&portions), run)).await? {
            Merged::NotThisTime => s.branches.release_idle(),
            merged => return Ok(merged),
        }
    }
    attempt(s, route, None, run).await
}

/// With `portions`, shards are asked for fewer rows than the answer may need.
async fn attempt(
    s: &mut Session,
    route: &MergeRoute,
    portions: Option<&Portions<'_>>,
    run: Run<'_>,
) -> Result<Merged, Stop> {
    leased::acquire_all(s, &route.shards, run.plan.traits).await?;
    let releases = skip_locked::prepare(s, route, run.plan.traits)?;
    let mut streams = send(s, route, portions, run).await?;
    let watch = s.watch_lock_waits();
    let (status, mark) = (s.status() | run.more, s.io.mark());
    let client = (&*s.worker, &mut s.io, &*s.client.info);
    let counts_all = run.plan.traits.calc_found_rows;
    let mut merge = Merge::of(client, &mut s.branches, &mut streams, status, counts_all);
    merge.held_back = portions.map(Portions::proving_limits);
    let merged = merge.run(route, run.format()).await;
    let (is_flushed, unused) = (merge.is_flushed, releases.then(|| merge.unused()));
    let (found_rows, taken) = (merge.found_rows(), merge.taken);
    let stopped = stop::stop(s, &mut streams).await;
    let gave_way = lock_waits::gave_way(watch).await;
    let merged = match (merged, portions) {
        // Each shard warns of what one server would warn of once.
        (Ok(_), _) if !is_flushed && streams.warnings() > 0 && !route.is_only_way => {
            Err(End::Ambiguous)
        }
        (Ok(writer), Some(p)) if stopped.is_ok() => {
            let proven = Box::pin(first_locked::prove(s, (route, p), &taken, run)).await;
            proven.map(|()| writer)
        }
        (merged, _) => merged,
    };
    if portions.is_some() && merged.is_err() || matches!(merged, Err(End::Ambiguous)) {
        s.io.rewind(mark);
    }
    match merged {
        Err(End::Ambiguous | End::Unproven) => stopped.map(|()| Merged::NotThisTime),
        Ok(writer) => {
            stopped?;
            let (end, outcome) = learn(s, &streams, (writer.rows, found_rows)).await?;
            skip_locked::release(s, &unused.unwrap_or_default()).await?;
            let status = status | (s.status() & SERVER_STATUS_IN_TRANS);
            s.io.put_packets(|out, seq| writer.end(out, seq, RowsEnd { status, ..end }));
            Ok(Merged::Done(Box::new(outcome)))
        }
        Err(End::Stop(Stop::Server(e))) if e.code == NOT_GROUPED => stopped.map(|()| Merged::Unfit),
        // Rows are out, and others may belong to them.
        Err(End::Cut(error)) if is_flushed => {
            stopped?;
            note_long_groups(s, run);
            Err(error.into())
        }
        Err(End::Unfit | End::Cut(_)) => {
            stopped?;
            s.io.rewind(mark);
            Ok(Merged::Unfit)
        }
        Err(End::Stop(_)) if gave_way => {
            // A server ended a statement only; on the other shards nothing must stay.
            s.branches.rollback_all().await;
            Err(TransactionError::Deadlock.into())
        }
        Err(End::Stop(stop)) => {
            // Where a connection was lost, the transaction was too, and the client learns that.
            stopped?;
            s.check_after_error(&route.shards).await;
            Err(stop)
        }
    }
}

/// Sends the statement to each shard, in ascending order, so that two sessions never wait for each other's
/// connections.
async fn send(
    s: &mut Session,
    route: &MergeRoute,
    portions: Option<&Portions<'_>>,
    run: Run<'_>,
) -> Result<Streams, Stop> {
    let for_all = request(s, &route.text, route, run);
    let traits = run.plan.traits;
    let time = write::common_time(s).filter(|_| traits.clock);
    let mut streams = Streams::default();
    for (n, &shard) in route.shards.iter().enumerate() {
        let own = portions.map(|p| request(s, &p.first.locking(p.limits[n]), route, run));
        let request = own.as_ref().unwrap_or(&for_all);
        let queued = leased::send(s, shard, request, (traits, time.as_deref())).await?;
        if let Err(err) = queued {
            // Those before it knew the statement, and answer.
            stop::stop(s, &mut streams).await?;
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

/// What the session learns from the ends of the answers.
async fn learn(
    s: &mut Session,
    streams: &Streams,
    (sent, found): (u64, u64),
) -> Result<(RowsEnd, Outcome), Stop> {
    let mut outcome = Outcome {
        path: Path::Several,
        row_count: Some(-1),
        found_rows: Some(found),
        rows_sent: Some(sent),
        ..Default::default()
    };
    let mut all = RowsEnd::default();
    let mut diagnostics = Diagnostics::default();
    for n in 0..streams.len() {
        let (shard, stream) = streams.get(n);
        outcome.shards.push(shard);
        outcome.bytes += stream.bytes();
        let Some(StreamEnd::Rows(end)) = stream.end() else {
            continue;
        };
        all.warnings = all.warnings.saturating_add(end.warnings);
        let branch = s.branches.held(shard)?;
        branch.open = end.status & SERVER_STATUS_IN_TRANS != 0;
        if end.warnings > 0 {
            diagnostics.add(diagnostics::fetch(branch.conn()?).await?);
        }
    }
    outcome.conditions = diagnostics.into();
    if !s.branches.in_transaction() {
        s.branches.next = None;
    }
    Ok((all, outcome))
}

fn note_long_groups(s: &Session, run: Run<'_>) {
    let mut known = s.worker.long_groups.borrow_mut();
    if known.len() >= LONG_GROUPS_MAX {
        known.clear();
    }
    known.insert(run.plan.digest.id);
}
