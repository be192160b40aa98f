//! EXPLAIN of a cross-shard statement. Each shard involved explains the SQL it would receive, and a last
//! column names the shard. A statement that routes to a single shard is passed through unchanged.

use crate::exec::backend::bound_statement::BoundStatement;
use crate::exec::backend::leased;
use crate::exec::backend::leased::TextResult;
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::read::gather::shard_query::ShardQuery;
use crate::exec::{Run, any_shard};
use crate::session::cancellation::StatementCanceller;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, ExecResult, Session};
use crate::show;
use catalog::{Catalog, ShardId};
use errors::{ReadError, WriteError};
use router::bind::args::ParamRef;
use router::bind::filter::FilterText;
use router::bind::gather::GatherRoute;
use router::bind::gather::schedule::TableRead;
use router::bind::node::ShardSql;
use router::bind::scatter::ScatterEffect;
use router::parse::tokens::is_word;
use router::{Operator, Plan};
use shard::{RowStream, ServerConn, ShardError};
use wire::column::ResultColumn;
use wire::resultset::{ResultSet, RowFormat};

/// The width of the shard name column, in characters.
const NAME_CHARS: u32 = 64;
/// The maximum size of one shard's result, in bytes.
const RESULT_BYTES_MAX: usize = 16 << 20;

/// Explains the statement that starts at token `at`.
pub(super) async fn run(session: &mut Session, at: usize, run: Run<'_>) -> ExecResult {
    let text = run.text_from(at);
    let explained = PlannedText::new(session, run.catalog, text)?;
    let inner = explained.in_place_of(run);
    session
        .client
        .authorize(run.catalog, &inner.plan.privileges)?;
    let (routed, tables) = match &inner.plan.plan {
        Plan::Query(f) => (
            Some(f.route_without_rows(&inner.route_context(session))?),
            &f.tables[..],
        ),
        // The plan for inserting given rows is the same on every shard.
        Plan::Insert(insert) => {
            let shards = insert.table.sharding().map_or(&[][..], |s| s.shards());
            (shards.first().map(|s| Operator::One(*s)), &[][..])
        }
        Plan::Temporary(t) => return Err(t.refusal.clone().into()),
        Plan::Refuse(r) => return Err(r.clone().into()),
        _ => (None, &[][..]),
    };
    let mut parts = Vec::new();
    if let Some(operator) = &routed {
        let shard = match operator {
            Operator::Any => Some(any_shard(session, run.catalog)),
            Operator::Scatter(all) if all.effect == ScatterEffect::Lock => {
                Some(any_shard(session, run.catalog))
            }
            _ => operator.only_shard(),
        };
        if let Some(shard) = shard {
            return leased::run(session, shard, None, run).await;
        }
        parts = operator.node().shard_sql(FilterText {
            text: text.to_vec(),
            params: Vec::from_iter(0..run.bound.map_or(0, |b| b.refs.len() as u16)),
        });
        if let Some(gather) = operator.properties().gather {
            parts.extend(gather_reads(gather, run.catalog));
        }
    }
    // A separate connection would wait for the session's locks.
    let mut words = run.lexed.tokens.iter().take(at);
    let runs = words.any(|t| is_word(run.text, *t, b"ANALYZE"));
    let waits = runs && inner.plan.flags.locking && session.branches.in_transaction();
    let is_locked = session.branches.locked().next().is_some();
    // On the session's own connections, each shard would keep a different part of the side effects.
    let flags = run.plan.flags;
    let changes_session =
        flags.writes_user_variables || flags.sets_last_insert_id || flags.stored_code;
    if parts.is_empty() || waits || is_locked && changes_session {
        let table = tables.first().map(|t| format!("table {t}"));
        let table = table.unwrap_or("tables".to_string());
        return Err(ReadError::CrossShardExplain { table }.into());
    }
    let words = &run.text[..run.text.len() - text.len()];
    let mut out = ResultSet::default();
    for part in parts {
        let text = [words, &part.text].concat();
        for shard in part.shards {
            let (columns, rows) = if is_locked {
                explain_under_locks(session, shard, &text, &part.params, run).await?
            } else {
                explain_on_shard(session, shard, &text, &part.params, run).await?
            };
            let mut plan = leased::decode_lossy(columns, rows);
            if out.columns.is_empty() {
                out.columns = plan.columns;
                out.columns.push(ResultColumn::text("shard", NAME_CHARS));
            }
            for row in &mut plan.rows {
                row.push(Some(run.catalog.shard_name(shard).to_string()));
            }
            out.rows.extend(plan.rows);
        }
    }
    Ok(show::send_result(session, &out, run))
}

/// Returns the queries that read rows for a gather. The statement itself runs on the temporary tables.
fn gather_reads(route: &GatherRoute, catalog: &Catalog) -> Vec<ShardSql> {
    let part = |read: TableRead<'_>| {
        let copied = read.copied;
        let table = catalog.tables.get(&copied.table.name)?;
        let columns = table.definition.columns.iter().map(|c| c.name.clone());
        let mut columns: Vec<String> = columns.filter(|c| copied.table.needs_column(c)).collect();
        if columns.is_empty() {
            let first = table.definition.columns.first()?;
            columns.push(first.name.clone());
        }
        let text = read.select(&columns, &[], &[]);
        Some(ShardSql::new(&copied.shards, &text, &read.params()))
    };
    route.reads().filter_map(part).collect()
}

/// Runs an EXPLAIN on a separate connection to the shard.
async fn explain_on_shard(
    session: &Session,
    shard: ShardId,
    text: &[u8],
    params: &[u16],
    run: Run<'_>,
) -> Result<TextResult, ExecError> {
    let mut lease = session.lease_aside(shard).await?;
    let login = lease.login();
    let conn = lease.conn()?;
    if text.windows(2).any(|pair| pair == b":=") {
        // The statement may assign a user variable, which must not leak to another session.
        conn.mark_state_unknown();
    }
    // ANALYZE runs as long as the statement it explains.
    let ending = StatementCanceller::with_client(login, conn.thread_id);
    let result = query_plan(conn, text, params, run);
    Ok(ending
        .wait(&session.io, &session.client.info, result)
        .await?)
}

/// Runs an EXPLAIN on the session's connection that holds LOCK TABLES.
async fn explain_under_locks(
    session: &mut Session,
    shard: ShardId,
    text: &[u8],
    params: &[u16],
    run: Run<'_>,
) -> Result<TextResult, ExecError> {
    if session.branches.locked().all(|locked| locked != shard) {
        // The shard would not report this error, because it holds no locks at all.
        return Err(WriteError::NotLocked.into());
    }
    let variables = UserVariables::needed_if(run.plan.flags.reads_user_variables);
    session.acquire_to_read(shard, variables).await?;
    let explain = async |conn: &mut ServerConn| query_plan(conn, text, params, run).await;
    let result = leased::run_command(session, shard, explain).await;
    let result = result.map_err(ExecError::from);
    session.branches.after_steps(&session.client, result).await
}

async fn query_plan(
    conn: &mut ServerConn,
    text: &[u8],
    params: &[u16],
    run: Run<'_>,
) -> Result<TextResult, ShardError> {
    if let Some(bound) = run.bound.filter(|_| !params.is_empty()) {
        return with_values(conn, text, params, bound).await;
    }
    leased::result_of(conn, text).await
}

/// Runs an EXPLAIN that has parameters.
async fn with_values(
    conn: &mut ServerConn,
    text: &[u8],
    params: &[u16],
    bound: &BoundStatement<'_>,
) -> Result<TextResult, ShardError> {
    let query = ShardQuery::new(&[], text).with_params(params, Some(bound));
    let stream = query.start(conn).await?;
    rows_as_text(conn, stream).await
}

/// Reads the binary rows (strings and numbers) of an EXPLAIN as text.
pub(super) async fn rows_as_text(
    conn: &mut ServerConn,
    mut stream: RowStream,
) -> Result<TextResult, ShardError> {
    let mut rows = Vec::new();
    while stream.next_row(conn).await? {
        if stream.bytes() > RESULT_BYTES_MAX {
            return Err(conn.broken("the EXPLAIN result exceeds 16 MiB"));
        }
        let mut row = Vec::new();
        for (n, column) in stream.columns().iter().enumerate() {
            let cell = stream.cell(RowFormat::Binary, n);
            let cell = cell.map_err(|e| conn.broken(e))?;
            row.push(match ParamRef::of_cell(column, cell) {
                ParamRef::Int(n) => Some(n.to_string().into_bytes()),
                ParamRef::Double(d) => Some(d.to_string().into_bytes()),
                _ => cell.map(<[u8]>::to_vec),
            });
        }
        rows.push(row);
    }
    Ok((stream.columns().to_vec(), rows))
}
