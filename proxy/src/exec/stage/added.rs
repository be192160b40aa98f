//! Rows that an INSERT or REPLACE added to the stand-in are inserted on their shards.

use super::place::{Cell, cells, put_row, shards_of};
use super::reported::Reported;
use super::writer::{Options, Sum, Writer, counted};
use crate::exec::gather::scratch::Scratch;
use crate::exec::gather::select::start;
use crate::exec::gather::source::{Sources, client_settings};
use crate::exec::stored_id::is_id_known;
use crate::exec::write::{Duplicates, common_time};
use crate::exec::{Run, new_ids, stored_id};
use crate::session::{Session, Stop};
use catalog::{Placement, SameName};
use errors::{InsertError, ReadError};
use router::args::ParamRef;
use router::plan::staged::{Added, Changing, ROW, RowStatement};
use router::traits::Traits;
use shard::StreamEnd;
use sql::TokenRange;
use sql::insert::InsertVerb;
use sql::splice::excerpt;
use wire::column::{ResultColumn, column_type};

/// The AUTO_INCREMENT values of the new rows.
struct Ids {
    /// Place of the column.
    at: usize,
    /// Those that the proxy gives, in order; `None` where the table's server gives them.
    given: Option<std::vec::IntoIter<u64>>,
    /// 0 is a value.
    zero_is_value: bool,
    /// The first that is given.
    first: Option<u64>,
    /// The last that the statement gives itself.
    last_own: Option<u64>,
}

/// Inserts the rows.
pub(super) async fn write(
    s: &mut Session,
    scratch: &mut Scratch,
    one: &Changing,
    (added, run): (&Added, Run<'_>),
    reported: &mut Reported,
) -> Result<(), Stop> {
    let mut ids = ids(s, scratch, one, added).await?;
    let given = ids.as_ref().and_then(|ids| ids.given.clone());
    let drawn = given.as_ref().map_or(&[][..], |ids| ids.as_slice());
    let tail = tail(added, run);
    let of_tail = traits_of(added.on_duplicate.unwrap_or(TokenRange::new(0, 0)), run);
    let mut events = one.table.definition.triggers.iter().map(|t| &t.event);
    let has_triggers = events.any(|e| e.ends_with("INSERT") || added.replace);
    let clock = common_time(s);
    let settings = client_settings(&s.worker, &s.client);
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let mut sources = Sources::new(worker, client, branches, (1, false)).writing();
    if !tail.is_empty() || has_triggers {
        // What it says of the rows must mean the same there, and so must the time zone to triggers.
        sources = sources.with_client_settings();
        scratch.conn()?.plan_session(&settings, None);
        check_moments(scratch, one).await?;
    }
    let counted = counted(run.catalog, &one.table);
    let options = Options {
        counted,
        is_split: one.table.sharding().is_some(),
        duplicates: Duplicates::of(added.ignore),
        clock: clock.filter(|_| counted.is_some() || has_triggers),
        insert_id: (of_tail.last_insert_id || has_triggers).then_some(client.last.insert_id),
        behind: run
            .bound
            .filter(|_| !tail.is_empty())
            .map(|b| (b, added.params_before)),
    };
    let insert = RowStatement::insert(one, InsertVerb::of(added.replace, added.ignore), tail);
    let mut writer = Writer::new(sources, vec![insert], options);
    let mut by_expression = None;
    let work = async {
        let written = async {
            rows(scratch, one, run, &mut ids, &mut writer).await?;
            writer.flush().await?;
            by_expression = set_by_tail(&mut writer, of_tail, is_id_known(run, drawn)).await?;
            Ok(())
        };
        let done = written.await;
        writer.end(done).await
    };
    let done = steps.wait((worker, &s.io, client), thread, work).await;
    let sums = s.branches.after_steps(client, done).await?;
    let last_id = sums.last().map_or(0, |sum| sum.last_id);
    let counts_itself = added.replace || added.ignore || added.on_duplicate.is_some();
    let is_load = run.plan.traits.loads;
    for sum in sums {
        report(reported, sum, ids.as_ref(), (counts_itself, is_load));
    }
    report_id(s, (one, added, run), drawn, reported).await?;
    if reported.insert_id.is_none() && added.on_duplicate.is_some() {
        // Without a new row a server says the id of the last row, or what an expression made of it.
        (reported.insert_id, reported.ok.last_insert_id) = (by_expression, last_id);
    }
    let ids = added.returning.map_or(&[][..], |_| drawn);
    if let Some(put_ids) = one.put_ids(ids, s.client.settings.zero_is_value) {
        scratch.conn()?.run(&put_ids).await?;
    }
    Ok(())
}

/// What LAST_INSERT_ID(expression) in ON DUPLICATE KEY UPDATE has left.
async fn set_by_tail(
    writer: &mut Writer<'_>,
    of_tail: Traits,
    last_row_decides: bool,
) -> Result<Option<u64>, Stop> {
    match of_tail.sets_last_insert_id {
        false => Ok(None),
        true if writer.has_one_order() || last_row_decides => writer.last_insert_id().await,
        true => Err(ReadError::LastInsertId.into()),
    }
}

fn traits_of(range: TokenRange, run: Run<'_>) -> Traits {
    let tokens = run
        .lexed
        .tokens
        .get(range.start as usize..range.end as usize);
    Traits::of(run.text, tokens.unwrap_or_default())
}

/// Finds the first of the drawn ids that a row has kept.
async fn report_id(
    s: &mut Session,
    (one, added, run): (&Changing, &Added, Run<'_>),
    drawn: &[u64],
    reported: &mut Reported,
) -> Result<(), Stop> {
    let is_load = run.plan.traits.loads;
    let is_whole =
        is_load && reported.ok.affected_rows == drawn.len() as u64 && reported.ok.warnings == 0;
    if (added.ignore || added.on_duplicate.is_some()) && !drawn.is_empty() && !is_whole {
        let counted = counted(run.catalog, &one.table);
        let sharding = one.table.sharding();
        let shards = sharding.map_or(counted.as_slice(), |s| s.shards());
        let said = (&mut reported.ok, &mut reported.diagnostics);
        reported.insert_id = stored_id::first(s, (&one.table, shards), drawn, said).await;
        reported.ok.last_insert_id = reported.insert_id.filter(|_| !is_load).unwrap_or(0);
    }
    let rows_end = added
        .on_duplicate
        .map_or(run.lexed.tokens.len() as u32, |tail| tail.start);
    let is_set_by_rows = || traits_of(TokenRange::new(0, rows_end), run).sets_last_insert_id;
    // The ids of the stand-in have taken the place of that value.
    match run.plan.traits.sets_last_insert_id && reported.insert_id.is_none() && is_set_by_rows() {
        true => Err(ReadError::LastInsertId.into()),
        false => Ok(()),
    }
}

/// Refuses rows that would not arrive as they are, written as times in the session's zone.
async fn check_moments(scratch: &mut Scratch, one: &Changing) -> Result<(), Stop> {
    let columns = one.table.definition.columns.iter();
    let moments = columns.filter(|c| c.base_type() == "timestamp" && c.generated.is_none());
    let moments = Vec::from_iter(moments.map(|c| &*c.name));
    let new = (ROW, one.copied);
    match scratch
        .conn()?
        .has_repeated_time(&one.table.name, &moments, new)
        .await?
    {
        false => Ok(()),
        true => {
            let table = one.table.name.to_string();
            Err(errors::WriteError::RepeatedHour { table }.into())
        }
    }
}

/// Sends each new row to its shards.
async fn rows(
    scratch: &mut Scratch,
    one: &Changing,
    run: Run<'_>,
    ids: &mut Option<Ids>,
    writer: &mut Writer<'_>,
) -> Result<(), Stop> {
    let columns = &one.target.columns;
    let select = one.new_rows();
    let conn = scratch.conn()?;
    let mut rows = start(conn, select.as_bytes(), (&[], None)).await?;
    let mut id_column = None;
    while rows.next(conn).await? {
        let mut cells = cells(&rows).map_err(|e| conn.broken(e))?;
        let id = ids
            .as_mut()
            .and_then(|ids| Some((ids.at, ids.next(&cells)?)));
        if let Some((at, id)) = &id {
            let column = id_column.get_or_insert_with(|| id_column_like(cells[*at].0));
            cells[*at] = (column, id.as_ref().map(|bytes| &bytes[..]));
        }
        let cell = |name: &str| {
            let at = columns.iter().position(|c| c.is_name(name))?;
            cells.get(at).copied()
        };
        for shard in shards_of(writer.worker(), run.catalog, &one.table, cell).await? {
            writer.add(shard, 0, |batch| put_row(batch, &cells)).await?;
        }
    }
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        _ => Ok(()),
    }
}

/// The column of ids that the proxy gives.
fn id_column_like(column: &ResultColumn) -> ResultColumn {
    const UNSIGNED: u16 = 0x20;
    ResultColumn {
        kind: column_type::LONGLONG,
        flags: UNSIGNED,
        ..column.clone()
    }
}

impl Ids {
    /// The value in place of the row's own, if it has none: `Some(None)` leaves it to the server.
    fn next(&mut self, row: &[Cell<'_>]) -> Option<Option<[u8; 8]>> {
        let value = row.get(self.at).and_then(|(column, value)| {
            let value = ParamRef::of_cell(column, *value);
            match value {
                router::args::ParamRef::Int(n) => Some(n),
                router::args::ParamRef::Double(n) => Some(n as i128),
                _ => None,
            }
        });
        match value {
            None => {}
            Some(0) if !self.zero_is_value => {}
            Some(n) => {
                self.last_own = u64::try_from(n).ok();
                return None;
            }
        }
        let id = self
            .given
            .as_mut()
            .map(|ids| ids.next().unwrap_or_default());
        self.first = self.first.or(id);
        Some(id.map(u64::to_le_bytes))
    }
}

/// Draws ids for the rows that have none.
async fn ids(
    s: &mut Session,
    scratch: &mut Scratch,
    one: &Changing,
    added: &Added,
) -> Result<Option<Ids>, Stop> {
    let Some(name) = &one.target.auto_increment else {
        return Ok(None);
    };
    let Some(at) = one.target.columns.iter().position(|c| c == name) else {
        return Ok(None);
    };
    let zero_is_value = s.client.settings.zero_is_value;
    if zero_is_value && added.has_default_id {
        let (column, table) = (name.to_string(), one.table.name.to_string());
        return Err(InsertError::DefaultId { column, table }.into());
    }
    let mut given = None;
    // The counter of a single table is its server's.
    let is_single = matches!(one.table.placement, Placement::Single(_));
    if one.table.auto_increment.is_some() && !is_single {
        let conn = scratch.conn()?;
        let answer = conn.run(&one.count_ids(name, zero_is_value)).await?;
        let found = answer.text_rows().map_err(|e| conn.broken(e))?;
        let number = |i: usize| -> u64 {
            let cell = found.first().and_then(|r| r.get(i));
            cell.and_then(|c| c.parse().ok()).unwrap_or(0)
        };
        let (rows, missing, max) = (number(0), number(1), number(2));
        let explicit = s.worker.shared.config.explicit_ids;
        if let Some(id) = one
            .table
            .sequence_key()
            .filter(|_| rows > missing && !explicit)
        {
            let (column, table) = (id.to_string(), one.table.name.to_string());
            return Err(InsertError::GivenId { column, table }.into());
        }
        if max > 0 {
            s.worker.shared.ids.observe(one.table.id, max).await?;
        }
        let drawn = match missing {
            0 => Vec::new(),
            n => new_ids::consecutive(s, &one.table, n).await?,
        };
        given = Some(drawn.into_iter());
    }
    Ok(Some(Ids {
        at,
        given,
        zero_is_value,
        first: None,
        last_own: None,
    }))
}

/// ON DUPLICATE KEY UPDATE, as the client wrote it, but for columns of the query.
fn tail(added: &Added, run: Run<'_>) -> Vec<u8> {
    let Some(range) = added.on_duplicate else {
        return Vec::new();
    };
    let (mut out, mut at) = (vec![b' '], range.start);
    let put = |out: &mut Vec<u8>, part: TokenRange| {
        if !part.is_empty() {
            out.extend_from_slice(&excerpt(run.text, &run.lexed.tokens, part));
        }
    };
    for (column, value) in &added.of_query {
        put(&mut out, TokenRange::new(at, column.start));
        out.extend_from_slice(value.as_bytes());
        at = column.end;
    }
    put(&mut out, TokenRange::new(at, range.end));
    out
}

/// The text with the number of all warnings at its end.
pub(super) fn with_warnings(info: &[u8], warnings: u16) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    let counts = text.trim_end_matches(|c: char| c.is_ascii_digit());
    match counts.ends_with("Warnings: ") {
        true => format!("{counts}{warnings}").into_bytes(),
        false => info.to_vec(),
    }
}

/// "Records: 3  Deleted: 0  Skipped: 1  Warnings: 0" where so many rows were changed.
fn loaded(info: &[u8], affected: u64) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    let numbers = text.split(|c: char| !c.is_ascii_digit());
    let numbers: Vec<u64> = numbers.filter_map(|n| n.parse().ok()).collect();
    let [records, _, skipped, warnings] = numbers[..] else {
        return info.to_vec();
    };
    let deleted = affected.saturating_sub(records);
    let skipped = skipped + records.saturating_sub(affected);
    format!("Records: {records}  Deleted: {deleted}  Skipped: {skipped}  Warnings: {warnings}")
        .into_bytes()
}

/// What is reported of the rows: by the statement on the copies, unless their own shards decide what
/// becomes of them.
fn report(
    reported: &mut Reported,
    sum: Sum,
    ids: Option<&Ids>,
    (counts_itself, is_load): (bool, bool),
) {
    reported.ok.last_insert_id = 0;
    if counts_itself {
        reported.ok.affected_rows = sum.affected;
        if is_load {
            reported.ok.info = loaded(&reported.ok.info, sum.affected);
        } else if !reported.ok.info.is_empty() && !sum.info.is_empty() {
            reported.ok.info = sum.info;
        }
        let warnings = sum.diagnostics.count() as u16;
        reported.ok.warnings = reported.ok.warnings.saturating_add(warnings);
        reported.diagnostics.add(sum.diagnostics);
    }
    if counts_itself {
        reported.ok.info = with_warnings(&reported.ok.info, reported.ok.warnings);
    }
    let Some(ids) = ids.filter(|_| reported.ok.affected_rows > 0) else {
        return;
    };
    let by_server = Some(sum.insert_id).filter(|id| *id != 0 && ids.given.is_none());
    reported.insert_id = ids.first.or(by_server);
    // LOAD DATA says no id.
    let said = reported.insert_id.or(ids.last_own).filter(|_| !is_load);
    reported.ok.last_insert_id = said.unwrap_or(0);
}
