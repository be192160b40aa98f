//! Partial aggregation: the shards aggregate their own rows, the results go to temporary tables on one shard,
//! and the client's statement combines them there. `COALESCE(SUM(x), 0)` thus moves one row per shard instead
//! of all rows.

use super::gather::connection::{GatherConn, copy_settings};
use super::gather::result_metadata::describe_columns;
use super::gather::temp_tables::with_gather_timeout;
use super::gather::{aggregates::load_aggregates, probe, with_time_limit};
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::sink::Row;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::transaction::cross_shard_write;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{ExecError, Outcome, Session};
use crate::worker::Worker;
use router::bind::partial_aggregation::{PartRoute, PartialRoute};
use shard::conn::ServerResponse;
use shard::{COPIED_ROW_BYTES_MAX, RowStream, ServerConn, ShardError, StreamEnd};
use sql::ident::quote_name;
use wire::column::{ResultColumn, column_type as t};
use wire::rows::RowsEnd;

/// Maximum precision of a DECIMAL.
pub(crate) const DIGITS_MAX: u32 = 65;
/// The collation id of non-string columns.
const BINARY: u16 = 63;
/// Among the numbers, marks those that an expression computes.
const BINARY_FLAG: u16 = 1 << 7;
/// Marks a column by which the server grouped in an internal temporary table.
const GROUP_FLAG: u16 = 1 << 15;
/// Column flags that depend on the execution plan: the key flags, BINARY_FLAG, PART_KEY_FLAG and GROUP_FLAG.
const RUNTIME_FLAGS: u16 = 2 | 4 | 8 | BINARY_FLAG | 1 << 14 | GROUP_FLAG;

const INEXACT: &str = "the aggregates cannot be combined exactly";

impl Execute for PartialRoute {
    /// Runs the statement with partial aggregation.
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        check_session(session)?;
        // Only the connection that has the tables of a broadcast can describe a join with them.
        if let Some(gather) = tree.gathered {
            return run_on(session, gather, self, run).await;
        }
        let mut gather = GatherConn::open(session, self.gather_shard, run.plan.flags).await?;
        let attempt = run_on(session, &mut gather, self, run).await;
        if !matches!(attempt, Err(NoResult::Failed(_))) {
            gather.close(&session.worker).await;
        }
        attempt
    }
}

fn check_session(session: &Session) -> Result<(), NoResult> {
    // Client SQL is mixed with the proxy's UTF-8 names. With a low `max_sort_length`, shards would group by a
    // prefix where a single server uses the whole value.
    if !session.client.settings.has_utf8_names() || session.has_short_sort_length() {
        return Err(NoResult::Declined(
            "the session does not use utf8mb4, or has a low max_sort_length",
        ));
    }
    Ok(())
}

/// Runs the statement with the temporary tables on a connection that the caller closes.
async fn run_on(
    session: &mut Session,
    gather: &mut GatherConn,
    route: &PartialRoute,
    run: Run<'_>,
) -> Attempt {
    let time = cross_shard_write::common_time(&session.client).filter(|_| run.plan.flags.clock);
    let work = create_tables(&session.worker, &session.client, gather, route, run);
    let columns = session.cancellable(work).await??;
    let columns = columns.ok_or(NoResult::Unsupported(INEXACT))?;
    let bytes = match load_tables(session, gather, route, run, time.as_deref()).await {
        Ok(bytes) => bytes.ok_or(NoResult::Declined("a shard raised a warning"))?,
        // The join matches may be fewer than all groups.
        Err(error) if route.is_linked => return Err(NoResult::from(error).unless_too_large()),
        Err(error) => return Err(error.into()),
    };
    if is_ambiguous(session, gather, route).await? {
        return Err(NoResult::Declined(
            "different strings are equal under their collation",
        ));
    }
    match finish(session, gather, route, run, &columns, time).await? {
        Some(outcome) => Ok(Outcome {
            bytes,
            shards: route.shards.iter().copied().collect(),
            ..outcome
        }),
        // The columns were compared beforehand, so these particular rows caused the failure.
        None if route.is_nested => Err(NoResult::Declined(INEXACT)),
        None => Err(NoResult::Unsupported(INEXACT)),
    }
}

/// Loads the temporary tables and returns the bytes copied, or `None` to fall back to a gather.
async fn load_tables(
    session: &mut Session,
    gather: &mut GatherConn,
    route: &PartialRoute,
    run: Run<'_>,
    time: Option<&str>,
) -> Result<Option<usize>, ExecError> {
    let limit = session
        .client
        .settings
        .time_limit()
        .filter(|_| route.gather.is_some());
    let steps = session.client.statement.steps.clone();
    let thread = gather.thread();
    // Gives up on warnings: every shard raises one that a single server would raise once.
    let filling = load_aggregates(
        &session.worker,
        &session.client,
        &mut session.branches,
        gather,
        route,
        run,
        time,
    );
    let filling = Box::pin(steps.wait(
        &session.worker,
        &session.io,
        &session.client.info,
        thread,
        filling,
    ));
    let filling = with_gather_timeout(&session.worker, &steps, filling);
    let result = with_time_limit(limit, &steps, filling).await;
    let bytes = session
        .branches
        .after_steps(&session.client, result)
        .await?;
    let Some(gather_route) = route.gather.as_ref().filter(|_| bytes.is_some()) else {
        return Ok(bytes);
    };
    let cut = probe::find_repeated_hour(session, gather, gather_route).await?;
    Ok(bytes.filter(|_| cut.is_none()))
}

/// Creates the temporary tables and returns the column definitions of the client's statement, or `None` if
/// its aggregates cannot be combined exactly. A column is `None` if the temporary tables give the same
/// definition.
async fn create_tables(
    worker: &Worker,
    client: &ClientState,
    gather: &mut GatherConn,
    route: &PartialRoute,
    run: Run<'_>,
) -> Result<Option<Vec<Option<ResultColumn>>>, ExecError> {
    let conn = gather.conn()?;
    conn.plan_session(&client.settings.all, client.database.on_servers());
    let Ok(columns) = describe_columns(conn, run.text).await? else {
        return Ok(None);
    };
    for part in &route.parts {
        if !create(gather, part).await? {
            return Ok(None);
        }
    }
    let mut columns: Vec<_> = columns.into_iter().map(Some).collect();
    if route.is_nested {
        let Ok(finished) = describe_columns(gather.conn()?, &route.finish).await? else {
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
    gather.conn()?.plan_session(&copy_settings(worker), None);
    Ok(Some(columns))
}

/// Creates the temporary table for one part. Returns false if its aggregates cannot be combined exactly.
async fn create(gather: &mut GatherConn, route: &PartRoute) -> Result<bool, ExecError> {
    let Ok(parts) = describe_columns(gather.conn()?, &route.definition).await? else {
        return Ok(false);
    };
    // A sum of maximum precision may already have been truncated, without a warning.
    let is_exact = |c: &ResultColumn| c.kind == t::NEWDECIMAL && c.length <= DIGITS_MAX;
    let exact = |n: &usize| parts.get(*n).is_some_and(is_exact);
    // These types arrive unchanged only when read the way that a gather reads them.
    let may_change = |c: &ResultColumn| matches!(c.kind, t::TIMESTAMP | t::JSON);
    // Which of several equal strings is the minimum depends on the row order.
    let is_text = |c: &ResultColumn| c.collation != BINARY;
    let has_text = parts.iter().skip(route.groups).any(is_text);
    // Floating-point numbers may differ in digits that a temporary table does not keep.
    let has_floats = parts
        .iter()
        .take(route.groups)
        .any(|c| matches!(c.kind, t::FLOAT | t::DOUBLE));
    if !route.sums.iter().all(exact) || has_floats || parts.iter().any(may_change) || has_text {
        return Ok(false);
    }
    let keys = Vec::from_iter(
        route
            .indexed
            .iter()
            .map(|c| format!("KEY ({})", quote_name(c))),
    );
    let keys = if keys.is_empty() {
        String::new()
    } else {
        format!("({}) ", keys.join(", "))
    };
    let definition = format!(
        "{keys}ENGINE=InnoDB {}",
        String::from_utf8_lossy(&route.definition)
    );
    let created = gather
        .define(&route.table, &route.columns, &definition)
        .await;
    if let Err(ShardError::Server { .. }) = created {
        // A server or session setting forbids such a table.
        return Ok(false);
    }
    created?;
    Ok(true)
}

/// True if strings that compare as equal have different bytes. A single server returns the one it reads
/// first.
async fn is_ambiguous(
    session: &Session,
    gather: &mut GatherConn,
    route: &PartialRoute,
) -> Result<bool, ExecError> {
    for query in route.parts.iter().filter_map(|p| p.ambiguity.as_ref()) {
        let running = gather.conn()?.run(query);
        let response: Result<ServerResponse, ShardError> = session.cancellable(running).await?;
        if response?.number() != Some(0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs the final aggregation on the temporary tables. Returns `None` if the server rejects it.
async fn finish(
    session: &mut Session,
    gather: &mut GatherConn,
    route: &PartialRoute,
    run: Run<'_>,
    columns: &[Option<ResultColumn>],
    time: Option<String>,
) -> Result<Option<Outcome>, ExecError> {
    let database = session.client.database.on_servers();
    let request = run.request_once(&route.finish, &route.finish_params);
    let conn = gather.conn()?;
    conn.plan_session(&session.client.settings.all, database);
    if let Some(time) = &time {
        conn.plan_clock(time);
    }
    let queued = session.cancellable(request.queue(conn)).await??;
    if queued.is_err() {
        return Ok(None);
    }
    conn.flush().await?;
    let writer = SinkWriter::new(session, run);
    let Some(end) = relay_rows(session, conn, columns, &writer).await? else {
        return Ok(None);
    };
    let warnings = match end.warnings {
        0 => Diagnostics::default(),
        _ => diagnostics::fetch(conn).await?,
    };
    let rows = writer.rows.get();
    writer.end(session, end.warnings);
    Ok(Some(Outcome {
        path: Path::MultiShard,
        row_count: Some(-1),
        found_rows: Some(rows),
        conditions: warnings.into(),
        ..Default::default()
    }))
}

/// Combines a column's definition from before execution with what only execution decides.
fn as_executed(described: &ResultColumn, run: &ResultColumn, is_mariadb: bool) -> ResultColumn {
    // MySQL narrows a short integer expression, such as MONTH(), when it groups by it.
    // MySQL 9 omits the flag, but a number from an internal temporary table lacks BINARY_FLAG.
    let is_materialized = run.table.is_empty() && run.flags & BINARY_FLAG == 0;
    let is_grouped = run.flags & GROUP_FLAG != 0 || is_materialized && !is_mariadb;
    let is_narrowed = described.kind == t::LONGLONG && run.kind == t::LONG && is_grouped;
    ResultColumn {
        kind: if is_narrowed { t::LONG } else { described.kind },
        flags: described.flags & !RUNTIME_FLAGS | run.flags & RUNTIME_FLAGS,
        ..described.clone()
    }
}

/// Relays the pending result under the definitions in `columns`; the caller sends the end packet. Returns
/// `None`, with nothing sent, if the result does not match them.
async fn relay_rows(
    session: &mut Session,
    conn: &mut ServerConn,
    columns: &[Option<ResultColumn>],
    writer: &SinkWriter<'_>,
) -> Result<Option<RowsEnd>, ExecError> {
    let mut rows = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
    session.cancellable(rows.open(conn)).await??;
    let count = columns.len();
    let is_mariadb = sql::Flavor::from_version(&conn.version).mariadb;
    let columns: Vec<ResultColumn> = columns
        .iter()
        .zip(rows.columns())
        .map(|(described, run)| as_executed(described.as_ref().unwrap_or(run), run, is_mariadb))
        .collect();
    let kinds = |list: &[ResultColumn]| list.iter().map(|c| c.kind).collect::<Vec<_>>();
    let is_alike = columns.len() == count && kinds(rows.columns()) == kinds(&columns);
    writer.begin(&mut session.io, &columns);
    while session.cancellable(rows.next(conn)).await?? {
        if is_alike {
            writer.push(&mut session.io, Row::new(&columns, rows.row()));
            writer.flush_if_full(&mut session.io).await?;
        }
    }
    match rows.end() {
        Some(StreamEnd::Rows(end)) if is_alike => Ok(Some(*end)),
        // The error terminates the rows already sent.
        Some(StreamEnd::Err(err)) if writer.is_flushed() => Err(ExecError::Server(err.clone())),
        _ => {
            writer.take_back(&mut session.io);
            Ok(None)
        }
    }
}
