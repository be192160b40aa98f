//! UPDATE and DELETE that may change global keys. The rows are locked and their keys read, the statement runs
//! unchanged, and the keys are read again. Entries are written only for values that differ.

use super::requests::malformed;
use super::search::{Search, SearchLock, SearchScope};
use super::stream_order::check_update;
use super::{KeyContext, SAVEPOINT, VALUES_MAX, claim, entries, release};
use crate::exec::Run;
use crate::exec::backend::bound_statement::statement_key;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::exec::session_state::isolation::locks_gaps;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write::{
    self, Write, WriteResult, execute_step, info_number,
};
use crate::session::{ExecError, Outcome, Session};
use catalog::ShardId;
use errors::{Cause, WriteError};
use router::QueryPlan;
use router::bind::insert::split::Param;
use router::plan::dml::staged_write::TrackedChange;
use router::plan::global_keys::{KeyedRow, RowValues};
use std::rc::Rc;
use wire::cells::RowShape;

/// The maximum number of rows per shard whose keys are held in memory.
const ROWS_MAX: u64 = 2_000;

/// Runs the statement on `shards` if `is_ready` agrees. Returns `None`, with nothing changed or sent to the
/// client, if it does not, or if only a staged write can tell how the keys change.
pub(crate) async fn run(
    session: &mut Session,
    query: &QueryPlan,
    shards: &[ShardId],
    run: Run<'_>,
    is_ready: impl AsyncFnOnce(&mut Session) -> Result<bool, ExecError>,
) -> Result<Option<Outcome>, ExecError> {
    let Some(change) = query.tracked_change() else {
        return Ok(None);
    };
    let next = session.branches.next.clone();
    let done = run_atomically(session, SAVEPOINT, async |session| {
        if is_ready(session).await? {
            execute(session, query, change, shards, run).await
        } else {
            Err(untracked(change))
        }
    });
    let mut done = match done.await {
        Err(ExecError::Error(e))
            if matches!(e.cause(), Cause::Write(WriteError::GlobalKeyUpdated { .. })) =>
        {
            // SET TRANSACTION applies to the next attempt.
            session.branches.next = next;
            return Ok(None);
        }
        done => done?,
    };
    if let [only] = &done.responses[..] {
        done.ok.last_insert_id = only.ok.as_ref().map_or(0, |ok| ok.last_insert_id);
    }
    let outcome = cross_shard_write::respond(session, shards.into(), done, run.more);
    Ok(Some(Outcome {
        insert_id: outcome
            .insert_id
            .filter(|_| query.flags.sets_last_insert_id),
        ..outcome
    }))
}

fn untracked(change: &TrackedChange) -> ExecError {
    let table = change.keys.table.name.to_string();
    WriteError::GlobalKeyUpdated { table }.into()
}

async fn execute(
    session: &mut Session,
    query: &QueryPlan,
    change: &TrackedChange,
    shards: &[ShardId],
    run: Run<'_>,
) -> Result<WriteResult, ExecError> {
    let cx = KeyContext {
        keys: &change.keys,
        catalog: run.catalog,
    };
    let write = Write::same(shards, leased::request(session, run), query.flags);
    if change.deletes && !entries::can_delete(session) {
        return execute_step(session, write).await;
    }
    cx.check_transactional()?;
    let limit = change.limit(&run.route_context(session).args);
    // One more row than an UPDATE may change shows that its LIMIT chooses among the rows.
    let wanted = limit
        .unwrap_or(u64::MAX)
        .saturating_add(u64::from(!change.deletes));
    let (old, is_complete) =
        read_before(session, query, change, shards, wanted.min(ROWS_MAX), run).await?;
    let count = old.len() as u64;
    // Without gap locks, a row that is committed meanwhile may take the place of one that was read.
    let may_choose =
        limit.is_some_and(|limit| count > limit || count == limit && !locks_gaps(session));
    let needs_staging = if change.deletes {
        !is_complete && query.can_gather()
    } else {
        !is_complete || may_choose
    };
    if needs_staging {
        return Err(untracked(change));
    }
    let old = cx.locate(session, &old).await?;
    let done = execute_step(session, write).await?;
    if !change.deletes && info_number(&done.ok.info, 0).unwrap_or(0) != count {
        return Err(untracked(change));
    }
    let new = if change.deletes && limit.is_none() {
        Vec::new()
    } else {
        read_after(session, cx, &old).await?
    };
    if !change.deletes && new.len() != old.len() {
        // A primary key has changed.
        return Err(untracked(change));
    }
    check_update(cx, &old, &new)?;
    release(session, cx, &old, &new).await?;
    claim(session, cx, &old, &new).await?;
    Ok(done)
}

/// Maintains the global keys of rows that were all deleted, or updated without a change of primary key.
pub(in crate::exec::dml) async fn update_entries(
    session: &mut Session,
    cx: KeyContext<'_>,
    old: &[KeyedRow],
    deletes: bool,
) -> Result<(), ExecError> {
    if deletes || cx.keys.global().next().is_none() {
        return release(session, cx, old, &[]).await;
    }
    let new = read_after(session, cx, old).await?;
    check_update(cx, old, &new)?;
    release(session, cx, old, &new).await?;
    claim(session, cx, old, &new).await
}

/// Locks up to `rows` of the statement's rows on each shard and returns their keys, and whether
/// [`ROWS_MAX`] was enough.
async fn read_before(
    session: &mut Session,
    query: &QueryPlan,
    change: &TrackedChange,
    shards: &[ShardId],
    rows: u64,
    run: Run<'_>,
) -> Result<(Vec<RowValues>, bool), ExecError> {
    let (text, params) = change.select(&run.route_context(session).args, rows);
    let text: Rc<[u8]> = text.into();
    let request = match run.bound {
        None => Request::Query(text),
        Some(bound) => {
            let key = statement_key(
                &session.worker,
                &session.client,
                &text,
                session.client.database.on_servers(),
            );
            bound.request_of(
                text,
                key,
                &Vec::from_iter(params.into_iter().map(Param::Client)),
            )
        }
    };
    let done = execute_step(session, Write::same(shards, request, query.flags)).await?;
    let mut all = Vec::new();
    let mut is_complete = true;
    for (shard, response) in shards.iter().zip(&done.responses) {
        let (columns, rows) = response
            .raw_rows()
            .map_err(|e| malformed(&session.worker, *shard, e))?;
        let shape = RowShape {
            columns: &columns,
            format: run.format(),
        };
        is_complete &= (rows.len() as u64) < ROWS_MAX;
        for row in rows {
            let mut cells = Vec::with_capacity(columns.len());
            let read = shape.each(row, |_, cell| cells.push(cell.map(<[u8]>::to_vec)));
            read.map_err(|e| malformed(&session.worker, *shard, e))?;
            all.push(change.keys.read_row(&cells)?);
        }
    }
    Ok((all, is_complete))
}

/// Reads the rows again by their primary keys.
pub(super) async fn read_after(
    session: &mut Session,
    cx: KeyContext<'_>,
    old: &[KeyedRow],
) -> Result<Vec<KeyedRow>, ExecError> {
    let Some(key) = cx.keys.primary() else {
        return Ok(old.to_vec());
    };
    let mut new = Vec::new();
    for chunk in cx.candidates(key, old).chunks(VALUES_MAX) {
        let mut scope = SearchScope::new();
        for (n, candidate) in chunk.iter().enumerate() {
            scope.entry(candidate.row.shard).or_default().push(n);
        }
        let values = Vec::from_iter(chunk.iter().map(|c| &c.value));
        let search = Search {
            cx,
            key,
            values: &values,
            lock: SearchLock::ForUpdate,
        };
        new.extend(
            search
                .read(session, &scope)
                .await?
                .into_iter()
                .map(|(_, row)| row.values),
        );
    }
    cx.locate(session, &new).await
}
