//! The primitives that plans are run with, one a file, and one run of a statement as they all see it.

mod accepted;
mod account_tables;
pub(crate) mod admission;
pub(crate) mod all_or_nothing;
mod answered;
pub(crate) mod beside_temporary;
pub(crate) mod bound;
pub(crate) mod call;
pub(crate) mod columns;
mod commit;
pub(crate) mod cursor;
mod default_shard_only;
mod forward;
mod found_first;
pub(crate) mod gather;
mod hinted;
mod in_place;
mod insert;
mod isolation;
mod key_moves;
pub(crate) mod kill;
pub(crate) mod leased;
mod lock_by_keys;
mod lock_everywhere;
pub(crate) mod lock_tables;
pub(crate) mod merge;
pub(crate) mod moving;
mod new_ids;
mod partial;
mod pipelined;
pub(crate) mod planned_text;
pub(crate) mod reading;
pub(crate) mod relay;
pub(crate) mod request;
mod resolve;
mod returning;
mod row_locks;
pub(crate) mod row_numbers;
pub(crate) mod rows;
mod scatter;
pub(crate) mod session_values;
pub(crate) mod set;
mod side_lease;
pub(crate) mod sizes;
mod snapshot;
mod stage;
mod stand_in;
mod state_changed;
pub(crate) mod statement_variables;
mod stored_functions;
mod stored_id;
mod streams;
pub(crate) mod temporary;
mod text_keys;
mod together;
pub(crate) mod transaction;
pub(crate) mod user_variables;
pub(crate) mod virtual_tables;
pub(crate) mod write;

use self::bound::Bound;
use self::request::Request;
use crate::plans::CachedPlan;
use crate::session::client_state::ClientState;
use crate::session::{Session, Stop};
use crate::worker::Worker;
use crate::worker::in_use::Using;
use catalog::{Catalog, ShardId};
use router::args::ParamRef;
use router::stored_function::StoredCalls;
use router::{Forward, RouteContext, SessionFacts};
use sql::Lexed;
use std::rc::Rc;
use std::sync::Arc;
use wire::resultset::RowFormat;

/// One run of a statement. It keeps the catalog that it was planned against until it ends.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    pub text: &'a [u8],
    /// Its tokens.
    pub lexed: &'a Lexed,
    /// Parameters, if it is a prepared statement.
    pub bound: Option<&'a Bound<'a>>,
    /// SERVER_MORE_RESULTS_EXISTS, if another statement follows, or 0.
    pub more: u16,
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
                may_have_temporary: s.branches.iter().any(|b| b.pins.may_have_tables()),
                cursor: self.wants_cursor(),
                rounds_as_cursor: self.bound.is_some_and(|b| b.has_declined_cursor)
                    && s.worker.flavor.get().mariadb,
                prepared: self.bound.is_some(),
                locks_no_gaps: !isolation::locks_gaps(s),
                keeps_locks: s.branches.in_transaction() || !s.client.settings.autocommit,
                explicit_ids: s.worker.shared.config.explicit_ids,
                has_no_copies: false,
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
    if client.turns.filling.is_some() {
        // Its catalog has a table that others must not find.
        return new_plan(worker, client, catalog, (text, lexed), StoredCalls::Unknown);
    }
    if let Some(plan) = worker.plans.borrow_mut().get(&lexed.key) {
        return plan;
    }
    let plan = new_plan(worker, client, catalog, (text, lexed), StoredCalls::Unknown);
    // A plan against a catalog that the worker has left behind serves this run alone.
    if plan.is_cacheable && catalog.epoch == worker.epoch() {
        let bytes = plan.bytes(lexed.tokens.len());
        let mut plans = worker.plans.borrow_mut();
        plans.put(&lexed.key, plan.clone(), bytes);
    }
    plan
}

/// A plan that the cache has no part in.
fn new_plan(
    worker: &Worker,
    client: &ClientState,
    catalog: &Catalog,
    (text, lexed): (&[u8], &Lexed),
    calls: StoredCalls,
) -> Rc<CachedPlan> {
    let known = worker.moving();
    let moving = match known.epoch == catalog.epoch {
        true => known,
        false => known.next(catalog).into(),
    };
    let ctx = client.plan_context(worker, catalog);
    CachedPlan::make((ctx, calls), worker.text_keys.clone(), &moving, text, lexed)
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
    if !lexed.is_for(catalog.lower_case_names) {
        // It is refused; the cache may have a plan for the same text as it is read now.
        let plan = new_plan(
            worker,
            client,
            catalog,
            (text, &lexed),
            StoredCalls::Unknown,
        );
        return (plan, lexed);
    }
    let settings = lexed.key.iter().rposition(|b| *b == 0xff);
    lexed.key.truncate(settings.unwrap_or(0));
    (plan(worker, client, catalog, text, &mut lexed), lexed)
}

/// Picks a shard for work that any can do: one that the session already uses, else by session id among those
/// that are up.
pub(crate) fn any_shard(s: &Session, catalog: &Catalog) -> ShardId {
    // Temporary tables are where they are, and what stored code did is known there alone.
    // One that has left the cluster has old copies.
    let mut used = s
        .branches
        .iter()
        .filter(|b| catalog.shards.contains_key(&b.shard));
    let pinned = used.clone().find(|b| !b.pins.is_empty());
    let open = || used.find(|b| b.open);
    if let Some(b) = pinned.or_else(open) {
        return b.shard;
    }
    let open = catalog.open_shards();
    let n = s.client.info.id as usize % open.clone().count().max(1);
    let mut in_order = open.clone().skip(n).chain(open.take(n)).peekable();
    let first = in_order.peek().copied().unwrap_or(ShardId(0));
    in_order.find(|id| s.worker.is_up(*id)).unwrap_or(first)
}

/// Replaces a shard that is down, for a statement without tables: drivers send those to log in and to check
/// connections. A session that has state on the shard gets its error.
fn or_any_up(s: &Session, catalog: &Catalog, shard: ShardId) -> ShardId {
    if !s.worker.is_up(shard) && s.branches.iter().all(|b| b.shard != shard) {
        any_shard(s, catalog)
    } else {
        shard
    }
}

/// The shard for a statement without tables that the planner has sent to `planned`.
fn shard_without_tables(s: &Session, catalog: &Catalog, f: &Forward, planned: ShardId) -> ShardId {
    let traits = f.traits;
    if traits.named_locks || catalog.default_shard(s.client.database.name()) != Some(planned) {
        return planned;
    }
    // It may mean a temporary table.
    let shard = home_of_own_tables(s, catalog).unwrap_or(planned);
    if traits.keeps_conditions && !traits.sequences && !traits.last_value {
        or_any_up(s, catalog, shard)
    } else {
        shard
    }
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
