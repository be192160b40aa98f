//! The life of a statement, from its tokens to its answer.
//!
//! A plan comes from the cache or is made; rights are checked; the plan is matched once, and the operator
//! that its values give runs as one of the primitives in this folder.

mod account_tables;
pub(crate) mod all_or_nothing;
mod beside_temporary;
pub(crate) mod bound;
pub(crate) mod call;
mod commit;
pub(crate) mod cursor;
mod dynamic;
mod explain;
pub(crate) mod gather;
mod get_diagnostics;
mod insert;
pub(crate) mod kill;
mod local;
mod lock_tables;
pub(crate) mod merge;
pub(crate) mod moving;
pub(crate) mod one;
mod partial;
mod pipelined;
mod planned_text;
mod read_back;
pub(crate) mod relay;
pub(crate) mod request;
mod resolve;
mod returning;
mod row_numbers;
pub(crate) mod scatter;
pub(crate) mod session_values;
mod set;
pub(crate) mod set_statement;
pub(crate) mod sizes;
mod snapshot;
mod stage;
pub(crate) mod stand_in;
mod state_changed;
mod streams;
mod text_keys;
mod together;
pub(crate) mod transaction;
mod user_variables;
mod virtual_tables;
pub(crate) mod write;

pub(crate) use beside_temporary::home_of_temporary;

use crate::exec::bound::Bound;
use crate::exec::cursor::close_cursor;
use crate::plans::CachedPlan;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::{Done, Session, Stop};
use crate::traffic::Incoming;
use crate::worker::Worker;
use crate::worker::in_use::Using;
use crate::{ddl, show};
use catalog::{Catalog, ShardId};
use errors::{Cause, ClientError, ReadError, WriteError};
use request::Request;
use router::args::ParamRef;
use router::plan::Target;
use router::{Forward, Local, Operator, Plan, RouteContext, SessionFacts};
use sql::ddl::Ddl;
use sql::{Lexed, Statement};
use std::rc::Rc;
use std::sync::Arc;
use wire::resultset::RowFormat;

/// One run of a statement. It keeps the catalog that it was planned against until it ends.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    /// Its text.
    pub text: &'a [u8],
    /// Its tokens.
    pub lexed: &'a Lexed,
    /// Parameters, if it is a prepared statement.
    pub bound: Option<&'a Bound<'a>>,
    /// SERVER_MORE_RESULTS_EXISTS, if another statement follows, or 0.
    pub more: u16,
    /// Its plan.
    pub plan: &'a CachedPlan,
    /// The catalog that it was planned against.
    pub catalog: &'a Arc<Catalog>,
}

impl<'a> Run<'a> {
    /// What is sent to a shard if nothing has to change.
    pub(crate) fn request(&self) -> Request {
        match self.bound {
            None => Request::Query(self.text.into()),
            Some(b) => b.request(),
        }
    }

    /// How rows travel that the proxy makes itself.
    pub(crate) fn format(&self) -> RowFormat {
        match self.bound {
            Some(_) => RowFormat::Binary,
            None => RowFormat::Text,
        }
    }

    /// The client wants a cursor. A statement with the session's values in it never has one.
    pub(crate) fn wants_cursor(&self) -> bool {
        self.bound.is_some_and(|b| b.flags != 0) && !self.plan.traits.of_session()
    }

    /// The text from a token on, as the statement that another one is about.
    pub(crate) fn text_from(&self, token: usize) -> &'a [u8] {
        let start = self.lexed.tokens.get(token);
        &self.text[start.map_or(self.text.len(), |t| t.start as usize)..]
    }

    /// Notes that the catalog of the plan is used for the tables of the statement, until the answer is
    /// dropped.
    pub(crate) fn uses_catalog(&self, s: &Session) -> Using {
        let info = &s.client.info;
        let (epoch, mentions) = (self.catalog.epoch, &self.plan.mentions);
        s.worker
            .in_use
            .begin(epoch, info.id, info.since_ms(), mentions)
    }

    /// What routing looks at.
    pub(crate) fn route_context(&self, s: &Session) -> RouteContext<'a> {
        let locked = s.branches.locked().count();
        let params: &[ParamRef<'_>] = self.bound.map_or(&[], |b| &b.refs);
        RouteContext {
            catalog: self.catalog,
            args: s
                .client
                .args(&self.plan.text_keys, self.text, &self.lexed.tokens, params),
            session: SessionFacts {
                select_limit: s.client.settings.select_limit,
                locked_tables: locked > 0,
                locked_in_part: locked > 0 && locked < self.catalog.shards.len(),
                cursor: self.wants_cursor(),
                prepared: self.bound.is_some(),
                explicit_ids: s.worker.shared.config.explicit_ids,
            },
        }
    }
}

/// The plan of a statement: from the cache, or made and kept.
pub(crate) fn plan(
    worker: &Worker,
    client: &ClientState,
    catalog: &Catalog,
    text: &[u8],
    lexed: &mut Lexed,
) -> Rc<CachedPlan> {
    // What else a plan depends on becomes part of the key.
    lexed.key.push(0xff);
    lexed.key.push(client.settings.mode.bits());
    let database = client.database.name().unwrap_or_default();
    lexed.key.extend_from_slice(database.as_bytes());
    if let Some(plan) = worker.plans.borrow_mut().get(&lexed.key) {
        return plan;
    }
    let known = worker.moving();
    let moving = match known.epoch == catalog.epoch {
        true => known,
        false => known.next(catalog).into(),
    };
    let plan = CachedPlan::make(
        client.plan_context(worker, catalog),
        worker.text_keys.clone(),
        &moving,
        text,
        lexed,
    );
    // A plan against a catalog that the worker has left behind serves this run alone.
    if plan.is_cacheable && catalog.epoch == worker.epoch() {
        let bytes = plan.bytes(lexed.tokens.len());
        let mut plans = worker.plans.borrow_mut();
        plans.put(&lexed.key, plan.clone(), bytes);
    }
    plan
}

/// The plan of a statement by another catalog, or under other settings, than it was planned by before.
pub(crate) fn plan_again(
    worker: &Worker,
    client: &ClientState,
    catalog: &Catalog,
    text: &[u8],
    lexed: &Lexed,
) -> (Rc<CachedPlan>, Lexed) {
    let mut lexed = lexed.clone();
    let settings = lexed.key.iter().rposition(|b| *b == 0xff);
    lexed.key.truncate(settings.unwrap_or(0));
    (plan(worker, client, catalog, text, &mut lexed), lexed)
}

/// Runs a planned statement.
pub(crate) async fn statement(s: &mut Session, run: Run<'_>) -> Done {
    s.branches.note_epoch(run.catalog.epoch);
    s.client.runs(run.plan);
    let again = match &run.plan.moving {
        Some(moving) if !moving::may_go_on(s, moving, &run.plan.statement)? => {
            let again = moving::wait_until_open(s, moving, (run.text, run.lexed));
            Box::pin(again).await?
        }
        _ => return on_open_tables(s, run).await,
    };
    let run = Run {
        lexed: &again.lexed,
        plan: &again.plan,
        catalog: &again.catalog,
        ..run
    };
    s.client.runs(run.plan);
    Box::pin(on_open_tables(s, run)).await
}

async fn on_open_tables(s: &mut Session, run: Run<'_>) -> Done {
    let done = planned(s, run).await;
    if let Some(moving) = &run.plan.moving
        && done.as_ref().is_ok_and(|outcome| outcome.error.is_none())
    {
        moving::note_used(s, moving);
    }
    s.note_answered(run);
    done
}

/// Refuses a change of every row where that is taken for a forgotten condition.
pub(crate) fn check_conditions(worker: &Worker, plan: &CachedPlan) -> Result<(), Stop> {
    match plan.changes.every_row && !worker.shared.config.every_row_writes {
        true => Err(WriteError::EveryRow.into()),
        false => Ok(()),
    }
}

async fn planned(s: &mut Session, run: Run<'_>) -> Done {
    s.client.authorize(run.catalog, &run.plan.privileges)?;
    check_conditions(&s.worker, run.plan)?;
    admit(s, run)?;
    let waits_for_others = match &run.plan.plan {
        // A change of structure does not wait for itself, nor for others that it excludes by its job.
        Plan::Ddl(d) => !matches!(d.ddl, Ddl::Routine(_)),
        // All proxies are asked first; what runs then notes its own use.
        Plan::Local(l) => matches!(**l, Local::VirtualTables(_)),
        _ => false,
    };
    let _using = (!waits_for_others).then(|| run.uses_catalog(s));
    let outer = std::mem::replace(&mut s.branches.may_change, run.plan.changes.clone());
    let mut done = carry_out(s, run).await;
    s.branches.may_change = outer;
    if let Ok(outcome) = &mut done
        && is_change(&run.plan.statement)
    {
        // Rows of RETURNING are sent, and FOUND_ROWS() does not count them.
        outcome.rows_sent = outcome.rows_sent.or(outcome.found_rows.take());
    }
    done
}

fn is_change(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Insert(_) | Statement::Update | Statement::Delete
    )
}

async fn carry_out(s: &mut Session, run: Run<'_>) -> Done {
    let on_rows = matches!(&run.plan.plan, Plan::Forward(_) | Plan::Insert(_));
    if on_rows && !run.plan.tables.is_empty() && s.branches.iter().any(|b| b.pins.may_have_tables())
    {
        Box::pin(ddl::check_hidden(s, run)).await?;
    }
    if s.client.transactions.consistent_read && on_rows && !run.plan.tables.is_empty() {
        Box::pin(transaction::begin_consistently(s, run)).await?;
    }
    match &run.plan.plan {
        Plan::Forward(f) => forward(s, f, run).await,
        Plan::Insert(i) => Box::pin(insert::run(s, i, run)).await,
        Plan::Local(local) => Box::pin(local::run(s, local, run)).await,
        Plan::List(list) => Box::pin(show::list::run(s, list, run)).await,
        Plan::Databases(shard) => Box::pin(show::databases::run(s, *shard, run)).await,
        Plan::Routine(shard) => Box::pin(show::routine::run(s, *shard, run)).await,
        Plan::Ddl(d) => Box::pin(ddl::run(s, &d.ddl, run)).await,
        Plan::Refuse(r) => match Box::pin(beside_temporary::run(s, r, run)).await? {
            Some(done) => done,
            None => Err(r.clone().into()),
        },
    }
}

/// Compares a client's statement with the traffic rules, once, whatever it runs inside. What the proxy does
/// by itself always runs: COMMIT, for one.
pub(crate) fn admit(s: &mut Session, run: Run<'_>) -> Result<(), ClientError> {
    let rules = s.worker.traffic.borrow();
    let is_local = matches!(&run.plan.plan, Plan::Local(l) if !l.runs_on_shards());
    if rules.is_empty() || is_local {
        return Ok(());
    }
    let Some(running) = s.client.running.as_mut().filter(|r| r.admitted.is_none()) else {
        return Ok(());
    };
    running.admitted = Some(rules.admit(&Incoming {
        digest: run.plan.digest.id,
        user: &s.client.user.name,
        database: s.client.database.name().unwrap_or_default(),
        info: &s.client.info,
        now_ms: s.worker.recorder.now_ms(&s.worker.shared.registry),
    })?);
    Ok(())
}

/// Runs a statement that goes to shards as it is.
pub(crate) async fn forward(s: &mut Session, f: &Forward, run: Run<'_>) -> Done {
    if s.branches.next.is_some() && run.plan.traits.keeps_conditions && !s.branches.in_transaction()
    {
        // As on a server, what opens no table leaves SET TRANSACTION for what follows.
        let next = s.branches.next.take();
        let done = Box::pin(forward(s, f, run)).await;
        s.branches.next = next;
        return done;
    }
    let mut routed = f.route(&run.route_context(s));
    if run.plan.text_keys.is_missing_any() {
        let any = any_shard(&s.branches, run.catalog, s.client.info.id);
        if text_keys::learn(&s.worker, run.catalog, any).await {
            routed = f.route(&run.route_context(s));
        }
    }
    if let (Err(refusal), Some(bound)) = (&routed, run.bound)
        && matches!(refusal.cause(), Cause::Read(ReadError::Cursor))
    {
        // A cursor is a wish: a server may answer with all rows instead, and says so.
        close_cursor(s, bound.statement);
        let bound = bound.without_cursor();
        let all = Run {
            bound: Some(&bound),
            ..run
        };
        return Box::pin(forward(s, f, all)).await;
    }
    let shard = match routed? {
        // It may mean a temporary table.
        Operator::One(shard) if f.tables.is_empty() && !run.plan.traits.named_locks => {
            let is_home = run.catalog.default_shard(s.client.database.name()) == Some(shard);
            let home = is_home.then(|| home_of_own_tables(s, run.catalog));
            home.flatten().unwrap_or(shard)
        }
        Operator::One(shard) => shard,
        Operator::Any => any_shard(&s.branches, run.catalog, s.client.info.id),
        several => return Box::pin(together::run(s, f, several, run)).await,
    };
    if let Some(table) = show::definition::asked(s, run) {
        return Box::pin(show::definition::run(s, (shard, &table), run)).await;
    }
    if let (Target::Schema(_), Statement::Query) = (&f.target, &run.plan.statement) {
        let tables = f.sized(run.catalog, &run.route_context(s).args);
        if !tables.is_empty() && !run.wants_cursor() {
            return Box::pin(sizes::run(s, shard, &tables, run)).await;
        }
    }
    if matches!(run.plan.statement, Statement::Call | Statement::Other) {
        let text = (run.text, &run.lexed.tokens[..]);
        Box::pin(call::check(s, shard, &run.plan.statement, text)).await?;
    }
    if let Some(pipe) = pipelined::pipeline(s, shard, f, run)
        && let Some(outcome) = pipelined::run(s, &pipe, shard, run).await?
    {
        return Ok(outcome);
    }
    Box::pin(one::run(s, shard, f.pin, run)).await
}

/// Any shard does: one that the transaction already uses, else by session number.
pub(crate) fn any_shard(branches: &Branches, catalog: &Catalog, session: u32) -> ShardId {
    // Temporary tables are where they are, and what stored code did is known there alone.
    // One that has left the cluster has old copies.
    let mut used = branches
        .iter()
        .filter(|b| catalog.shards.contains_key(&b.shard));
    let pinned = used.clone().find(|b| !b.pins.is_empty());
    let open = || used.find(|b| b.open);
    if let Some(b) = pinned.or_else(open) {
        return b.shard;
    }
    let open = catalog.open_shards();
    let n = session as usize % open.clone().count().max(1);
    open.clone().nth(n).unwrap_or(ShardId(0))
}

/// The shard of the current database, if the session has temporary tables there: it stays with them while the
/// shard leaves the cluster, and others begin elsewhere.
fn home_of_own_tables(s: &Session, catalog: &Catalog) -> Option<ShardId> {
    let home = catalog.databases.get(s.client.database.name()?)?;
    let home = home.default_shard;
    let mut there = s.branches.iter().filter(|b| b.shard == home);
    there.any(|b| b.pins.temporary_tables).then_some(home)
}

/// The shard for statements that any shard can answer.
pub(crate) fn default_shard(s: &Session, catalog: &Catalog) -> Result<ShardId, Stop> {
    let home = home_of_own_tables(s, catalog);
    let shard = home.or_else(|| catalog.default_shard(s.client.database.name()));
    shard.ok_or_else(|| router::plan::no_shards().into())
}
