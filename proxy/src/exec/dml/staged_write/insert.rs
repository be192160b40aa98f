//! Applies a staged INSERT or REPLACE: inserts the temporary table's new rows on their shards.

use super::index_entries::NewRows;
use super::response::WriteResponse;
use super::row_routing::{Cell, cells, put_row, shards_of};
use super::writer::{Options, Totals, Writer, counted};
use crate::exec::Run;
use crate::exec::backend::insert_id;
use crate::exec::dml::auto_increment::{IdRange, no_ids};
use crate::exec::dml::global_keys::{KeyContext, claim, duplicates};
use crate::exec::dml::last_insert_id::is_id_known;
use crate::exec::dml::{auto_increment, last_insert_id};
use crate::exec::read::gather::connection::GatherConn;
use crate::exec::read::gather::source::{client_settings, run_steps};
use crate::exec::transaction::cross_shard_write::{Duplicates, add_info, common_time};
use crate::session::{ExecError, Session};
use catalog::{Placement, SameName, ShardId};
use errors::{InsertError, ReadError};
use router::StatementFlags;
use router::bind::args::ParamRef;
use router::plan::dml::insert::DuplicateHandling;
use router::plan::dml::staged_write::{Added, ROW_COLUMN, RowStatement, StagingTable};
use router::plan::global_keys::GlobalKeys;
use shard::RowStream;
use sql::insert::{InsertSource, InsertVerb};
use sql::splice::excerpt;
use sql::{Statement, TokenRange};
use wire::column::{ResultColumn, column_type};

/// The AUTO_INCREMENT values of the new rows.
struct Ids {
    /// The index of the AUTO_INCREMENT column.
    at: usize,
    /// The ids that the proxy allocated, in order; `None` if the table's server generates them.
    generated: Option<IdRange>,
    /// NO_AUTO_VALUE_ON_ZERO: 0 is an explicit value.
    zero_is_value: bool,
    /// The first generated id.
    first: Option<u64>,
    /// The last id that the statement specified explicitly.
    last_explicit: Option<u64>,
    /// Some row has an explicit id that the proxy may have to check.
    has_explicit: bool,
    /// Some row that has been sent had no id.
    has_missing: bool,
}

/// Sends the new rows of a staging table to their shards, in one or several steps.
struct Inserter<'a> {
    staging: &'a StagingTable,
    added: &'a Added,
    run: Run<'a>,
    ids: Option<Ids>,
    /// The ids that the proxy allocated for the statement.
    allocated: &'a IdRange,
    sum: Totals,
    /// The value that LAST_INSERT_ID(expr) set in ON DUPLICATE KEY UPDATE.
    by_expression: Option<u64>,
}

/// Inserts the new rows on their shards and updates `response`.
pub(super) async fn write(
    session: &mut Session,
    gather: &mut GatherConn,
    staging: &StagingTable,
    added: &Added,
    run: Run<'_>,
    response: &mut WriteResponse,
) -> Result<(), ExecError> {
    let ids = ids(session, gather, staging, added).await?;
    let generated = ids.as_ref().and_then(|ids| ids.generated.clone());
    let allocated = &generated.unwrap_or_else(no_ids);
    let gives_ids = ids.as_ref().is_some_and(|ids| ids.has_explicit);
    let mut inserter = Inserter {
        staging,
        added,
        run,
        ids,
        allocated,
        sum: Totals::default(),
        by_expression: None,
    };
    if inserter.needs_client_settings() {
        gather
            .conn()?
            .plan_session(&client_settings(&session.worker, &session.client), None);
        check_timestamps(gather, staging).await?;
    }
    match GlobalKeys::of(run.catalog, &staging.table)?
        .filter(|keys| gives_ids || keys.has_indexed_key())
    {
        Some(keys) => Box::pin(inserter.with_global_keys(session, gather, &keys)).await?,
        None => drop(
            inserter
                .step(session, gather, &staging.new_rows(), &[])
                .await?,
        ),
    }
    let has_query = matches!(&run.plan.statement, Statement::Insert(Some(insert))
        if matches!(insert.source, InsertSource::Select(_)));
    let last_id = match inserter.sum.last_id {
        // In an upsert from a query, a server resets each row before it takes the id to report.
        _ if has_query && inserter.by_expression.is_none() => 0,
        0 if inserter.checks_lost_id() => inserter.by_expression.unwrap_or(0),
        reported => reported,
    };
    let Inserter {
        ids,
        sum,
        by_expression,
        ..
    } = inserter;
    report(response, sum, ids.as_ref(), added, run);
    report_id(session, staging, added, run, allocated, response).await?;
    if response.insert_id.is_none() && added.on_duplicate.is_some() {
        // Without a new row, a server reports the last row's id, or LAST_INSERT_ID(expr).
        response.insert_id = by_expression;
        response.ok.last_insert_id = last_id;
    }
    if added.returning.is_some()
        && let Some(assign_ids) =
            staging.assign_ids(allocated.clone(), session.client.settings.zero_is_value)
    {
        gather.conn()?.run(&assign_ids).await?;
    }
    Ok(())
}

impl Inserter<'_> {
    fn has_triggers(&self) -> bool {
        let mut triggers = self.staging.table.definition.triggers.iter();
        triggers.any(|t| t.event.ends_with("INSERT") || self.added.verb == InsertVerb::Replace)
    }

    /// Returns true if LAST_INSERT_ID() is preset to the marker of [`insert_id`]. A user's trigger could read
    /// the marker.
    fn checks_lost_id(&self) -> bool {
        insert_id::may_be_lost(self.run.plan.flags)
            && self.staging.table.definition.triggers.is_empty()
    }

    /// ON DUPLICATE KEY UPDATE and triggers need the client's settings and time zone.
    fn needs_client_settings(&self) -> bool {
        self.added.on_duplicate.is_some() || self.has_triggers()
    }

    /// Inserts all rows and enforces the table's global keys.
    async fn with_global_keys(
        &mut self,
        session: &mut Session,
        gather: &mut GatherConn,
        keys: &GlobalKeys,
    ) -> Result<(), ExecError> {
        let staging = self.staging;
        let handling = self.added.handling;
        let catalog = self.run.catalog;
        let cx = KeyContext { keys, catalog };
        cx.check_transactional()?;
        if handling == DuplicateHandling::Error {
            self.step(session, gather, &staging.new_rows(), &[]).await?;
        }
        let mut new_rows = NewRows::of(
            staging,
            self.allocated.clone(),
            session.client.settings.zero_is_value,
        );
        while let Some((numbers, rows)) = new_rows.next(session, gather, cx).await? {
            if handling == DuplicateHandling::Error {
                claim(session, cx, &[], &rows).await?;
                continue;
            }
            let write = async |session: &mut Session, placed: &[(usize, ShardId)]| {
                let number = |row: Option<&(usize, ShardId)>| row.map_or(0, |(n, _)| numbers[*n]);
                let select =
                    staging.new_rows_between(number(placed.first()), number(placed.last()));
                self.step(session, gather, &select, placed).await
            };
            let deleted = duplicates::insert(session, cx, handling, &rows, write).await?;
            self.sum.affected += deleted;
            self.sum.info = add_info(&self.sum.info, format!("0 {deleted} 0").as_bytes());
        }
        Ok(())
    }

    /// Inserts the rows that `select` reads, on the shards in `placed` or else on their own. Returns the
    /// affected rows.
    async fn step(
        &mut self,
        session: &mut Session,
        gather: &mut GatherConn,
        select: &str,
        placed: &[(usize, ShardId)],
    ) -> Result<u64, ExecError> {
        let staging = self.staging;
        let added = self.added;
        let run = self.run;
        let tail = tail(added, run);
        let has_triggers = self.has_triggers();
        let of_tail = flags_of(added.on_duplicate.unwrap_or(TokenRange::new(0, 0)), run);
        let clock = common_time(&session.client);
        let counted = counted(run.catalog, &staging.table);
        let tail_bound = run.bound.filter(|_| !tail.is_empty());
        let mut preset = self.by_expression.unwrap_or(session.client.last.insert_id);
        if self.checks_lost_id() {
            preset = insert_id::preset(run.plan.flags, preset);
        }
        let options = Options {
            counted,
            is_split: staging.table.sharding().is_some(),
            duplicates: Duplicates::of(added.verb == InsertVerb::Ignore),
            clock: clock.filter(|_| counted.is_some() || has_triggers),
            insert_id: (of_tail.last_insert_id || has_triggers).then_some(preset),
            tail_params: tail_bound.map(|b| (b, added.params_before)),
        };
        let insert = RowStatement::insert(staging, added.verb, tail);
        let sums = run_steps(session, gather.thread(), async |mut sources| {
            if self.needs_client_settings() {
                sources = sources.with_client_settings();
            }
            let mut writer = Writer::new(sources.writing(), vec![insert], options);
            let written = async {
                self.send_rows(gather, select, placed, &mut writer).await?;
                writer.flush().await?;
                let is_known = is_id_known(run, self.allocated.clone().next().is_some());
                let set = set_by_tail(&mut writer, of_tail, is_known).await?;
                self.by_expression = insert_id::evaluated(set).or(self.by_expression);
                Ok(())
            };
            let result = written.await;
            writer.end(result).await
        })
        .await?;
        let before = self.sum.affected;
        for sum in sums {
            self.sum.append(sum);
        }
        Ok(self.sum.affected - before)
    }

    /// Sends each row that `select` reads to its shard in `placed`, or else to its own shards.
    async fn send_rows(
        &mut self,
        gather: &mut GatherConn,
        select: &str,
        placed: &[(usize, ShardId)],
        writer: &mut Writer<'_>,
    ) -> Result<(), ExecError> {
        let staging = self.staging;
        let columns = &staging.target.columns;
        let mut placed = placed.iter();
        let conn = gather.conn()?;
        let mut rows = RowStream::select(conn, select).await?;
        let mut id_column = None;
        while rows.next_row(conn).await? {
            let mut cells = cells(&rows).map_err(|e| conn.broken(e))?;
            let id = self
                .ids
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
            let shards = match placed.next() {
                Some((_, shard)) => [*shard][..].into(),
                None => {
                    shards_of(
                        writer.worker(),
                        writer.zone(),
                        self.run.catalog,
                        &staging.table,
                        cell,
                    )
                    .await?
                }
            };
            for shard in shards {
                writer.add(shard, 0, |batch| put_row(batch, &cells)).await?;
            }
        }
        Ok(())
    }
}

/// Returns the value that LAST_INSERT_ID(expr) set in ON DUPLICATE KEY UPDATE.
async fn set_by_tail(
    writer: &mut Writer<'_>,
    of_tail: StatementFlags,
    last_row_decides: bool,
) -> Result<Option<u64>, ExecError> {
    if !of_tail.sets_last_insert_id {
        Ok(None)
    } else if writer.has_one_order() || last_row_decides {
        writer.last_insert_id().await
    } else {
        Err(ReadError::LastInsertId.into())
    }
}

fn flags_of(range: TokenRange, run: Run<'_>) -> StatementFlags {
    let tokens = run
        .lexed
        .tokens
        .get(range.start as usize..range.end as usize);
    StatementFlags::of(run.text, tokens.unwrap_or_default())
}

/// Reports the first allocated id that an inserted row actually has.
async fn report_id(
    session: &mut Session,
    staging: &StagingTable,
    added: &Added,
    run: Run<'_>,
    allocated: &IdRange,
    response: &mut WriteResponse,
) -> Result<(), ExecError> {
    let is_load = run.plan.flags.loads;
    let count = allocated.clone().count() as u64;
    let is_whole = is_load && response.ok.affected_rows == count && response.ok.warnings == 0;
    if (added.verb == InsertVerb::Ignore || added.on_duplicate.is_some()) && count > 0 && !is_whole
    {
        let counted = counted(run.catalog, &staging.table);
        let sharding = staging.table.sharding();
        let shards = sharding.map_or(counted.as_slice(), |s| s.shards());

        response.insert_id = last_insert_id::first_inserted(
            session,
            &staging.table,
            shards,
            allocated.clone(),
            &mut response.ok,
            &mut response.diagnostics,
        )
        .await;
        response.ok.last_insert_id = response.insert_id.filter(|_| !is_load).unwrap_or(0);
    }
    let rows_end = added
        .on_duplicate
        .map_or(run.lexed.tokens.len() as u32, |tail| tail.start);
    let is_set_by_rows = || flags_of(TokenRange::new(0, rows_end), run).sets_last_insert_id;
    // The temporary table's ids have overwritten the value of LAST_INSERT_ID(expr).
    if run.plan.flags.sets_last_insert_id && response.insert_id.is_none() && is_set_by_rows() {
        Err(ReadError::LastInsertId.into())
    } else {
        Ok(())
    }
}

/// Refuses rows whose TIMESTAMP values are ambiguous when written in the session's time zone.
pub(super) async fn check_timestamps(
    gather: &mut GatherConn,
    staging: &StagingTable,
) -> Result<(), ExecError> {
    let columns = staging.table.definition.columns.iter();
    let timestamps = columns.filter(|c| c.base_type() == "timestamp" && c.generated.is_none());
    let timestamps = Vec::from_iter(timestamps.map(|c| &*c.name));
    if gather
        .conn()?
        .has_ambiguous_timestamp(&staging.table.name, &timestamps, ROW_COLUMN, staging.copied)
        .await?
    {
        let table = staging.table.name.to_string();
        Err(errors::WriteError::AmbiguousTimestamp { table }.into())
    } else {
        Ok(())
    }
}

/// Returns the column definition for ids that the proxy generates.
fn id_column_like(column: &ResultColumn) -> ResultColumn {
    const UNSIGNED: u16 = 0x20;
    ResultColumn {
        kind: column_type::LONGLONG,
        flags: UNSIGNED,
        ..column.clone()
    }
}

impl Ids {
    /// Returns the generated id for a row, or `None` if it has an explicit one. `Some(None)` leaves the id to
    /// the server.
    fn next(&mut self, row: &[Cell<'_>]) -> Option<Option<[u8; 8]>> {
        let value = row.get(self.at).and_then(|(column, value)| {
            let value = ParamRef::of_cell(column, *value);
            match value {
                router::bind::args::ParamRef::Int(n) => Some(n),
                router::bind::args::ParamRef::Double(n) => Some(n as i128),
                _ => None,
            }
        });
        match value {
            None => {}
            Some(0) if !self.zero_is_value => {}
            Some(n) => {
                self.last_explicit = u64::try_from(n).ok();
                return None;
            }
        }
        let id = self
            .generated
            .as_mut()
            .map(|ids| ids.next().unwrap_or_default());
        self.has_missing = true;
        self.first = self.first.or(id);
        Some(id.map(u64::to_le_bytes))
    }
}

/// Allocates ids for the rows that have none.
async fn ids(
    session: &mut Session,
    gather: &mut GatherConn,
    staging: &StagingTable,
    added: &Added,
) -> Result<Option<Ids>, ExecError> {
    let Some(name) = &staging.target.auto_increment else {
        return Ok(None);
    };
    let Some(at) = staging.target.columns.iter().position(|c| c == name) else {
        return Ok(None);
    };
    let zero_is_value = session.client.settings.zero_is_value;
    if zero_is_value && added.has_default_id {
        let column = name.to_string();
        let table = staging.table.name.to_string();
        return Err(InsertError::DefaultId { column, table }.into());
    }
    let mut generated = None;
    let mut has_explicit = false;
    // An unsharded table uses its server's own counter.
    let is_single = matches!(staging.table.placement, Placement::Single(_));
    if staging.table.auto_increment.is_some() && !is_single {
        let conn = gather.conn()?;
        let result = conn.run(&staging.count_ids(name, zero_is_value)).await?;
        let found = result.text_rows().map_err(|e| conn.broken(e))?;
        let number = |i: usize| -> u64 {
            let cell = found.first().and_then(|r| r.get(i));
            cell.and_then(|c| c.parse().ok()).unwrap_or(0)
        };
        let rows = number(0);
        let missing = number(1);
        let max = number(2);
        has_explicit = rows > missing;
        if max > 0 {
            session
                .worker
                .shared
                .ids
                .observe(staging.table.id, max)
                .await?;
        }
        let allocated = match missing {
            0 => no_ids(),
            n => auto_increment::allocate_ids(session, &staging.table, n).await?,
        };
        generated = Some(allocated);
    }
    Ok(Some(Ids {
        at,
        generated,
        zero_is_value,
        first: None,
        last_explicit: None,
        has_explicit,
        has_missing: false,
    }))
}

/// Returns the client's ON DUPLICATE KEY UPDATE clause, with references to the query's columns replaced.
fn tail(added: &Added, run: Run<'_>) -> Vec<u8> {
    let Some(range) = added.on_duplicate else {
        return Vec::new();
    };
    let mut out = vec![b' '];
    let mut at = range.start;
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

/// Replaces the warning count at the end of an OK packet's info string.
fn with_warnings(info: &[u8], warnings: u16) -> Vec<u8> {
    let text = String::from_utf8_lossy(info);
    let counts = text.trim_end_matches(|c: char| c.is_ascii_digit());
    if counts.ends_with("Warnings: ") {
        format!("{counts}{warnings}").into_bytes()
    } else {
        info.to_vec()
    }
}

/// Adjusts the LOAD DATA info string ("Records: 3  Deleted: 0  Skipped: 1  Warnings: 0") to `affected` rows.
fn load_data_info(info: &[u8], affected: u64) -> Vec<u8> {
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

/// Updates the response. Row counts come from the temporary tables, unless the shards decide how duplicates
/// are handled.
fn report(
    response: &mut WriteResponse,
    sum: Totals,
    ids: Option<&Ids>,
    added: &Added,
    run: Run<'_>,
) {
    let is_load = run.plan.flags.loads;
    response.ok.last_insert_id = 0;
    if added.verb != InsertVerb::Insert || added.on_duplicate.is_some() {
        response.ok.affected_rows = sum.affected;
        if is_load {
            response.ok.info = load_data_info(&response.ok.info, sum.affected);
        } else if !response.ok.info.is_empty() && !sum.info.is_empty() {
            response.ok.info = sum.info;
        }
        let warnings = sum.diagnostics.count() as u16;
        response.ok.warnings = response.ok.warnings.saturating_add(warnings);
        response.diagnostics.add(sum.diagnostics);
        response.ok.info = with_warnings(&response.ok.info, response.ok.warnings);
    }
    let Some(ids) = ids.filter(|_| response.ok.affected_rows > 0) else {
        return;
    };
    // A server also reports explicit ids, which must not become LAST_INSERT_ID().
    let is_by_server = ids.has_missing && ids.generated.is_none();
    let by_server = Some(sum.insert_id).filter(|id| *id != 0 && is_by_server);
    response.insert_id = ids.first.or(by_server);
    // LOAD DATA reports no insert id.
    let reported = response
        .insert_id
        .or(ids.last_explicit)
        .filter(|_| !is_load);
    response.ok.last_insert_id = reported.unwrap_or(0);
}
