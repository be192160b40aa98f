//! Statements that combine a client's temporary tables with rows of other shards.
//!
//! Temporary tables exist on one connection of the session. A subquery that reads only them is inlined as a
//! list of values; otherwise the rows of the other tables are gathered on that connection.

use super::admission::Executor;
use super::missing_object::{missing_table, unsent_error};
use super::planned_statement::PlannedText;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::read::gather::pinned_connection;
use crate::exec::session_state::isolation::locks_gaps;
use crate::session::branch::Branch;
use crate::session::{ExecError, ExecResult, Session};
use catalog::{ShardId, TableName};
use errors::ReadError;
use router::Refusal;
use router::analyze::table_references::referenced_tables;
use router::parse::tokens::is_word;
use router::plan::TemporaryPlan;
use router::plan::select::gather::{
    check_unlocked, gather_for_new_table, gather_for_temporary_insert,
};
use shard::{ServerConn, ShardError, TextRow};
use sql::splice::Splices;
use sql::{Lexed, Op, Token, TokenKind};
use std::ops::Range;
use wire::column::{ResultColumn, column_type as t};
use wire::reply::ErrPacket;

/// Id of the `binary` collation.
const BINARY: u16 = 63;
/// Maximum number of values that replace a subquery.
const VALUES_MAX: usize = 10_000;
/// Maximum size of an inlined value.
const VALUE_BYTES_MAX: u32 = 255;
/// Name resolution errors of a query run on its own: unknown column, unknown table, duplicate column.
const NAME_ERRORS: [u16; 3] = [1054, 1146, 1060];

/// Runs a statement that names a table which may be a temporary table of the session. `rerun` executes the
/// statement after subqueries on that table have been inlined.
pub(crate) async fn run(
    s: &mut Session,
    plan: &TemporaryPlan,
    run: Run<'_>,
    rerun: impl Executor,
) -> ExecResult {
    let owner = match owning_shard(s) {
        Some(owner) if table_exists(s, owner, &plan.table, run).await? => owner,
        _ => return Err(plan.refusal.clone().into()),
    };
    if can_inline(s, plan, run)
        && let Some(text) = inline_subqueries(s, owner, run).await?
    {
        let other = PlannedText::new(s, run.catalog, &text)?;
        let run = Run { bound: None, ..run };
        return Box::pin(rerun(s, other.in_place_of(run))).await;
    }
    if run.wants_cursor() {
        return Err(ReadError::Cursor.into());
    }
    let table = plan.table.to_string();
    match plan.query.filter(|_| pinned_connection::is_possible(s)) {
        Some(at) => gather_on_session(s, owner, at, run).await,
        None => Err(ReadError::CrossShardTemporary { table }.into()),
    }
}

/// Runs a statement again if its shard has reported a temporary table of the session as missing. Statements
/// on one shard's tables are routed without parsing, so the planner has not seen that name.
pub(super) async fn retry_if_missed(
    s: &mut Session,
    done: ExecResult,
    run: Run<'_>,
    rerun: impl Executor,
) -> ExecResult {
    let Some((err, mark)) = unsent_error(&s.io, &done, run) else {
        return done;
    };
    let Some(table) = missed_table(s, err, run).await? else {
        return done;
    };
    s.io.rewind(mark);
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    let (sql, kind) = (
        (run.text, &run.lexed.tokens[..]),
        (&run.plan.statement, run.plan.flags),
    );
    let plan = TemporaryPlan::of(ctx, sql, kind, table);
    self::run(s, &plan, run, rerun).await
}

/// Returns the table that `err` reports as missing, if it is a temporary table of the session.
pub(super) async fn missed_table(
    s: &mut Session,
    err: &ErrPacket,
    run: Run<'_>,
) -> Result<Option<TableName>, ExecError> {
    // Stored code may have had effects before it failed.
    let is_plain = !run.plan.flags.stored_code && !run.plan.tables.is_empty();
    let table =
        missing_table(err).filter(|name| is_plain && !run.catalog.tables.contains_key(name));
    let Some((table, owner)) = table.zip(owning_shard(s)) else {
        return Ok(None);
    };
    Ok(table_exists(s, owner, &table, run).await?.then_some(table))
}

/// Returns the shard on which the session has, or may have, temporary tables.
pub(crate) fn owning_shard(s: &Session) -> Option<ShardId> {
    let find = |has: fn(&Branch) -> bool| s.branches.iter().find(|b| has(b));
    let known = find(|b| b.pins.temporary_tables);
    let found = known.or_else(|| find(|b| b.pins.stored_code));
    found.map(|b| b.shard)
}

/// Returns true if the statement can be rewritten with values read by another statement. A prepared statement
/// qualifies only without parameters and result rows, whose format would differ.
fn can_inline(s: &Session, plan: &TemporaryPlan, run: Run<'_>) -> bool {
    let settings = &s.client.settings;
    plan.takes_values
        && run
            .bound
            .is_none_or(|b| b.refs.is_empty() && plan.returns_no_rows)
        && settings.select_limit.is_none()
        && (settings.is_utf8() || run.text.is_ascii())
}

async fn table_exists(
    s: &mut Session,
    owner: ShardId,
    name: &TableName,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let table = name.quoted();
    if run.catalog.jobs.values().any(|j| j.objects.contains(name)) {
        // A permanent table that a DDL job is still creating is readable there too.
        let shown =
            query_session(s, owner, async |conn| conn.table_definition(&table).await).await?;
        return Ok(shown.is_some_and(|create| schema::show_create::is_temporary_table(&create)));
    }
    let found = query_session(s, owner, async |conn| conn.check_readable(&table).await).await?;
    Ok(found.is_some())
}

/// Runs a command on the session's connection. Returns `None` on a name resolution error.
async fn query_session<T>(
    s: &mut Session,
    owner: ShardId,
    command: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<Option<T>, ExecError> {
    let (worker, client) = (&s.worker, &s.client);
    s.branches
        .acquire_to_read(worker, client, owner, true)
        .await?;
    match leased::run_command(s, owner, command).await {
        Ok(result) => Ok(Some(result)),
        Err(ShardError::Server { err, .. }) if NAME_ERRORS.contains(&err.code) => Ok(None),
        Err(ShardError::Server { err, .. }) => Err(ExecError::Server(err)),
        Err(e) => Err(s.branches.abort(e).await),
    }
}

/// Returns the statement with a list of values for each `IN (SELECT ...)` that reads only this connection's
/// tables, or `None` if there is no such subquery.
async fn inline_subqueries(
    s: &mut Session,
    owner: ShardId,
    run: Run<'_>,
) -> Result<Option<Vec<u8>>, ExecError> {
    let (tokens, mut splices, mut inlined_end) = (&run.lexed.tokens, Splices::default(), 0);
    for (i, token) in tokens.iter().enumerate() {
        let opens = i > inlined_end
            && token.kind == TokenKind::Op(Op::LParen)
            && is_word(run.text, tokens[i - 1], b"IN");
        let Some(inside) = opens.then(|| parenthesized(tokens, i)).flatten() else {
            continue;
        };
        let query = &tokens[inside.clone()];
        let reads = |w: &[u8]| query.iter().any(|t| is_word(run.text, *t, w));
        let database = s.client.database.name();
        let others = referenced_tables(run.catalog, database, run.text, query);
        if !reads(b"SELECT") || !reads(b"FROM") || !others.tables.is_empty() {
            continue;
        }
        let bytes = byte_range(query);
        let Ok(sql) = std::str::from_utf8(&run.text[bytes.clone()]) else {
            continue;
        };
        if let Some(list) = subquery_values(s, owner, sql).await? {
            splices.replace(bytes, list);
            inlined_end = inside.end;
        }
    }
    Ok((inlined_end > 0).then(|| splices.apply(run.text)))
}

/// Returns a subquery's result as a list of values. `None` if it is correlated, returns too many rows, or has
/// values that would compare differently as literals.
async fn subquery_values(
    s: &mut Session,
    owner: ShardId,
    sql: &str,
) -> Result<Option<String>, ExecError> {
    let columns = query_session(s, owner, async |conn| conn.first_rows(sql, 0).await).await?;
    let columns = columns.and_then(|a| Some(a.rows().ok()?.0));
    if !columns.is_some_and(|columns| columns.iter().all(is_exact)) {
        return Ok(None);
    }
    let result = query_session(s, owner, async |conn| {
        conn.first_rows(sql, VALUES_MAX + 1).await
    })
    .await?;
    let rows = result.and_then(|a| a.rows().ok());
    let rows = rows.filter(|(_, rows)| rows.len() <= VALUES_MAX);
    Ok(rows.and_then(|(columns, rows)| value_list(&columns, &rows)))
}

/// Returns true for a column of short values whose equality needs no collation. Temporal values do not
/// qualify: as literals they would compare as strings with a string column.
fn is_exact(column: &ResultColumn) -> bool {
    let is_binary = column.collation == BINARY && column.length <= VALUE_BYTES_MAX;
    match column.kind {
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG | t::NEWDECIMAL => true,
        t::VARCHAR | t::VAR_STRING | t::STRING => is_binary,
        _ => false,
    }
}

/// Returns the range of tokens between the parenthesis at `open` and its match.
fn parenthesized(tokens: &[Token], open: usize) -> Option<Range<usize>> {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate().skip(open) {
        match token.kind {
            TokenKind::Op(Op::LParen) => depth += 1,
            TokenKind::Op(Op::RParen) if depth == 1 => return Some(open + 1..i),
            TokenKind::Op(Op::RParen) => depth -= 1,
            _ => {}
        }
    }
    None
}

fn byte_range(tokens: &[Token]) -> Range<usize> {
    let start = tokens.first().map_or(0, |t| t.start as usize);
    start..tokens.last().map_or(start, |t| t.end as usize)
}

/// Formats rows as the contents of an IN list.
fn value_list(columns: &[ResultColumn], rows: &[TextRow]) -> Option<String> {
    if rows.is_empty() {
        // NOT IN is true for an empty set, but not for NULL.
        let nothing = vec!["NULL"; columns.len()].join(", ");
        return Some(format!("SELECT {nothing} WHERE 1 = 0"));
    }
    let row = |row: &TextRow| {
        let cells = row.iter().zip(columns);
        let cells: Option<Vec<_>> = cells.map(|(v, c)| literal(v.as_deref(), c)).collect();
        let cells = cells?.join(", ");
        Some(match columns.len() {
            1 => cells,
            _ => format!("({cells})"),
        })
    };
    let rows: Option<Vec<_>> = rows.iter().map(row).collect();
    Some(rows?.join(", "))
}

fn literal(value: Option<&[u8]>, column: &ResultColumn) -> Option<String> {
    let Some(value) = value else {
        return Some("NULL".to_string());
    };
    Some(match column.kind {
        t::VARCHAR | t::VAR_STRING | t::STRING => {
            let hex: String = value.iter().map(|b| format!("{b:02x}")).collect();
            format!("x'{hex}'")
        }
        _ => std::str::from_utf8(value).ok()?.to_string(),
    })
}

/// Gathers the rows that the statement reads from other tables, from token `at` on, on the session's
/// connection, and runs the statement there.
async fn gather_on_session(s: &mut Session, owner: ShardId, at: usize, run: Run<'_>) -> ExecResult {
    let query = if at == 0 { run.text } else { run.text_from(at) };
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let lexed = Lexed::new(query, mode, flavor).map_err(Refusal::syntax)?;
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    check_unlocked(query, &lexed)?;
    // Servers lock the rows read by a subquery in VALUES at every isolation level.
    let shares = at == 0 || locks_gaps(s);
    let gather = if run.plan.flags.changes_rows {
        gather_for_temporary_insert(ctx, (run.text, &run.lexed.tokens), at, shares)?
    } else {
        gather_for_new_table(ctx, query, &lexed)?
    };
    let mut route = gather.route(&run.route_context(s))?;
    route.gather_shard = owner;
    pinned_connection::run(s, &route, run).await
}
