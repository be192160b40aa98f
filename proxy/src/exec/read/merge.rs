//! Merge: each shard sorts, groups and limits its own rows, and the proxy merges the streams into one result.
//!
//! Nothing is sent to the client until the columns of all shards are known. If the values cannot be compared
//! exactly, the statement falls back to a gather.

mod contention;
mod drain;
mod gap_locks;
mod limit_locking;
pub(crate) mod request;
mod shard_reads;
mod skip_locked;
mod skip_locked_keys;
mod stream_merge;
mod tree;
mod unlocked_probe;

use self::limit_locking::LockPlan;
use self::request::request;
use self::shard_reads::{client_error, send};
use self::stream_merge::{Merge, MergedRows};
use super::abort::Abort;
use super::aggregate::Summary;
use super::validate;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::row_streams::{ServerConns, Streams};
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::sink::DiscardSink;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::transaction::key_updates;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::{self, Condition, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{ExecError, Outcome, Session};
use crate::worker::Worker;
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::ReadError;
use errors::number::{ER_CUT_VALUE_GROUP_CONCAT, ER_OUT_OF_SORTMEMORY, ER_WRONG_FIELD_WITH_GROUP};
use router::bind::limit::RowLimit;
use router::bind::merge::MergeRoute;
use router::plan::locking::key_literals::KEYS_PER_CONDITION_MAX;
use router::plan::select::merge::ColumnAt;
use shard::{ServerConn, StreamEnd};
use wire::caps::SERVER_STATUS_IN_TRANS;

/// Maximum number of digests that a worker remembers as having oversized groups.
const LONG_GROUPS_MAX: usize = 10_000;

const INCOMPARABLE: NoResult =
    NoResult::Unsupported("the proxy cannot compare or add the values exactly");
const NEEDS_SERVER: NoResult =
    NoResult::Declined("the values or the session need a server that sees all rows");

impl ServerConns for Branches {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, ExecError> {
        Ok(self.held(shard)?.conn()?)
    }
}

impl Execute for MergeRoute {
    /// Runs the statement on each shard and merges the results.
    async fn execute(&self, session: &mut Session, run: Run<'_>, _: Tree<'_>) -> Attempt {
        let has_long_groups = session
            .worker
            .long_groups
            .borrow()
            .contains(&run.plan.digest.id);
        if has_long_groups || session.has_short_sort_length() {
            // Strings that are sorted by a prefix only are not merged.
            return Err(NEEDS_SERVER);
        }
        if self.fold.is_some() && !can_fold(&session.client, self) {
            return Err(NEEDS_SERVER);
        }
        if let Some(variant) = self.regrouped {
            Box::pin(validate::check(session, &self.shards, variant, run)).await?;
        }
        if self.first_locked.is_some() {
            for plan in Box::pin(lock_plans(session, self, run)).await? {
                match Box::pin(attempt(session, self, Some(&plan), run)).await {
                    Err(NoResult::Declined(_)) => session.branches.release_idle(),
                    merged => return Ok(merged?.0),
                }
            }
        }
        match attempt(session, self, None, run).await {
            // A shard may raise this error on prepare, before there are results to merge.
            // A shard may raise it for helper columns that the client's statement does not have.
            Err(NoResult::Failed(ExecError::Server(e))) if e.code == ER_WRONG_FIELD_WITH_GROUP => {
                Err(INCOMPARABLE)
            }
            done => Ok(done?.0),
        }
    }
}

/// False if the session's settings format numbers, strings or warnings differently from the proxy.
fn can_fold(client: &ClientState, route: &MergeRoute) -> bool {
    let settings = &client.settings.all;
    if route.has_concat() {
        let of_warnings = ["lc_messages", "max_error_count"];
        return client.settings.sends_utf8()
            && of_warnings.iter().all(|name| settings.get(name).is_none());
    }
    let results = settings.get("character_set_results").unwrap_or_default();
    let results = results.to_ascii_lowercase();
    !["ucs2", "utf16", "utf32"]
        .iter()
        .any(|c| results.contains(c))
}

/// Locks the rows of a read with LIMIT without sending them to the client. Returns each row's shard and the
/// key literals in its first column, or `None` if every shard must lock its own first rows.
pub(crate) async fn lock_first_rows(
    session: &mut Session,
    route: &MergeRoute,
    may_tie: bool,
    run: Run<'_>,
) -> Result<Option<Vec<(ShardId, String)>>, ExecError> {
    let first = route.first_locked.as_ref();
    let has_order = !route.keys.is_empty() || run.plan.flags.skips_locked;
    let Some(first) = first.filter(|f| f.rows <= KEYS_PER_CONDITION_MAX && has_order) else {
        return Ok(None);
    };
    // Only a server that has all tied rows can decide which of them come first.
    let is_cut = session.has_short_sort_length();
    if is_cut || may_tie && limit_locking::ends_in_tie(session, route, first, run).await? {
        return Ok(None);
    }
    let route = MergeRoute {
        literals: Some(ColumnAt::Visible(0)),
        limit: RowLimit::skipping(first.rows),
        ..route.clone()
    };
    for plan in lock_plans(session, &route, run).await? {
        let taken = match attempt(session, &route, Some(&plan), run.with_sink(&DiscardSink)).await {
            Ok((_, taken)) => taken,
            Err(NoResult::Failed(error)) => return Err(error),
            Err(_) => continue,
        };
        let rows = taken.streams.iter().zip(taken.literals);
        let rows = rows.map(|(n, key)| Some((route.shards[*n], key?)));
        return Ok(rows.collect());
    }
    Ok(None)
}

/// Returns the lock plans to try before every shard locks LIMIT rows.
async fn lock_plans(
    session: &mut Session,
    route: &MergeRoute,
    run: Run<'_>,
) -> Result<Vec<LockPlan>, ExecError> {
    // Other connections would wait for the session's own table locks.
    let has_tables = session.branches.locked().next().is_some();
    match route.first_locked.as_ref().filter(|_| !has_tables) {
        Some(first) if !run.plan.flags.skips_locked => {
            limit_locking::lock_plans(session, route, first, run).await
        }
        Some(first) if limit_locking::keeps_locks(&session.client, &session.branches) => Ok(
            Vec::from_iter(skip_locked_keys::lock_plan(session, route, first, run).await?),
        ),
        _ => Ok(Vec::new()),
    }
}

/// Runs one merge attempt. With `plan`, the shards may be asked for fewer rows than the result needs.
async fn attempt(
    session: &mut Session,
    route: &MergeRoute,
    plan: Option<&LockPlan>,
    run: Run<'_>,
) -> Result<(Outcome, MergedRows), NoResult> {
    let described = Box::pin(shard_reads::describe(session, route, run)).await?;
    leased::acquire_all(session, &route.shards, run.plan.flags).await?;
    let releases =
        plan.is_none() && skip_locked::prepare(&mut session.branches, route, run.plan.flags)?;
    let for_all = request(&session.worker, &session.client, &route.text, route, run);
    let request_of = |n| (n, plan.map_or(&for_all, |p| &p.requests[n]));
    let mut streams = send(session, route, (0..route.shards.len()).map(request_of), run).await?;
    let watch = session.watch_lock_waits();
    let writer = SinkWriter::new(session, run);
    let mut merge = Merge {
        worker: &session.worker,
        info: &session.client.info,
        io: &mut session.io,
        route,
        conns: &mut session.branches,
        streams: &mut streams,
        lock_limits: plan.map(|p| &p.limits[..]),
        taken: MergedRows::default(),
    };
    let described = described.as_deref();
    let mut merged = tree::run(&mut merge, &writer, run.format(), described).await;
    let taken = merge.taken;
    if route.counts_all
        && route.groups.is_none()
        && let Ok(summary) = &mut merged
    {
        match shard_reads::found_rows(session, route, &mut streams).await {
            Ok(rows) => summary.found_rows = rows,
            Err(error) => merged = Err(error.into()),
        }
    }
    let is_flushed = writer.is_flushed();
    let stopped = drain::drain_all(&mut session.branches, &mut streams).await;
    let is_victim = lock_waits::was_victim(watch).await;
    let merged = match (merged, plan) {
        // Every shard raises a warning that a single server would raise once.
        (Ok(_) | Err(Abort::NoRows), _)
            if !is_flushed && streams.warnings() > 0 && !route.has_no_fallback =>
        {
            Err(Abort::Ambiguous)
        }
        (Ok(summary), Some(p)) if stopped.is_ok() => {
            let is_proven =
                Box::pin(limit_locking::is_proven(session, route, p, &taken, run)).await;
            let is_proven = is_proven.inspect_err(|_| writer.take_back(&mut session.io))?;
            is_proven.then_some(summary).ok_or(Abort::Unproven)
        }
        (merged, _) => merged,
    };
    if route.first_locked.is_some() && (is_victim || matches!(merged, Err(Abort::Unproven))) {
        contention::note(&session.worker, run);
    }
    if plan.is_some() && merged.is_err() {
        writer.take_back(&mut session.io);
    }
    match merged {
        Ok(summary) => {
            stopped?;
            let (warnings, mut outcome) =
                build_outcome(&mut session.branches, route, &streams, summary).await?;
            outcome.rows_sent = Some(writer.rows.get());
            key_updates::check(session)?;
            if releases {
                skip_locked::release(&mut session.branches, route, &taken.counts).await?;
            }
            writer.end(session, warnings);
            Ok((outcome, taken))
        }
        Err(Abort::Failed(error)) if !is_rewrite_error(&error, route) => {
            let error = client_error(session, route, error, stopped, is_victim).await;
            Err(error.into())
        }
        Err(abort) => {
            writer.take_back(&mut session.io);
            stopped?;
            let outcome = Box::pin(fall_back(session, route, abort, is_flushed, run)).await?;
            Ok((outcome, taken))
        }
    }
}

/// True for a shard error caused only by what the rewrite added to the statement.
fn is_rewrite_error(error: &ExecError, route: &MergeRoute) -> bool {
    let ExecError::Server(e) = error else {
        return false;
    };
    // For a fold, shards sort rows that a single server would not have to sort.
    e.code == ER_WRONG_FIELD_WITH_GROUP || e.code == ER_OUT_OF_SORTMEMORY && route.fold.is_some()
}

/// Chooses the fallback for an aborted merge.
async fn fall_back(
    session: &mut Session,
    route: &MergeRoute,
    abort: Abort,
    is_flushed: bool,
    run: Run<'_>,
) -> Attempt {
    match abort {
        // Rows have been sent, and later rows may belong to the same groups.
        Abort::Inexact(error) if is_flushed => {
            note_long_groups(&session.worker, run);
            Err(error.into())
        }
        Abort::Failed(error) if is_flushed => Err(error.into()),
        Abort::NoRows => {
            key_updates::check(session)?;
            Ok(leased::run(session, route.shards[0], None, run).await?)
        }
        // The same statement may be mergeable with other values.
        Abort::Ambiguous | Abort::Unproven | Abort::Inexact(ReadError::InexactAggregate) => {
            Err(NEEDS_SERVER)
        }
        _ => Err(INCOMPARABLE),
    }
}

/// Returns the warning count and the outcome, from the ends of the shards' results.
async fn build_outcome(
    branches: &mut Branches,
    route: &MergeRoute,
    streams: &Streams,
    summary: Summary,
) -> Result<(u16, Outcome), ExecError> {
    let mut outcome = Outcome {
        path: Path::MultiShard,
        row_count: Some(-1),
        found_rows: Some(summary.found_rows),
        ..Default::default()
    };
    let mut warnings = summary.truncations;
    let mut warned = Vec::new();
    for n in 0..streams.len() {
        let (shard, stream) = streams.get(n);
        outcome.shards.push(shard);
        outcome.bytes += stream.bytes();
        let Some(StreamEnd::Rows(end)) = stream.end() else {
            continue;
        };
        let branch = branches.held(shard)?;
        branch.open = end.status & SERVER_STATUS_IN_TRANS != 0;
        if end.warnings > 0 {
            warned.push((shard, end.warnings));
        }
    }
    let shards = Vec::from_iter(warned.iter().map(|(shard, _)| *shard));
    let mut fetched = branches.run_on_each(&shards, diagnostics::fetch).await;
    let mut diagnostics = Diagnostics::default();
    for (shard, mut count) in warned {
        let mut own = fetched.remove(&shard).transpose()?.unwrap_or_default();
        let is_cut =
            |condition: &Condition| condition.1.parse::<u16>() == Ok(ER_CUT_VALUE_GROUP_CONCAT);
        if route.has_concat() && own.conditions.iter().any(is_cut) {
            // The shard truncated the value of a single row, and its row numbers differ from the result's.
            own.conditions.retain(|condition| !is_cut(condition));
            count = u16::try_from(own.count()).unwrap_or(u16::MAX);
        }
        warnings = warnings.saturating_add(count);
        diagnostics.add(own);
    }
    diagnostics.add(summary.diagnostics);
    outcome.conditions = diagnostics.into();
    if !branches.in_transaction() {
        branches.next = None;
    }
    Ok((warnings, outcome))
}

fn note_long_groups(worker: &Worker, run: Run<'_>) {
    let mut known = worker.long_groups.borrow_mut();
    if known.len() >= LONG_GROUPS_MAX {
        known.clear();
    }
    known.insert(run.plan.digest.id);
}
