//! EXPLAIN of a statement on tables with rows on several shards: each server that works on it answers for
//! what it is sent, with its shard's name in a last column. Where the statement's values lead to one shard,
//! that one answers as always.

use crate::exec::bound::Bound;
use crate::exec::gather::select::start;
use crate::exec::planned_text::PlannedText;
use crate::exec::{Run, any_shard, leased};
use crate::session::waiting::Ending;
use crate::session::{Done, Session, Stop};
use crate::show;
use catalog::{Catalog, ShardId};
use errors::{ReadError, WriteError};
use router::args::ParamRef;
use router::plan::gather::GatherRoute;
use router::plan::gather::schedule::TableRead;
use router::traits::is_word;
use router::{Operator, Plan};
use shard::conn::TextRow;
use shard::{ServerConn, StreamEnd};
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::{ResultSet, RowFormat};

/// Characters of a shard's name.
const NAME_CHARS: u32 = 64;
/// Bytes of one shard's answer.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// The columns and rows of one shard's answer.
type ShardPlan = (Vec<ResultColumn>, Vec<TextRow>);

/// What some shards are sent.
struct Part {
    shards: Vec<ShardId>,
    text: Vec<u8>,
    /// The statement's parameters that it has.
    params: Vec<u16>,
}

/// Explains the statement behind token `at`.
pub(super) async fn run(s: &mut Session, at: usize, run: Run<'_>) -> Done {
    let text = run.text_from(at);
    let explained = PlannedText::new(s, run.catalog, text)?;
    let inner = explained.in_place_of(run);
    s.client.authorize(run.catalog, &inner.plan.privileges)?;
    let (routed, tables) = match &inner.plan.plan {
        Plan::Forward(f) => (Some(f.route(&inner.route_context(s))?), &f.tables[..]),
        // Every shard says the same of rows that it is given.
        Plan::Insert(insert) => {
            let shards = insert.table.sharding().map_or(&[][..], |s| s.shards());
            (shards.first().map(|s| Operator::One(*s)), &[][..])
        }
        Plan::Temporary(t) => return Err(t.refusal.clone().into()),
        Plan::Refuse(r) => return Err(r.clone().into()),
        _ => (None, &[][..]),
    };
    let parts = match &routed {
        Some(Operator::One(shard)) => return leased::run(s, *shard, None, run).await,
        Some(Operator::Any | Operator::LockEverywhere(_)) => {
            let any = any_shard(s, run.catalog);
            return leased::run(s, any, None, run).await;
        }
        Some(several) => {
            let params = Vec::from_iter(0..run.bound.map_or(0, |b| b.refs.len() as u16));
            parts(several, (text, &params), run.catalog)
        }
        None => Vec::new(),
    };
    // Another connection would wait for locks of the session.
    let mut words = run.lexed.tokens.iter().take(at);
    let runs = words.any(|t| is_word(run.text, *t, b"ANALYZE"));
    let waits = runs && inner.plan.traits.locking && s.branches.in_transaction();
    let is_locked = s.branches.locked().next().is_some();
    // On the session's own connections each shard would leave something of it behind.
    let traits = run.plan.traits;
    let changes_session =
        traits.writes_user_variables || traits.sets_last_insert_id || traits.stored_code;
    if parts.is_empty() || waits || is_locked && changes_session {
        let table = tables.first().map(|t| format!("the table {t}"));
        let table = table.unwrap_or("tables".to_string());
        return Err(ReadError::ExplainSeveral { table }.into());
    }
    let words = &run.text[..run.text.len() - text.len()];
    let mut out = ResultSet::default();
    for part in parts {
        let text = [words, &part.text].concat();
        for shard in part.shards {
            let asked = (&text[..], &part.params[..]);
            let plan = match is_locked {
                true => ask_under_locks(s, shard, asked, run).await?,
                false => ask(s, shard, asked, run).await?,
            };
            add(&mut out, plan, run.catalog.shard_name(shard));
        }
    }
    Ok(show::answer(s, &out, run))
}

fn parts(operator: &Operator, (text, all): (&[u8], &[u16]), catalog: &Catalog) -> Vec<Part> {
    let same = |shards: &[ShardId], text: &[u8], params: &[u16]| {
        let (shards, text, params) = (shards.to_vec(), text.to_vec(), params.to_vec());
        vec![Part {
            shards,
            text,
            params,
        }]
    };
    match operator {
        Operator::One(_) | Operator::Any | Operator::LockEverywhere(_) => Vec::new(),
        Operator::Scatter(shards) | Operator::Write(shards) | Operator::Replicate(shards) => {
            same(shards, text, all)
        }
        Operator::LockByKeys(route) => same(&route.shards, text, all),
        Operator::Merge(route) => same(&route.shards, &route.text, &route.params),
        Operator::Partial(route) => {
            let parts = route
                .parts
                .iter()
                .flat_map(|p| same(&p.shards, &p.select, &p.params));
            parts
                .chain(route.copies.iter().flat_map(|c| copied(c, catalog)))
                .collect()
        }
        Operator::Resolve(both) => {
            let subqueries = both.0.subqueries.iter();
            subqueries
                .flat_map(|q| same(&q.shards, &q.select, &q.params))
                .collect()
        }
        Operator::Find(both) => parts(&both.1, (text, all), catalog),
        Operator::Gather(route) => copied(route, catalog),
        Operator::Stage(route) => copied(&route.copies, catalog),
    }
}

/// How rows are read that are copied. The statement itself then runs on the copies.
fn copied(route: &GatherRoute, catalog: &Catalog) -> Vec<Part> {
    let part = |read: TableRead<'_>| {
        let copied = read.copied;
        let table = catalog.tables.get(&copied.table.name)?;
        let columns = table.definition.columns.iter().map(|c| c.name.clone());
        let mut columns: Vec<String> = columns.filter(|c| copied.table.keeps(c)).collect();
        if columns.is_empty() {
            let first = table.definition.columns.first()?;
            columns.push(first.name.clone());
        }
        let text = read.select(&columns, &[], &[]);
        let (shards, params) = (copied.shards.to_vec(), read.params().to_vec());
        Some(Part {
            shards,
            text,
            params,
        })
    };
    route.reads().filter_map(part).collect()
}

/// What a shard says of a text.
async fn ask(
    s: &Session,
    shard: ShardId,
    (text, params): (&[u8], &[u16]),
    run: Run<'_>,
) -> Result<ShardPlan, Stop> {
    let pool = s.worker.pool(shard)?;
    let (settings, database) = (&s.client.settings.all, s.client.database.on_servers());
    let mut lease = pool.lease(s.client.class, settings, database).await?;
    let login = lease.login();
    let conn = lease.conn()?;
    conn.plan_session(settings, database);
    if text.windows(2).any(|pair| pair == b":=") {
        // It may assign a user variable, which no other session is to find.
        conn.state_is_doubtful();
    }
    // ANALYZE takes as long as what it explains.
    let ending = Ending::with_client(login, conn.thread_id);
    let answer = answer(conn, (text, params), run);
    ending.waits(&s.io, &s.client.info, answer).await
}

/// The same on the connection that has the session's locks.
async fn ask_under_locks(
    s: &mut Session,
    shard: ShardId,
    asked: (&[u8], &[u16]),
    run: Run<'_>,
) -> Result<ShardPlan, Stop> {
    if s.branches.locked().all(|locked| locked != shard) {
        // No server would say so: this one has no locks at all.
        return Err(WriteError::NotLocked.into());
    }
    let variables = run.plan.traits.reads_user_variables;
    let acquired = s
        .branches
        .acquire_to_read(&s.worker, &s.client, shard, variables);
    acquired.await?;
    let branch = s.branches.held(shard)?;
    let login = branch.lease.login();
    let conn = branch.conn()?;
    let ending = Ending::with_client(login, conn.thread_id);
    let answered = ending
        .waits(&s.io, &s.client.info, answer(conn, asked, run))
        .await;
    s.branches.after_steps(&s.client, answered).await
}

async fn answer(
    conn: &mut ServerConn,
    (text, params): (&[u8], &[u16]),
    run: Run<'_>,
) -> Result<ShardPlan, Stop> {
    if let Some(bound) = run.bound.filter(|_| !params.is_empty()) {
        return with_values(conn, text, (params, bound)).await;
    }
    conn.query(text).await?;
    let answer = conn.answered().await?;
    Ok(answer.rows().map_err(|e| conn.broken(e))?)
}

fn add(out: &mut ResultSet, (columns, rows): ShardPlan, shard: &str) {
    if out.columns.is_empty() {
        out.columns = columns;
        out.columns.push(ResultColumn::text("shard", NAME_CHARS));
    }
    for row in rows {
        let text = |v: Option<Vec<u8>>| v.map(|v| String::from_utf8_lossy(&v).into_owned());
        let row = row.into_iter().map(text);
        out.rows
            .push(row.chain([Some(shard.to_string())]).collect());
    }
}

/// The answer to a text with parameters, whose values are texts and numbers.
async fn with_values(
    conn: &mut ServerConn,
    text: &[u8],
    (params, bound): (&[u16], &Bound<'_>),
) -> Result<ShardPlan, Stop> {
    let (mut stream, mut rows) = (start(conn, text, (params, Some(bound))).await?, Vec::new());
    while stream.next(conn).await? {
        if stream.bytes() > ANSWER_BYTES_MAX {
            return Err(conn.broken("a plan is above 16 MiB").into());
        }
        let (columns, format) = (stream.columns(), RowFormat::Binary);
        let mut row = Vec::new();
        for (n, column) in columns.iter().enumerate() {
            let cell = RowShape { columns, format }.cell(stream.row(), n);
            let cell = cell.map_err(|e| conn.broken(e))?;
            row.push(match ParamRef::of_cell(column, cell) {
                ParamRef::Int(n) => Some(n.to_string().into_bytes()),
                ParamRef::Double(d) => Some(d.to_string().into_bytes()),
                _ => cell.map(<[u8]>::to_vec),
            });
        }
        rows.push(row);
    }
    match stream.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        _ => Ok((stream.columns().to_vec(), rows)),
    }
}
