//! Temporary tables beside rows of other shards. They live on one connection of the session: what a condition
//! reads from them alone becomes values in the statement; else the rows of the others are copied there.

use super::admission::CarryOut;
use super::gather::on_session;
use super::isolation::locks_gaps;
use super::planned_text::PlannedText;
use super::{Run, leased};
use crate::session::branch::Branch;
use crate::session::{Done, Session, Stop};
use catalog::{ShardId, TableName};
use errors::ReadError;
use router::Refusal;
use router::names::named;
use router::plan::TemporaryPlan;
use router::plan::gather::{check_unlocked, gather_of, stored_gather_of};
use router::traits::is_word;
use shard::{ServerConn, ShardError, TextRow};
use sql::splice::Splices;
use sql::{Lexed, Op, Token, TokenKind};
use std::ops::Range;
use wire::column::{ResultColumn, column_type as t};

/// Collation number of what is bytes and no text.
const BINARY: u16 = 63;
/// Values that take the place of a query.
const VALUES_MAX: usize = 10_000;
/// Bytes of one of them.
const VALUE_BYTES_MAX: u32 = 255;
/// Errors of names that mean nothing where a query stands alone: columns, tables, and columns of one name.
const NOT_THERE: [u16; 3] = [1054, 1146, 1060];

/// Runs a statement with a name that only a connection of the session may know; `again` runs it with values
/// in the place of that table.
pub(super) async fn run(
    s: &mut Session,
    plan: &TemporaryPlan,
    run: Run<'_>,
    again: impl CarryOut,
) -> Done {
    let home = match home_of_temporary(s) {
        Some(home) if is_there(s, home, &plan.table, run).await? => home,
        _ => return Err(plan.refusal.clone().into()),
    };
    if takes_values(s, plan, run)
        && let Some(text) = with_values(s, home, run).await?
    {
        let other = PlannedText::new(s, run.catalog, &text)?;
        let run = Run { bound: None, ..run };
        return Box::pin(again(s, other.in_place_of(run))).await;
    }
    if run.wants_cursor() {
        return Err(ReadError::Cursor.into());
    }
    let table = plan.table.to_string();
    match plan.query.filter(|_| on_session::is_possible(s)) {
        Some(at) => on_connection(s, home, at, run).await,
        None => Err(ReadError::BesideTemporary { table }.into()),
    }
}

/// The shard on which the session has temporary tables, or may have some.
pub(crate) fn home_of_temporary(s: &Session) -> Option<ShardId> {
    let find = |has: fn(&Branch) -> bool| s.branches.iter().find(|b| has(b));
    let known = find(|b| b.pins.temporary_tables);
    let found = known.or_else(|| find(|b| b.pins.stored_code));
    found.map(|b| b.shard)
}

/// True if the statement can run as another text, with values that another statement has read: a prepared one
/// has its parameters, and rows in another form.
fn takes_values(s: &Session, plan: &TemporaryPlan, run: Run<'_>) -> bool {
    let settings = &s.client.settings;
    plan.takes_values
        && run
            .bound
            .is_none_or(|b| b.refs.is_empty() && plan.gives_no_rows)
        && settings.select_limit.is_none()
        && (settings.is_utf8() || run.text.is_ascii())
}

async fn is_there(
    s: &mut Session,
    home: ShardId,
    name: &TableName,
    run: Run<'_>,
) -> Result<bool, Stop> {
    let table = name.quoted();
    if run.catalog.jobs.values().any(|j| j.objects.contains(name)) {
        // The permanent one that a job is still making can be read there too.
        let shown = asked(s, home, async |conn| conn.table_definition(&table).await).await?;
        return Ok(shown.is_some_and(|create| schema::shown::is_temporary_table(&create)));
    }
    let found = asked(s, home, async |conn| conn.check_readable(&table).await).await?;
    Ok(found.is_some())
}

/// An answer of the session's connection; `None` if the names mean nothing there.
async fn asked<T>(
    s: &mut Session,
    home: ShardId,
    verb: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<Option<T>, Stop> {
    let (worker, client) = (&s.worker, &s.client);
    s.branches
        .acquire_to_read(worker, client, home, true)
        .await?;
    match leased::ask_by(s, home, verb).await {
        Ok(answer) => Ok(Some(answer)),
        Err(ShardError::Server { err, .. }) if NOT_THERE.contains(&err.code) => Ok(None),
        Err(ShardError::Server { err, .. }) => Err(Stop::Server(err)),
        Err(e) => Err(s.branches.abort(e).await),
    }
}

/// The statement with values where `IN (SELECT ...)` reads nothing but what this connection has; `None` if
/// there is no such place.
async fn with_values(
    s: &mut Session,
    home: ShardId,
    run: Run<'_>,
) -> Result<Option<Vec<u8>>, Stop> {
    let (tokens, mut splices, mut behind) = (&run.lexed.tokens, Splices::default(), 0);
    for (i, token) in tokens.iter().enumerate() {
        let opens = i > behind
            && token.kind == TokenKind::Op(Op::LParen)
            && is_word(run.text, tokens[i - 1], b"IN");
        let Some(inside) = opens.then(|| inside(tokens, i)).flatten() else {
            continue;
        };
        let query = &tokens[inside.clone()];
        let reads = |w: &[u8]| query.iter().any(|t| is_word(run.text, *t, w));
        let database = s.client.database.name();
        let others = named(run.catalog, database, run.text, query);
        if !reads(b"SELECT") || !reads(b"FROM") || !others.tables.is_empty() {
            continue;
        }
        let bytes = bytes_of(query);
        let Ok(sql) = std::str::from_utf8(&run.text[bytes.clone()]) else {
            continue;
        };
        if let Some(list) = values(s, home, sql).await? {
            splices.replace(bytes, list);
            behind = inside.end;
        }
    }
    Ok((behind > 0).then(|| splices.apply(run.text)))
}

/// What a query gives, as a list of values; `None` if it refers to tables around it, gives too much, or
/// values that would not compare as they do in the table.
async fn values(s: &mut Session, home: ShardId, sql: &str) -> Result<Option<String>, Stop> {
    let columns = asked(s, home, async |conn| conn.first_rows(sql, 0).await).await?;
    let columns = columns.and_then(|a| Some(a.rows().ok()?.0));
    if !columns.is_some_and(|columns| columns.iter().all(is_exact)) {
        return Ok(None);
    }
    let answer = asked(s, home, async |conn| {
        conn.first_rows(sql, VALUES_MAX + 1).await
    })
    .await?;
    let rows = answer.and_then(|a| a.rows().ok());
    let rows = rows.filter(|(_, rows)| rows.len() <= VALUES_MAX);
    Ok(rows.and_then(|(columns, rows)| list_of(&columns, &rows)))
}

/// True for a column of short values that are equal or not by themselves, without a collation. Times are not:
/// as literals they would be texts to a column of texts.
fn is_exact(column: &ResultColumn) -> bool {
    let is_binary = column.collation == BINARY && column.length <= VALUE_BYTES_MAX;
    match column.kind {
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG | t::NEWDECIMAL => true,
        t::VARCHAR | t::VAR_STRING | t::STRING => is_binary,
        _ => false,
    }
}

/// The tokens between a parenthesis and its end.
fn inside(tokens: &[Token], open: usize) -> Option<Range<usize>> {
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

fn bytes_of(tokens: &[Token]) -> Range<usize> {
    let start = tokens.first().map_or(0, |t| t.start as usize);
    start..tokens.last().map_or(start, |t| t.end as usize)
}

/// Rows as a list of values.
fn list_of(columns: &[ResultColumn], rows: &[TextRow]) -> Option<String> {
    if rows.is_empty() {
        // NOT IN of nothing is true, and of NULL is not.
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

/// Copies what the statement reads of other tables, from token `at` on, to the session's connection, and runs
/// it there.
async fn on_connection(s: &mut Session, home: ShardId, at: usize, run: Run<'_>) -> Done {
    let query = if at == 0 { run.text } else { run.text_from(at) };
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let lexed = Lexed::new(query, mode, flavor).map_err(Refusal::syntax)?;
    let ctx = s.client.plan_context(&s.worker, run.catalog);
    check_unlocked(query, &lexed)?;
    // Servers lock what a subquery among the values reads under every level.
    let shares = at == 0 || locks_gaps(s);
    let gather = match run.plan.traits.changes_rows {
        true => stored_gather_of(ctx, (run.text, &run.lexed.tokens), at, shares)?,
        false => gather_of(ctx, query, &lexed)?,
    };
    let mut route = gather.route(&run.route_context(s))?;
    route.scratch = home;
    on_session::run(s, &route, run).await
}
