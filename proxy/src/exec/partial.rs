//! Aggregates that shards send of their rows go to temporary tables on one of them, where the client's
//! statement adds them up and finishes them: COALESCE(SUM(x), 0) moves a row of each shard, not all rows.

use super::gather::definition::columns_of;
use super::gather::fill::in_time;
use super::gather::scratch::{Scratch, copying};
use super::gather::{aggregates::aggregates, probe, within};
use super::merge::Merged;
use super::request::Request;
use super::{Run, write};
use crate::session::client_io::OUT_BYTES_MAX;
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::waiting::unless_ended;
use crate::session::{Outcome, Session, Stop};
use errors::{Cause, ClientError, ReadError};
use router::plan::insert::Param;
use router::plan::merge::{PartRoute, PartialRoute};
use shard::conn::ServerAnswer;
use shard::{COPIED_ROW_BYTES_MAX, RowStream, ServerConn, ShardError, StreamEnd};
use wire::column::{ResultColumn, column_type as t};
use wire::result_writer::ResultWriter;
use wire::rows::RowsEnd;

/// Digits of the largest DECIMAL.
pub(super) const DIGITS_MAX: u32 = 65;
/// Collation number of what is no text.
const BINARY: u16 = 63;
/// Flags that a column has or loses by the way in which it was found: those of keys, BINARY_FLAG,
/// PART_KEY_FLAG and GROUP_FLAG.
const FLAGS_OF_RUN: u16 = 2 | 4 | 8 | 1 << 7 | 1 << 14 | 1 << 15;

/// Runs the statement, unless its values do not allow that: then nothing was sent to the client.
pub(super) async fn run(
    s: &mut Session,
    route: &PartialRoute,
    run: Run<'_>,
) -> Result<Merged, Stop> {
    // Parts of the client's text are sent beside names of ours, and values go on as they come. With
    // max_sort_length, shards would group by a part of what one server counts whole.
    if !s.client.settings.sends_utf8() || s.may_sort_by_less() {
        return Ok(Merged::NotThisTime);
    }
    let time = write::common_time(s).filter(|_| run.plan.traits.clock);
    let mut scratch = Scratch::open(s, route.scratch, run.plan.traits).await?;
    let work = prepared(s, &mut scratch, route, run);
    let columns = unless_ended(&s.worker, &s.io, &s.client.info, work).await??;
    let Some(columns) = columns else {
        scratch.close(&s.worker).await;
        return Ok(Merged::Unfit);
    };
    let bytes = match filled(s, &mut scratch, route, (run, time.as_deref())).await? {
        Some(bytes) if !is_ambiguous(s, &mut scratch, route).await? => bytes,
        _ => {
            scratch.close(&s.worker).await;
            return Ok(Merged::NotThisTime);
        }
    };
    let finished = finish(s, &mut scratch, route, (run, &columns, time)).await?;
    scratch.close(&s.worker).await;
    Ok(match finished {
        Some(outcome) => Merged::Done(Box::new(Outcome {
            bytes,
            shards: route.shards.iter().copied().collect(),
            ..outcome
        })),
        // Its columns were compared beforehand: these rows were in the way.
        None if route.is_nested => Merged::NotThisTime,
        None => Merged::Unfit,
    })
}

/// Fills the tables and gives the bytes that moved; `None` if copies of rows are to be tried instead.
async fn filled(
    s: &mut Session,
    scratch: &mut Scratch,
    route: &PartialRoute,
    (run, time): (Run<'_>, Option<&str>),
) -> Result<Option<usize>, Stop> {
    let limit = s
        .client
        .settings
        .time_limit()
        .filter(|_| route.copies.is_some());
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let session = (&*s.worker, &s.client, &mut s.branches);
    // Each shard warns of what one server would warn of once.
    let filling = aggregates(session, scratch, (run.catalog, route, run.bound), time);
    let is_too_much =
        |e: &ClientError| matches!(e.cause(), Cause::Read(ReadError::GatherLimit { .. }));
    let filling = Box::pin(steps.wait((&s.worker, &s.io, &s.client), thread, filling));
    let done = within((limit, &steps), in_time((&s.worker, &steps), filling)).await;
    let bytes = match s.branches.after_steps(&s.client, done).await {
        Err(Stop::Error(e)) if route.is_linked && is_too_much(&e) => None,
        filled => filled?,
    };
    let Some(copies) = route.copies.as_ref().filter(|_| bytes.is_some()) else {
        return Ok(bytes);
    };
    let cut = probe::cut_in_repeated_hour(s, scratch, copies).await?;
    Ok(bytes.filter(|_| cut.is_none()))
}

/// Makes the tables; gives the columns of the client's statement, as servers describe it, or `None` if its
/// aggregates do not add up exactly. Columns that are the same on these tables need no description.
async fn prepared(
    s: &Session,
    scratch: &mut Scratch,
    route: &PartialRoute,
    run: Run<'_>,
) -> Result<Option<Vec<Option<ResultColumn>>>, Stop> {
    let conn = scratch.conn()?;
    conn.plan_session(&s.client.settings.all, s.client.database.on_servers());
    let Ok(columns) = columns_of(conn, run.text).await? else {
        return Ok(None);
    };
    for part in &route.parts {
        if !create(scratch, part).await? {
            return Ok(None);
        }
    }
    let mut columns: Vec<_> = columns.into_iter().map(Some).collect();
    if route.is_nested {
        let Ok(finished) = columns_of(scratch.conn()?, &route.finish).await? else {
            return Ok(None);
        };
        let values = |c: &ResultColumn| (c.kind, c.decimals, c.collation);
        if !finished
            .iter()
            .map(values)
            .eq(columns.iter().flatten().map(values))
        {
            return Ok(None);
        }
        for (own, finished) in columns.iter_mut().zip(&finished) {
            own.take_if(|own| own == finished);
        }
    }
    scratch.conn()?.plan_session(&copying(&s.worker), None);
    Ok(Some(columns))
}

/// Makes the table for one part; false if its aggregates do not add up exactly.
async fn create(scratch: &mut Scratch, route: &PartRoute) -> Result<bool, Stop> {
    let Ok(parts) = columns_of(scratch.conn()?, &route.definition).await? else {
        return Ok(false);
    };
    // A sum that has all digits that there can be may be cut already, and says nothing of it.
    let is_exact = |c: &ResultColumn| c.kind == t::NEWDECIMAL && c.length <= DIGITS_MAX;
    let exact = |n: &usize| parts.get(*n).is_some_and(is_exact);
    let is_moment = |c: &ResultColumn| c.kind == t::TIMESTAMP;
    // Of equal texts, which one is the smallest depends on the order of the rows.
    let is_text = |c: &ResultColumn| c.collation != BINARY;
    let has_text = parts.iter().skip(route.groups).any(is_text);
    if !route.sums.iter().all(exact) || parts.iter().any(is_moment) || has_text {
        return Ok(false);
    }
    let definition = format!(
        "ENGINE=InnoDB {}",
        String::from_utf8_lossy(&route.definition)
    );
    let created = scratch
        .define(&route.table, &route.columns, &definition)
        .await;
    if let Err(ShardError::Server { .. }) = created {
        // A setting of the server or the session forbids such a table.
        return Ok(false);
    }
    created?;
    Ok(true)
}

/// True if texts that count as equal look different: one server shows that which it reads first.
async fn is_ambiguous(
    s: &Session,
    scratch: &mut Scratch,
    route: &PartialRoute,
) -> Result<bool, Stop> {
    for question in route.parts.iter().filter_map(|p| p.ambiguity.as_ref()) {
        let asking = scratch.conn()?.run(question);
        let answer: Result<ServerAnswer, ShardError> =
            unless_ended(&s.worker, &s.io, &s.client.info, asking).await?;
        if answer?.number() != Some(0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs the client's statement on the table; `None` if the server refuses that.
async fn finish(
    s: &mut Session,
    scratch: &mut Scratch,
    route: &PartialRoute,
    (run, columns, time): (Run<'_>, &[Option<ResultColumn>], Option<String>),
) -> Result<Option<Outcome>, Stop> {
    let text = route.finish.as_slice();
    let database = s.client.database.on_servers();
    let request = match run.bound {
        None => Request::Query(text.into()),
        Some(bound) => {
            let params = route.finish_params.iter();
            let params: Vec<Param> = params.map(|n| Param::Client(*n)).collect();
            bound.request_of(text.into(), shard::prepared::ONCE, &params)
        }
    };
    let conn = scratch.conn()?;
    conn.plan_session(&s.client.settings.all, database);
    if let Some(time) = &time {
        conn.plan_clock(time);
    }
    let queued = unless_ended(&s.worker, &s.io, &s.client.info, request.queue(conn)).await??;
    if queued.is_err() {
        return Ok(None);
    }
    conn.flush().await?;
    let Some((writer, end)) = pass_on(s, conn, columns, run.more).await? else {
        return Ok(None);
    };
    let warnings = match end.warnings {
        0 => Diagnostics::default(),
        _ => diagnostics::fetch(conn).await?,
    };
    let (rows, status) = (writer.rows, s.status() | run.more);
    s.io.put_packets(|out, seq| writer.end(out, seq, RowsEnd { status, ..end }));
    Ok(Some(Outcome {
        path: Path::Several,
        row_count: Some(-1),
        found_rows: Some(rows),
        conditions: warnings.into(),
        ..Default::default()
    }))
}

/// A column as it was described before the statement ran, with the flags that only running it gives.
fn as_run((described, run): (&Option<ResultColumn>, &ResultColumn)) -> ResultColumn {
    let described = described.as_ref().unwrap_or(run);
    ResultColumn {
        flags: described.flags & !FLAGS_OF_RUN | run.flags & FLAGS_OF_RUN,
        ..described.clone()
    }
}

/// Sends the rows of the answer that is due as rows of these columns; `None` if they are not, and nothing was
/// sent. The end is left to the caller.
async fn pass_on(
    s: &mut Session,
    conn: &mut ServerConn,
    columns: &[Option<ResultColumn>],
    more: u16,
) -> Result<Option<(ResultWriter, RowsEnd)>, Stop> {
    let (mark, status, capabilities) = (s.io.mark(), s.status() | more, s.io.capabilities);
    let mut rows = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
    unless_ended(&s.worker, &s.io, &s.client.info, rows.open(conn)).await??;
    let count = columns.len();
    let columns: Vec<ResultColumn> = columns.iter().zip(rows.columns()).map(as_run).collect();
    let kinds = |list: &[ResultColumn]| list.iter().map(|c| c.kind).collect::<Vec<_>>();
    let is_alike = columns.len() == count && kinds(rows.columns()) == kinds(&columns);
    let mut is_flushed = false;
    let mut begun = None;
    s.io.put_packets(|out, seq| {
        begun = Some(ResultWriter::begin(
            out,
            seq,
            &columns,
            capabilities,
            status,
        ));
    });
    let Some(mut writer) = begun else {
        return Ok(None);
    };
    while unless_ended(&s.worker, &s.io, &s.client.info, rows.next(conn)).await?? {
        if !is_alike {
            continue;
        }
        s.io.put_packets(|out, seq| writer.row(out, seq, rows.row()));
        if s.io.queued() > OUT_BYTES_MAX {
            is_flushed = true;
            s.io.flush().await.map_err(|_| Stop::Gone)?;
        }
    }
    let end = match rows.end() {
        Some(StreamEnd::Rows(end)) if is_alike => *end,
        // It ends the rows that are out.
        Some(StreamEnd::Err(err)) if is_flushed => return Err(Stop::Server(err.clone())),
        _ => {
            s.io.rewind(mark);
            return Ok(None);
        }
    };
    Ok(Some((writer, end)))
}
