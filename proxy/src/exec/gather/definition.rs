//! What a table looks like that is made from a query, and what a statement takes and gives whose tables no
//! shard has together: a server finds that out on tables without rows.

use super::constants;
use super::fill::{create_of, stand_ins, target_of};
use super::scratch::Scratch;
use super::source::Sources;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::{Catalog, TableName};
use router::plan::ddl::steps::shards_of;
use router::plan::gather::GatherRoute;
use router::plan::gather::gather_of;
use router::plan::staged::{Staged, StagedEffect};
use router::{Refusal, RouteContext, SessionFacts, Traits};
use shard::{ServerConn, ShardError};
use sql::Lexed;
use sql::ident::quote_names;
use wire::column::ResultColumn;
use wire::command::prepare::Prepared;
use wire::reply::ErrPacket;

/// What stands behind the table's name in SHOW CREATE TABLE once `create` has made it as a temporary one, and
/// the columns that the query fills.
pub(crate) async fn of_query(
    s: &mut Session,
    (catalog, name): (&Catalog, &TableName),
    query: &[u8],
    create: &str,
) -> Result<(String, String), Stop> {
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let lexed = Lexed::new(query, mode, flavor).map_err(Refusal::syntax)?;
    let gather = gather_of(s.client.plan_context(&s.worker, catalog), query, &lexed)?;
    let route = gather.without_rows(&RouteContext {
        catalog,
        args: s
            .client
            .args(&s.worker.text_keys, query, &lexed.tokens, &[]),
        session: SessionFacts::default(),
    })?;
    let mut scratch = Scratch::open(s, route.scratch, Traits::default()).await?;
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let work = async {
        let mut sources = Sources::new(worker, client, branches, (0, false));
        constants::check(&mut sources, catalog, &route).await?;
        stand_ins(&mut sources, &mut scratch, &route, None).await?;
        sources.close().await?;
        scratch
            .compute_views(worker, client, (catalog, &route))
            .await?;
        let database = client.database.on_servers();
        let ctx = client.plan_context(worker, catalog);
        let once = scratch.opened_once(worker, (ctx, query), None).await?;
        let read = once.as_deref().unwrap_or(query);
        // The query stands at its end.
        let head = create.as_bytes().strip_suffix(query);
        let create = match (&once, head) {
            (Some(once), Some(head)) => [head, once].concat(),
            (Some(_), None) => return Err(Refusal::syntax("a clause behind the query").into()),
            (None, _) => create.as_bytes().to_vec(),
        };
        let create = String::from_utf8_lossy(&create);
        let conn = scratch.conn()?;
        conn.plan_session(&client.settings.all, database);
        let columns = columns_of(conn, read).await?.map_err(Stop::Server)?;
        scratch.create(name, &[], &create).await?;
        let create = schema::exact::definition(scratch.conn()?, name).await?;
        let definition = schema::for_mode(schema::shown::behind_name(&create), mode);
        Ok((definition, quote_names(columns.iter().map(|c| &c.name))))
    };
    let done = unless_ended(worker, &s.io, &client.info, work).await?;
    scratch.close(&s.worker).await;
    done
}

/// Prepares a statement on the stand-ins of its tables.
pub(crate) async fn of_statement(
    s: &mut Session,
    catalog: &Catalog,
    (route, staged): (&GatherRoute, Option<&Staged>),
    text: &[u8],
) -> Result<Prepared, Stop> {
    let mut scratch = Scratch::open(s, route.scratch, Traits::default()).await?;
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let work = async {
        let mut sources = Sources::new(worker, client, branches, (0, false));
        let made = stand_ins(&mut sources, &mut scratch, route, staged).await?;
        let mut added = None;
        if let Some(staged) = staged.filter(|s| s.effect != StagedEffect::Changed)
            && let Some(table) = staged.targets.first()
        {
            let (name, home) = (&table.name, shards_of(catalog, table).first().copied());
            added = Some(name);
            if let Some(home) = home.filter(|_| made.is_empty()) {
                let create = create_of(&mut sources, home, name).await?;
                let target = target_of((&create, worker.flavor.get()), name, staged)?;
                scratch
                    .create(name, &target.columns, &target.create)
                    .await?;
            }
        }
        sources.close().await?;
        let ctx = client.plan_context(worker, catalog);
        let once = scratch.opened_once(worker, (ctx, text), added).await?;
        let conn = scratch.conn_for(client)?;
        let prepared = conn.prepare(once.as_deref().unwrap_or(text)).await?;
        let prepared = prepared.map_err(Stop::Server)?;
        conn.queue_close(prepared.id);
        Ok(prepared)
    };
    let done = steps.wait((worker, &s.io, client), thread, work).await;
    let prepared = s.branches.after_steps(client, done).await?;
    scratch.close(&s.worker).await;
    Ok(prepared)
}

/// The columns of a query, as a server describes them without running it, or what it has against it.
pub(in crate::exec) async fn columns_of(
    conn: &mut ServerConn,
    query: &[u8],
) -> Result<Result<Vec<ResultColumn>, ErrPacket>, ShardError> {
    let prepared = match conn.prepare(query).await? {
        Ok(prepared) => prepared,
        Err(err) => return Ok(Err(err)),
    };
    conn.queue_close(prepared.id);
    let columns = prepared.columns.iter().map(|c| ResultColumn::decode(c));
    let columns: Result<Vec<_>, _> = columns.collect();
    columns.map(Ok).map_err(|e| conn.broken(e))
}
