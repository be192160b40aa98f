//! Merge: each shard sorts, groups and limits its own rows, and the streams become one.
//!
//! Nothing is sent to the client before the columns of all shards are known; what turns out not to be
//! comparable exactly runs on copies instead.

mod claims;
mod contention;
pub(super) mod decimal;
mod describe;
mod double_text;
mod first_locked;
mod fit;
mod fold;
mod gaps;
mod group;
mod look;
mod request;
mod rows;
mod send;
mod skip_locked;
mod sort;
mod stop;
mod value;

use self::first_locked::Portions;
use self::fold::{CUT_CODE, Cuts};
use self::request::request;
use self::rows::{End, Merge, Taken};
use self::send::{failed, send};
use super::streams::{ServerConns, Streams};
use super::{Run, accepted, key_moves, leased};
use crate::session::branches::Branches;
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{Outcome, Session, Stop};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::ReadError;
use router::plan::key_literals::NAMED_ROWS_MAX;
use router::plan::merge::{ColumnAt, MergeRoute};
use shard::{ServerConn, StreamEnd};
use wire::caps::SERVER_STATUS_IN_TRANS;
use wire::rows::RowsEnd;

/// Statements of which a worker knows that they have long groups.
const LONG_GROUPS_MAX: usize = 10_000;
/// ER_WRONG_FIELD_WITH_GROUP: what a shard says of columns that were added, no server says of the statement.
const NOT_GROUPED: u16 = 1055;
/// ER_OUT_OF_SORTMEMORY: shards sort rows for a fold that one server need not sort.
const OUT_OF_SORT_MEMORY: u16 = 1038;

/// How a merge ended.
pub(super) enum Merged {
    /// As any statement.
    Done(Box<Outcome>),
    /// Its values cannot be compared exactly here: nothing was sent to the client.
    Unfit,
    /// Not this time: what came needs a server that sees all rows. Nothing was sent to the client.
    NotThisTime,
    /// The aggregates of no rows, which this shard gives by itself. Nothing was sent to the client.
    NoRows(ShardId),
}

impl ServerConns for Branches {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        Ok(self.held(shard)?.conn()?)
    }
}

/// Runs the statement on each shard and merges the answers.
pub(super) async fn run(s: &mut Session, route: &MergeRoute, run: Run<'_>) -> Result<Merged, Stop> {
    let has_long_groups = s.worker.long_groups.borrow().contains(&run.plan.digest.id);
    if has_long_groups || s.may_sort_by_less() {
        // What is sorted by a part of it is not merged.
        return Ok(Merged::NotThisTime);
    }
    if route.fold.is_some() && !can_fold(s, route) {
        return Ok(Merged::NotThisTime);
    }
    if let Some(variant) = route.regrouped {
        Box::pin(accepted::check(s, &route.shards, variant, run)).await?;
    }
    if route.first_locked.is_some() {
        for portions in Box::pin(portions(s, route, run)).await? {
            match Box::pin(attempt(s, route, Some(&portions), run)).await?.0 {
                Merged::NotThisTime => s.branches.release_idle(),
                merged => return Ok(merged),
            }
        }
    }
    match attempt(s, route, None, run).await {
        // Of a prepared statement a shard says so when it is sent, before there are answers to merge.
        Err(Stop::Server(e)) if e.code == NOT_GROUPED => Ok(Merged::Unfit),
        done => Ok(done?.0),
    }
}

/// False if the session's numbers, texts or warnings are not written as the proxy writes them.
fn can_fold(s: &Session, route: &MergeRoute) -> bool {
    let settings = &s.client.settings.all;
    if route.has_concat() {
        let of_warnings = ["lc_messages", "max_error_count"];
        return s.client.settings.sends_utf8()
            && of_warnings.iter().all(|name| settings.get(name).is_none());
    }
    let results = settings.get("character_set_results").unwrap_or_default();
    let results = results.to_ascii_lowercase();
    !["ucs2", "utf16", "utf32"]
        .iter()
        .any(|c| results.contains(c))
}

/// Locks the rows of a read with LIMIT, and sends the client nothing. Gives the shard of each and the
/// literals in its first column; `None` if each shard has to lock its first rows.
pub(super) async fn lock_first_rows(
    s: &mut Session,
    route: &MergeRoute,
    may_tie: bool,
    run: Run<'_>,
) -> Result<Option<Vec<(ShardId, String)>>, Stop> {
    let first = route.first_locked.as_ref();
    let has_order = !route.keys.is_empty() || run.plan.traits.skips_locked;
    let Some(first) = first.filter(|f| f.rows <= NAMED_ROWS_MAX && has_order) else {
        return Ok(None);
    };
    // Which of the rows that tie come first, a server with all of them says.
    let is_cut = s.may_sort_by_less();
    if is_cut || may_tie && first_locked::ends_in_tie(s, (route, first), run).await? {
        return Ok(None);
    }
    let route = MergeRoute {
        literals: Some(ColumnAt::Visible(0)),
        offset: first.rows,
        limit: Some(0),
        ..route.clone()
    };
    for portions in portions(s, &route, run).await? {
        let mark = s.io.mark();
        let tried = attempt(s, &route, Some(&portions), run).await;
        s.io.rewind(mark);
        if let (Merged::Done(_), taken) = tried? {
            let rows = taken.streams.iter().zip(taken.literals);
            return Ok(rows
                .map(|(n, key)| Some((route.shards[*n], key?)))
                .collect());
        }
    }
    Ok(None)
}

/// What to try before every shard locks as many rows as LIMIT says.
async fn portions(
    s: &mut Session,
    route: &MergeRoute,
    run: Run<'_>,
) -> Result<Vec<Portions>, Stop> {
    // Other connections would wait for the session's own locks on tables.
    let has_tables = s.branches.locked().next().is_some();
    match route.first_locked.as_ref().filter(|_| !has_tables) {
        Some(first) if !run.plan.traits.skips_locked => {
            first_locked::portions(s, (route, first), run).await
        }
        Some(first) if first_locked::keeps_locks(s) => Ok(Vec::from_iter(
            claims::portions(s, (route, first), run).await?,
        )),
        _ => Ok(Vec::new()),
    }
}

/// With `portions`, shards are asked for fewer rows than the answer may need.
async fn attempt(
    s: &mut Session,
    route: &MergeRoute,
    portions: Option<&Portions>,
    run: Run<'_>,
) -> Result<(Merged, Taken), Stop> {
    let described = Box::pin(describe::columns(s, route, run)).await?;
    leased::acquire_all(s, &route.shards, run.plan.traits).await?;
    let releases = portions.is_none() && skip_locked::prepare(s, route, run.plan.traits)?;
    let for_all = request(s, &route.text, route, run);
    let request_of = |n| (n, portions.map_or(&for_all, |p| &p.requests[n]));
    let mut streams = send(s, route, (0..route.shards.len()).map(request_of), run).await?;
    let watch = s.watch_lock_waits();
    let (status, mark) = (s.status() | run.more, s.io.mark());
    let client = (&*s.worker, &mut s.io, &*s.client.info);
    let counts_all = run.plan.traits.calc_found_rows;
    let mut merge = Merge::of(client, &mut s.branches, &mut streams, status, counts_all);
    merge.held_back = portions.map(|p| &p.limits[..]);
    merge.described = described.as_deref();
    let merged = merge.run(route, run.format()).await;
    let (is_flushed, unused) = (merge.is_flushed, releases.then(|| merge.unused()));
    let (found_rows, taken, cuts) = (merge.found_rows(), merge.taken, merge.folds.cuts);
    let stopped = stop::stop(s, &mut streams).await;
    let gave_way = lock_waits::gave_way(watch).await;
    let merged = match (merged, portions) {
        // Each shard warns of what one server would warn of once.
        (Ok(_) | Err(End::NoRows), _)
            if !is_flushed && streams.warnings() > 0 && !route.is_only_way =>
        {
            Err(End::Ambiguous)
        }
        (Ok(writer), Some(p)) if stopped.is_ok() => {
            let is_proven = Box::pin(first_locked::is_proven(s, (route, p), &taken, run)).await;
            let is_proven = is_proven.inspect_err(|_| s.io.rewind(mark))?;
            is_proven.then_some(writer).ok_or(End::Unproven)
        }
        (merged, _) => merged,
    };
    if route.first_locked.is_some() && (gave_way || matches!(merged, Err(End::Unproven))) {
        contention::note(s, run);
    }
    if portions.is_some() && merged.is_err() || matches!(merged, Err(End::Ambiguous)) {
        s.io.rewind(mark);
    }
    let merged = match merged {
        Ok(writer) => {
            stopped?;
            let cuts = route.has_concat().then_some(&cuts);
            let (end, outcome) = learn(s, &streams, (writer.rows, found_rows), cuts).await?;
            key_moves::check(s)?;
            skip_locked::release(s, &unused.unwrap_or_default()).await?;
            let status = status | (s.status() & SERVER_STATUS_IN_TRANS);
            s.io.put_packets(|out, seq| writer.end(out, seq, RowsEnd { status, ..end }));
            Ok(Merged::Done(Box::new(outcome)))
        }
        Err(End::Stop(stop)) if !is_of_added(&stop, route) => {
            Err(failed(s, route, (stop, stopped), gave_way).await)
        }
        Err(end) => stopped.and_then(|()| given_up(s, route, (end, is_flushed, mark), run)),
    };
    Ok((merged?, taken))
}

/// True for an error that a shard has with what was added to the statement alone.
fn is_of_added(stop: &Stop, route: &MergeRoute) -> bool {
    let Stop::Server(e) = stop else { return false };
    e.code == NOT_GROUPED || e.code == OUT_OF_SORT_MEMORY && route.fold.is_some()
}

/// What becomes of a merge that cannot go on; what it has queued for the client begins at `mark`.
fn given_up(
    s: &mut Session,
    route: &MergeRoute,
    (end, is_flushed, mark): (End, bool, (usize, u8)),
    run: Run<'_>,
) -> Result<Merged, Stop> {
    let merged = match (end, route.shards.first()) {
        // Rows are out, and others may belong to them.
        (End::Cut(error), _) if is_flushed => {
            note_long_groups(s, run);
            return Err(error.into());
        }
        (End::Stop(stop), _) if is_flushed => return Err(stop),
        (End::NoRows, Some(shard)) => Merged::NoRows(*shard),
        // Other values of the same statement may be merged.
        (End::Ambiguous | End::Unproven | End::Cut(ReadError::NotFolded), _) => Merged::NotThisTime,
        _ => Merged::Unfit,
    };
    s.io.rewind(mark);
    Ok(merged)
}

/// What the session learns from the ends of the answers; `cuts` are those of the proxy's own GROUP_CONCAT.
async fn learn(
    s: &mut Session,
    streams: &Streams,
    (sent, found): (u64, u64),
    cuts: Option<&Cuts>,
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
        let branch = s.branches.held(shard)?;
        branch.open = end.status & SERVER_STATUS_IN_TRANS != 0;
        if end.warnings == 0 {
            continue;
        }
        let (mut own, mut count) = (diagnostics::fetch(branch.conn()?).await?, end.warnings);
        if cuts.is_some() && own.conditions.iter().any(|c| c.1 == CUT_CODE) {
            // A shard has cut the text of one row, and counted other rows.
            own.conditions.retain(|c| c.1 != CUT_CODE);
            count = u16::try_from(own.count()).unwrap_or(u16::MAX);
        }
        all.warnings = all.warnings.saturating_add(count);
        diagnostics.add(own);
    }
    if let Some(cuts) = cuts {
        all.warnings = all.warnings.saturating_add(cuts.count);
        diagnostics.add(cuts.diagnostics());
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
