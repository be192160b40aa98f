//! The way of a statement that changes structure: to one connection, or to a job.

use super::{
    Change, answer, forced, from_query, from_session, maintain, routine, temporary, turn,
    under_locks,
};
use crate::exec::statement_variables::while_set;
use crate::exec::{self, Run, default_shard, leased, transaction};
use crate::session::turns::Turns;
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{Placement, ShardId, Table};
use errors::{ClientError, DdlError, WriteError};
use router::Plan;
use router::analyze::unknown_call::stored_calls;
use router::names::{Common, named};
use router::plan::Pin;
use sql::cursor::Cursor;
use sql::ddl::{CreateTable, Ddl};
use sql::splice::Splices;
use tokio::time::Instant;
use wire::reply::OkPacket;

/// Runs a DDL statement, when no other session works on its objects.
pub(crate) async fn run(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Done {
    let cursor = Cursor::new(run.text, &run.lexed.tokens, s.client.settings.mode);
    let Some(seconds) = sql::ddl::lock_wait_seconds(cursor) else {
        return run_with_retries(s, ddl, run).await;
    };
    // The timeout also bounds the wait for other proxies, which is never zero.
    let timeout = [("lock_wait_timeout".to_string(), seconds.max(1).to_string())];
    while_set(s, &timeout.into(), async |s| {
        run_with_retries(s, ddl, run).await
    })
    .await
}

/// Runs the statement, and plans it again whenever it had to wait for a DDL lock.
async fn run_with_retries(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Done {
    let until = Instant::now() + turn::patience(s);
    s.client.turns = Turns::default();
    let mut done = in_turn(s, ddl, run).await;
    Box::pin(forced::end_way_back(s, (ddl, run), &done, until)).await?;
    while done.is_err()
        && let Some(met) = s.client.turns.met.take()
    {
        Box::pin(turn::wait(s, &met, until)).await?;
        let catalog = s.worker.catalog();
        let (plan, lexed) = exec::plan_again(&s.worker, &s.client, &catalog, run.text, run.lexed);
        s.client.authorize(&catalog, &plan.privileges)?;
        let Plan::Ddl(planned) = &plan.plan else {
            return done;
        };
        let again = Run {
            lexed: &lexed,
            plan: &plan,
            catalog: &catalog,
            ..run
        };
        s.client.turns = Turns::default();
        done = Box::pin(in_turn(s, &planned.ddl, again)).await;
    }
    done
}

/// Runs it once; the session's `turns` say why it has to begin anew, if it has.
async fn in_turn(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Done {
    check_sources(s, ddl, run)?;
    if let Some(done) = temporary::run(s, ddl, run).await {
        return done;
    }
    // It may have been admitted as a statement about temporary tables.
    s.client.authorize(run.catalog, &run.plan.privileges)?;
    if std::str::from_utf8(run.text).is_err() {
        return Err(DdlError::TextNotUtf8.into());
    }
    check_syntax(s, ddl, run).await?;
    if s.branches.locked().next().is_some() && under_locks::stands_still(s, ddl, run)? {
        s.put_ok(OkPacket::default(), run.more);
        return Ok(Outcome::nothing());
    }
    if let Some(done) = on_one_shard(s, ddl, run).await {
        return done;
    }
    // DDL commits what is open, before it starts.
    transaction::commit_all(s).await?;
    s.branches.close_handlers();
    if let Ddl::CreateTable(t) = ddl
        && let Some(done) = Box::pin(from_query::run(s, t, run)).await
    {
        return done;
    }
    if let Ddl::CreateTable(t) = ddl
        && run.plan.traits.writes_user_variables
    {
        let home = run
            .catalog
            .default_shard(t.table.database.as_deref().or(s.client.database.name()));
        let home = home.ok_or_else(router::plan::no_shards)?;
        let made = Box::pin(from_session::run(s, t, home, run)).await;
        return made.unwrap_or_else(|| Err(WriteError::UserVariables.into()));
    }
    let has_query = matches!(ddl, Ddl::CreateTable(t) if t.query.is_some());
    if has_query {
        check_reach(s, run)?;
    }
    let mut change = Change::of(s);
    change.has_query = has_query;
    change.run(ddl, run).await?;
    let Change { ok, notes, .. } = change;
    Ok(answer(s, ok, notes, run))
}

/// A shard would let a query read a table that is still being made.
fn check_sources(s: &Session, ddl: &Ddl, run: Run<'_>) -> Result<(), Stop> {
    let (made, query) = match ddl {
        Ddl::CreateTable(t) => (&t.table, t.query),
        Ddl::CreateView { view, query, .. } => (view, Some(*query)),
        _ => return Ok(()),
    };
    let tokens = query
        .and_then(|at| run.lexed.tokens.get(at..))
        .unwrap_or_default();
    match named(run.catalog, s.client.database.name(), run.text, tokens).pending {
        // The statement may take up its own job.
        Some(t) if t.table != made.name => {
            Err(ClientError::no_such_table(&t.database, &t.table).into())
        }
        _ => Ok(()),
    }
}

/// The query of CREATE TABLE ... SELECT runs with the account for structure, which has the rows wherever its
/// user has `ddl`. Through a view or a function it could reach some that the user has no right to.
fn check_reach(s: &Session, run: Run<'_>) -> Result<(), Stop> {
    let database = s.client.database.name();
    let names = named(run.catalog, database, run.text, &run.lexed.tokens);
    let mut calls = stored_calls(run.text, &run.lexed.tokens, s.worker.flavor.get());
    let is_indirect = calls.next().is_some() || names.tables.iter().any(|t| t.is_view());
    match is_indirect && !s.client.rights(run.catalog).has_rows_of_its_structure() {
        true => Err(DdlError::SelectBeyondRights.into()),
        false => Ok(()),
    }
}

/// Errors of a server that cannot read a statement, also for a name that is there twice, and for a character
/// set or (on MariaDB) a type that it does not know.
const UNREADABLE: [u16; 5] = [1064, 1149, 1066, 1115, 4161];

/// What a server cannot read ends no transaction: if one is open, it is asked before that.
async fn check_syntax(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Result<(), Stop> {
    let Some(shard) = s.branches.iter().find(|b| b.open).map(|b| b.shard) else {
        return Ok(());
    };
    let mut splices = Splices::default();
    match ddl {
        Ddl::CreateTable(t) => t.clause.iter().for_each(|c| splices.replace(c.clone(), "")),
        Ddl::CreateDatabase {
            shard: Some((clause, _)),
            ..
        } => splices.replace(clause.clone(), ""),
        _ => {}
    }
    let text = splices.apply(run.text);
    let branch = s.branches.acquire(&s.worker, &s.client, shard, false);
    let conn = branch.await?.conn()?;
    match conn.prepare(&text).await? {
        Ok(prepared) => conn.queue_close(prepared.id),
        Err(err) if UNREADABLE.contains(&err.code) => return Err(Stop::Server(err)),
        Err(_) => {}
    }
    Ok(())
}

/// DDL that one shard alone answers; `None` if it is a job.
async fn on_one_shard(s: &mut Session, ddl: &Ddl, run: Run<'_>) -> Option<Done> {
    match ddl {
        Ddl::CreateTable(t) if t.temporary => Some(temporary_table(s, t, run).await),
        Ddl::DropTable {
            temporary: true, ..
        } => Some(on_database_shard(s, run).await),
        Ddl::Routine(name) => Some(routine::run(s, name, run).await),
        Ddl::Maintain(tables) => Some(maintain::run(s, tables, run).await),
        _ => None,
    }
}

async fn on_database_shard(s: &mut Session, run: Run<'_>) -> Done {
    let shard = default_shard(s, run.catalog)?;
    leased::run(s, shard, None, run).await
}

/// A temporary table lives on one connection, which stays with the session.
async fn temporary_table(s: &mut Session, t: &CreateTable, run: Run<'_>) -> Done {
    let database = s.client.database.name();
    let names = named(run.catalog, database, run.text, &run.lexed.tokens);
    let home = default_shard(s, run.catalog)?;
    router::stored_locks::check_temporary(run.catalog, database, (run.text, &run.lexed.tokens))?;
    match names.common() {
        Common::Nothing | Common::Reference => {}
        Common::OneShard(shard) if shard == home => {}
        // Every shard knows what the table looks like.
        _ if t.like.is_some() && names.tables.iter().all(|t| is_on(t, home)) => {}
        _ => {
            temporary::check_name(s, t, home)?;
            let made = Box::pin(from_query::run_temporary(s, t, home, run)).await;
            return made.unwrap_or_else(|| Err(DdlError::TemporaryApart.into()));
        }
    }
    temporary::check_name(s, t, home)?;
    leased::run(s, home, Some(Pin::TemporaryTables), run).await
}

fn is_on(table: &Table, shard: ShardId) -> bool {
    match &table.placement {
        Placement::Sharded(s) => s.shards().contains(&shard),
        Placement::Single(s) => *s == shard,
        Placement::Reference => true,
        Placement::View(_) => false,
    }
}
