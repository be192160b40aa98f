//! Rows that an UPDATE took on the copies are updated on their shards one after the other, so that triggers
//! run in the statement's order.

use super::added::with_warnings;
use super::place::{cells, put_row, shards_of};
use super::reported::Reported;
use super::writer::{Options, Writer};
use crate::exec::gather::scratch::Scratch;
use crate::exec::gather::select::start;
use crate::exec::gather::source::{Sources, client_settings};
use crate::exec::request::Request;
use crate::exec::write::common_time;
use crate::exec::{Run, leased};
use crate::session::{Session, Stop};
use catalog::SameName;
use errors::WriteError;
use router::Refusal;
use router::plan::staged::{Changing, ROW, RowByRow, TURN};
use shard::StreamEnd;
use sql::Lexed;

/// The request for the copies, so that it gives each row its turn.
pub(super) fn request(s: &Session, request: &Request, run: Run<'_>) -> Result<Request, Stop> {
    let unread = || Refusal::syntax("an UPDATE whose SET was not found");
    let text = match request {
        Request::Query(text) => text,
        Request::Execute(e) => &e.text,
        Request::Bulk(_) => return Err(unread().into()),
    };
    let lexed = Lexed::new(text, s.client.settings.mode, s.worker.flavor.get());
    let text = RowByRow::with_turns(text, &lexed.map_err(Refusal::syntax)?.tokens);
    Ok(leased::request_with(s, run, text.ok_or_else(unread)?))
}

/// Updates the rows. Only the shards know how many of them change.
pub(super) async fn write(
    s: &mut Session,
    scratch: &mut Scratch,
    one: &Changing,
    (rows, run): (&RowByRow, Run<'_>),
    reported: &mut Reported,
) -> Result<(), Stop> {
    let table = one.table.name.to_string();
    if !one.target.is_transactional {
        // What is refused below could not be taken back.
        return Err(WriteError::StagedTrigger { table }.into());
    }
    // Triggers see times in the client's zone.
    let settings = client_settings(&s.worker, &s.client);
    scratch.conn()?.plan_session(&settings, None);
    check_moments(scratch, one, rows).await?;
    let options = Options {
        is_split: one.table.sharding().is_some(),
        clock: common_time(s),
        ..Default::default()
    };
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let sources = Sources::new(worker, client, branches, (1, false)).writing();
    let statements = vec![rows.statement(one)];
    let mut writer = Writer::new(sources.with_client_settings(), statements, options);
    let work = async {
        let done = each(scratch, one, (rows, run), &mut writer).await;
        writer.end(done).await
    };
    let done = steps.wait((worker, &s.io, client), thread, work).await;
    let sums = s.branches.after_steps(client, done).await?;
    let Some(sum) = sums.into_iter().find(|sum| !sum.info.is_empty()) else {
        return Ok(());
    };
    if matched(&sum.info) != matched(&reported.ok.info) {
        return Err(WriteError::StagedLost { table }.into());
    }
    if sum.diagnostics.count() > 0 {
        // The copies may have given the same one, and it has another row's number.
        return Err(WriteError::StagedTrigger { table }.into());
    }
    reported.ok.affected_rows = sum.affected;
    reported.ok.info = with_warnings(&sum.info, reported.ok.warnings);
    Ok(())
}

/// The first number of "Rows matched: 2  Changed: 1  Warnings: 0", in whatever language.
fn matched(info: &[u8]) -> Option<&[u8]> {
    info.split(|b| !b.is_ascii_digit()).find(|n| !n.is_empty())
}

/// Refuses values and keys that would not arrive as they are, written as times in the session's zone.
async fn check_moments(scratch: &mut Scratch, one: &Changing, rows: &RowByRow) -> Result<(), Stop> {
    let is_moment = |name: &&String| {
        let column = one.table.definition.column(name);
        column.is_some_and(|c| c.base_type() == "timestamp")
    };
    for (table, columns, number) in [
        (&one.table.name, &rows.assigned, TURN),
        (&one.before(), &one.target.primary, ROW),
    ] {
        let moments = Vec::from_iter(columns.iter().filter(is_moment).map(String::as_str));
        let conn = scratch.conn()?;
        if conn.has_repeated_time(table, &moments, (number, 0)).await? {
            let table = one.table.name.to_string();
            return Err(WriteError::RepeatedHour { table }.into());
        }
    }
    Ok(())
}

async fn each(
    scratch: &mut Scratch,
    one: &Changing,
    (plan, run): (&RowByRow, Run<'_>),
    writer: &mut Writer<'_>,
) -> Result<(), Stop> {
    let (select, locating) = (plan.rows(one), RowByRow::locating(one));
    let assigned = plan.assigned.len();
    let conn = scratch.conn()?;
    let mut rows = start(conn, select.as_bytes(), (&[], None)).await?;
    while rows.next(conn).await? {
        writer.check_interruption()?;
        let cells = cells(&rows).map_err(|e| conn.broken(e))?;
        let cell = |name: &str| {
            let at = locating.iter().position(|c| c.is_name(name))?;
            cells.get(assigned + at).copied()
        };
        let values = &cells[..cells.len().min(assigned + one.target.primary.len())];
        for shard in shards_of(writer.worker(), run.catalog, &one.table, cell).await? {
            writer.add(shard, 0, |batch| put_row(batch, values)).await?;
        }
        // The first row that a trigger refuses ends the statement.
        writer.flush().await?;
    }
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        _ => Ok(()),
    }
}
