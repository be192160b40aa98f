//! EXPLAIN of a statement on tables with rows on several shards: each server that works on it answers for
//! what it is sent, with its shard's name in a last column. Where the statement's values lead to one shard,
//! that one answers as always.

use crate::exec::planned_text::PlannedText;
use crate::exec::{Run, any_shard, leased};
use crate::session::waiting::Ending;
use crate::session::{Done, Session, Stop};
use crate::show;
use catalog::{Catalog, ShardId};
use errors::ReadError;
use router::plan::gather::GatherRoute;
use router::plan::gather::schedule::TableRead;
use router::traits::is_word;
use router::{Operator, Plan};
use wire::column::ResultColumn;
use wire::resultset::ResultSet;

/// Characters of a shard's name.
const NAME_CHARS: u32 = 64;

/// What some shards are sent.
struct Part {
    shards: Vec<ShardId>,
    text: Vec<u8>,
}

/// Explains the statement behind token `at`.
pub(super) async fn run(s: &mut Session, at: usize, run: Run<'_>) -> Done {
    let text = run.text_from(at);
    let explained = PlannedText::new(s, run.catalog, text)?;
    let inner = explained.in_place_of(run);
    s.client.authorize(run.catalog, &inner.plan.privileges)?;
    let (routed, tables) = match &inner.plan.plan {
        Plan::Forward(f) => (Some(f.route(&inner.route_context(s))?), &f.tables[..]),
        Plan::Temporary(t) => return Err(t.refusal.clone().into()),
        Plan::Refuse(r) => return Err(r.clone().into()),
        _ => (None, &[][..]),
    };
    let parts = match &routed {
        Some(Operator::One(shard)) => return leased::run(s, *shard, None, run).await,
        Some(Operator::Any) => {
            let any = any_shard(&s.branches, run.catalog, s.client.info.id);
            return leased::run(s, any, None, run).await;
        }
        Some(several) => parts(several, text, run.catalog),
        None => Vec::new(),
    };
    // Another connection would wait for locks of the session, and its values are not in the text.
    let mut words = run.lexed.tokens.iter().take(at);
    let runs = words.any(|t| is_word(run.text, *t, b"ANALYZE"));
    let waits = runs && inner.plan.traits.locking && s.branches.in_transaction();
    let is_locked = waits || s.branches.locked().next().is_some();
    let has_values = run.bound.is_some_and(|b| !b.refs.is_empty());
    if parts.is_empty() || is_locked || has_values {
        let table = tables.first().map(|t| format!("the table {t}"));
        let table = table.unwrap_or("tables".to_string());
        return Err(ReadError::ExplainSeveral { table }.into());
    }
    let words = &run.text[..run.text.len() - text.len()];
    let mut out = ResultSet::default();
    for part in parts {
        let text = [words, &part.text].concat();
        for shard in part.shards {
            ask(s, (shard, run.catalog), &text, &mut out).await?;
        }
    }
    Ok(show::answer(s, &out, run))
}

fn parts(operator: &Operator, text: &[u8], catalog: &Catalog) -> Vec<Part> {
    let same = |shards: &[ShardId], text: &[u8]| {
        let (shards, text) = (shards.to_vec(), text.to_vec());
        vec![Part { shards, text }]
    };
    match operator {
        Operator::One(_) | Operator::Any => Vec::new(),
        Operator::Scatter(shards) | Operator::Write(shards) | Operator::Replicate(shards) => {
            same(shards, text)
        }
        Operator::Merge(route) => same(&route.shards, &route.text),
        Operator::Partial(route) => {
            let parts = route.parts.iter().flat_map(|p| same(&p.shards, &p.select));
            parts
                .chain(route.copies.iter().flat_map(|c| copied(c, catalog)))
                .collect()
        }
        Operator::Resolve(both) => {
            let subqueries = both.0.subqueries.iter();
            subqueries
                .flat_map(|q| same(&q.shards, &q.select))
                .collect()
        }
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
        let shards = copied.shards.to_vec();
        Some(Part { shards, text })
    };
    route.reads().filter_map(part).collect()
}

/// Adds what a shard says of a text.
async fn ask(
    s: &Session,
    (shard, catalog): (ShardId, &Catalog),
    text: &[u8],
    out: &mut ResultSet,
) -> Result<(), Stop> {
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
    conn.query(text).await?;
    // ANALYZE takes as long as what it explains.
    let ending = Ending::with_client(login, conn.thread_id);
    let answer = ending.waits(&s.io, &s.client.info, conn.answered()).await?;
    let (columns, rows) = answer.rows().map_err(|e| conn.broken(e))?;
    if out.columns.is_empty() {
        out.columns = columns;
        out.columns.push(ResultColumn::text("shard", NAME_CHARS));
    }
    let name = catalog.shard_name(shard);
    for row in rows {
        let text = |v: Option<Vec<u8>>| v.map(|v| String::from_utf8_lossy(&v).into_owned());
        let row = row.into_iter().map(text);
        out.rows.push(row.chain([Some(name.to_string())]).collect());
    }
    Ok(())
}
