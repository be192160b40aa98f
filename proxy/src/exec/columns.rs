//! The columns and parameters of a statement that is prepared: a shard says which they are.

use super::bound::statement_key;
use super::{Run, session_values};
use crate::plans::CachedPlan;
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::{Catalog, ShardId};
use router::{Local, Plan, Refusal, RouteContext, SessionFacts};
use shard::prepared::ONCE;
use sql::Lexed;
use wire::command::prepare::Prepared;

/// ER_NO_SUCH_TABLE.
const NO_SUCH_TABLE: u16 = 1146;

/// What the statement takes and gives; `None` for one that the proxy runs itself.
pub(crate) async fn of_statement(s: &mut Session, run: Run<'_>) -> Result<Option<Prepared>, Stop> {
    definition(s, run, false).await
}

/// A text `of_now` has rows of this moment in it, and is not met again.
async fn definition(s: &mut Session, run: Run<'_>, of_now: bool) -> Result<Option<Prepared>, Stop> {
    if let Some(text) = super::rows::stand_in_text(s, run).await? {
        let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
        let mut lexed = Lexed::new(&text, mode, flavor).map_err(Refusal::syntax)?;
        let catalog = s.worker.catalog();
        let plan = super::plan(&s.worker, &s.client, &catalog, &text, &mut lexed);
        s.client.authorize(&catalog, &plan.privileges)?;
        let other = Run {
            text: &text,
            lexed: &lexed,
            plan: &plan,
            catalog: &catalog,
            ..run
        };
        return Box::pin(definition(s, other, true)).await;
    }
    let _using = run.uses_catalog(s);
    let (text, lexed, plan) = (run.text, run.lexed, run.plan);
    let Some(shard) = shard_that_knows(s, run.catalog, plan, text, lexed)? else {
        return Ok(None);
    };
    // The values of now have the types that the values of each execution will have.
    let replaced = plan.traits.of_session();
    let replaced = replaced.then(|| session_values::replace(s, text, &lexed.tokens));
    let text = replaced.as_deref().unwrap_or(text);
    match prepare_on(s, shard, text, plan, of_now).await {
        Err(Stop::Server(err)) if err.code == NO_SUCH_TABLE => {
            let prepared = Box::pin(on_copies(s, run, text)).await?;
            prepared.map(Some).ok_or(Stop::Server(err))
        }
        prepared => prepared.map(Some),
    }
}

/// For single tables of different shards, which no server has together; `None` if it never runs on copies.
async fn on_copies(s: &mut Session, run: Run<'_>, text: &[u8]) -> Result<Option<Prepared>, Stop> {
    let Plan::Forward(f) = &run.plan.plan else {
        return Ok(None);
    };
    let together = f.together.as_ref();
    let Some((Ok(gather), staged)) = together.map(|t| (&t.gather, t.staged.as_ref())) else {
        return Ok(None);
    };
    let route = gather.without_rows(&run.route_context(s))?;
    // Idle connections go back before the session waits for others.
    s.branches.release_idle();
    let prepared = super::gather::definition::of_statement(s, run.catalog, (&route, staged), text);
    Ok(Some(prepared.await?))
}

/// The shard that knows the statement's columns; `None` for statements that no shard sees.
fn shard_that_knows(
    s: &Session,
    catalog: &Catalog,
    plan: &CachedPlan,
    text: &[u8],
    lexed: &Lexed,
) -> Result<Option<ShardId>, Stop> {
    let any = || super::any_shard(s, catalog);
    match &plan.plan {
        Plan::Local(local) => match **local {
            Local::SetStatement(at) | Local::ExplainOnShard(at) => {
                shard_behind(s, catalog, text, lexed, at)
            }
            _ => Ok(None),
        },
        Plan::Ddl(_) => Ok(None),
        // Where its temporary tables are, the session's connection knows the others too.
        Plan::Temporary(t) => match super::beside_temporary::home_of_temporary(s) {
            Some(home) => Ok(Some(home)),
            None => Err(t.refusal.clone().into()),
        },
        Plan::Refuse(r) => Err(r.clone().into()),
        Plan::List(list) => Ok(Some(list.home)),
        Plan::Databases(shard)
        | Plan::Definition(shard, _)
        | Plan::Routine(shard, _)
        | Plan::Variables(shard) => Ok(Some(*shard)),
        Plan::Insert(p) => Ok(match &p.table.placement {
            catalog::Placement::Sharded(s) => s.shards().first().copied(),
            _ => Some(any()),
        }),
        Plan::Forward(f) => {
            let cx = RouteContext {
                catalog,
                args: s.client.args(&s.worker.text_keys, text, &lexed.tokens, &[]),
                session: SessionFacts::default(),
            };
            Ok(Some(match f.shard_to_prepare_on(&cx) {
                Some(shard) if f.tables.is_empty() => {
                    super::shard_without_tables(s, catalog, f, shard)
                }
                Some(shard) => shard,
                None => any(),
            }))
        }
    }
}

/// The shard that knows the columns of the statement behind SET STATEMENT ... FOR.
fn shard_behind(
    s: &Session,
    catalog: &Catalog,
    text: &[u8],
    lexed: &Lexed,
    at: usize,
) -> Result<Option<ShardId>, Stop> {
    let start = lexed
        .tokens
        .get(at)
        .map_or(text.len(), |t| t.start as usize);
    let text = text.get(start..).unwrap_or_default();
    let (mode, flavor) = (s.client.settings.mode, s.worker.flavor.get());
    let mut lexed = Lexed::new(text, mode, flavor).map_err(Refusal::syntax)?;
    let plan = super::plan(&s.worker, &s.client, catalog, text, &mut lexed);
    s.client.authorize(catalog, &plan.privileges)?;
    shard_that_knows(s, catalog, &plan, text, &lexed)
}

async fn prepare_on(
    s: &mut Session,
    shard: ShardId,
    text: &[u8],
    plan: &CachedPlan,
    of_now: bool,
) -> Result<Prepared, Stop> {
    let key = match of_now {
        true => ONCE,
        false => statement_key(s, text, s.client.database.on_servers()),
    };
    let epoch = s.worker.epoch();
    // Of a session's temporary tables others know nothing.
    let is_anybodys = !of_now && !s.branches.iter().any(|b| b.pins.may_have_tables());
    if let Some(p) = s
        .worker
        .texts
        .prepared_definitions(epoch, key)
        .filter(|_| is_anybodys)
    {
        return Ok((*p).clone());
    }
    let variables = plan.traits.reads_user_variables;
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    // A server waits here for a table that somebody changes or locks.
    let preparing = async {
        let branch = branches
            .acquire_to_read(worker, client, shard, variables)
            .await?;
        let conn = branch.conn()?;
        match conn.prepare(text).await {
            Ok(Ok(p)) => {
                conn.remember(key, p.id);
                Ok(p)
            }
            Ok(Err(err)) => Err(Stop::Server(err)),
            Err(e) => Err(branches.abort(e).await),
        }
    };
    let prepared = unless_ended(worker, &s.io, &client.info, preparing).await??;
    if is_anybodys {
        s.worker
            .texts
            .keep_prepared_definitions(epoch, key, &prepared);
    }
    Ok(prepared)
}
