//! Chooses among the strategies for a cross-shard read, by the session's state and the shards' estimates.

use super::stale_types;
use crate::exec::Run;
use crate::exec::read::gather::table_estimates;
use crate::exec::transaction::snapshot;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::read_planning::PlanMode;
use crate::session::{ExecError, Session};
use router::bind::read::CostLimits;
use router::plan::select::strategy::{PlanChoice, Strategies, Strategy};
use router::{Access, Operator, QueryPlan, RouteContext};
use txn::TransactionMode;

/// A table is large if a gather would copy this many of its rows.
const LARGE_ROWS: u64 = 5_000;

/// Returns the inputs for routing with `choice`.
pub(crate) fn context<'a>(session: &Session, run: Run<'a>, choice: PlanChoice) -> RouteContext<'a> {
    let mut cx = run.route_context(session);
    cx.session.choice = choice;
    cx
}

/// Completes `choice` for the next attempt. Asks the shards for estimates if a gather would be next, and a
/// plan for large tables exists.
pub(crate) async fn choose(
    session: &mut Session,
    query: &QueryPlan,
    mut choice: PlanChoice,
    run: Run<'_>,
) -> Result<PlanChoice, ExecError> {
    choice.declined = choice.declined.union(run.plan.unsupported.get());
    if session.client.plan_mode == PlanMode::Gather {
        choice.declined.insert(Strategy::InsertSelect);
    }
    // A gather may lock more rows than it returns, which other sessions would then skip.
    let skips_locked = query.flags.skips_locked && query.access == Access::LockingRead;
    let must_gather =
        session.client.plan_mode == PlanMode::Gather && query.can_gather() && !skips_locked;
    if must_gather || stale_types::may_affect(run) {
        choice.declined = choice.declined.union(Strategies::ALL_BUT_GATHER);
    }
    let Some(plan) = query
        .cross_shard
        .as_ref()
        .filter(|_| query.access == Access::Read)
    else {
        return Ok(choice);
    };
    choice.declined = choice.declined.union(ruled_out_by_session(
        &session.client,
        &session.branches,
        query,
    ));
    let is_forced = session.client.plan_mode == PlanMode::Broadcast;
    if !plan.read.depends_on_estimates() {
        return Ok(choice);
    }
    if !can_broadcast(session, query) {
        choice.declined.insert(Strategy::Broadcast);
    }
    let is_open = [Strategy::Broadcast, Strategy::TableAggregation]
        .iter()
        .any(|s| choice.allows(*s));
    let is_known =
        choice.large_table.is_some() || !is_forced && run.plan.estimates.are_tables_small();
    if !is_open || is_known || session.branches.locked().next().is_some() {
        return Ok(choice);
    }
    let cx = context(session, run, choice);
    let gather = match query.route(&cx) {
        Ok(Operator::Partial(route)) if route.gather.is_some() => query.route_by_gather(&cx),
        next => next,
    };
    let Ok(Operator::Gather(gather)) = gather else {
        return Ok(choice);
    };
    let Some(estimates) = Box::pin(table_estimates::of(session, &gather, run)).await? else {
        return Ok(choice);
    };
    let pool = &session.worker.shared.pool;
    let limits = CostLimits {
        large_rows: if is_forced {
            0
        } else {
            LARGE_ROWS.min(pool.gather_rows_max.get().div_ceil(2))
        },
        keys_max: pool.gather_keys_max as u64,
    };
    run.plan
        .estimates
        .note_gathered_rows(gather.fewest_rows(&estimates, limits.keys_max));
    let chosen = plan.read.choose(&gather, &estimates, limits);
    if chosen.large_table.is_none() {
        run.plan.estimates.note_small_tables();
    }
    Ok(PlanChoice {
        declined: choice.declined.union(chosen.declined),
        ..chosen
    })
}

fn ruled_out_by_session(
    client: &ClientState,
    branches: &Branches,
    query: &QueryPlan,
) -> Strategies {
    let mut out = Strategies::default();
    match client.plan_mode {
        PlanMode::Auto | PlanMode::Repartition => {}
        PlanMode::Gather => return Strategies::ALL_BUT_GATHER,
        PlanMode::Broadcast => out.insert(Strategy::LookupJoin),
    }
    // In mode `single`, the first input would tie the client's transaction to its shard.
    let is_single =
        client.transactions.mode.unwrap_or(client.default_mode) == TransactionMode::Single;
    if is_single
        && !snapshot::is_autocommit_read(client, branches, query)
        && !branches.transaction.is_hidden()
    {
        out.insert(Strategy::LookupJoin);
        out.insert(Strategy::Subqueries);
    }
    out
}

/// Returns true if the session's connections may get temporary tables. Replicas never do, so that they
/// cannot log a transaction of their own.
pub(super) fn can_broadcast(session: &Session, query: &QueryPlan) -> bool {
    snapshot::allows_temporary_tables(session, query)
        && session.client.statement.replica_demand.is_none()
        && session.branches.iter().all(|b| b.pins.is_empty())
}
