//! Decides whether a statement is too large for temporary tables on one shard.

use super::plan_choice::{can_broadcast, context};
use crate::exec::Run;
use crate::exec::read::gather::table_estimates;
use crate::session::read_planning::PlanMode;
use crate::session::{ExecError, Session};
use catalog::TableName;
use router::bind::gather::GatherRoute;
use router::bind::gather::estimate::RowEstimate;
use router::plan::Shards;
use router::plan::select::repartition::RepartitionFacts;
use router::plan::select::strategy::{PlanChoice, Strategies};
use router::{Access, Operator, QueryPlan, RouteContext};

/// From this many rows on, sharing the work pays for a connection and temporary tables on every shard.
const LARGE_ROWS: u64 = 100_000;

/// What is known of the rows that a gather would copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GatherSize {
    /// Only the shards' estimates tell.
    Unknown,
    /// An attempt has exceeded the limit.
    TooLarge,
}

/// Returns the operator that spreads the work of `operator` over the shards, if there is one and it pays.
pub(crate) async fn instead_of(
    session: &mut Session,
    query: &QueryPlan,
    operator: &Operator,
    choice: PlanChoice,
    size: GatherSize,
    run: Run<'_>,
) -> Result<Option<Operator>, ExecError> {
    let cx = context(session, run, choice);
    let mode = session.client.plan_mode;
    if mode == PlanMode::Gather || !query.may_repartition(&cx) {
        return Ok(None);
    }
    let is_forced = mode == PlanMode::Repartition;
    let replaced = is_forced
        .then(|| fallback_of(query, operator, &cx))
        .flatten();
    let gathered = replaced.as_ref().unwrap_or(operator);
    let gather = match gathered {
        Operator::Gather(gather) => &**gather,
        Operator::Stage(stage) => &stage.gather,
        Operator::InsertSelect(insert) => &insert.stage.gather,
        _ => return Ok(None),
    };
    // A repartition would copy, and perhaps lock, all rows.
    if gather.stops_early() && size == GatherSize::Unknown {
        return Ok(None);
    }
    let worker = session.worker.clone();
    let gather_rows_max = worker.shared.pool.gather_rows_max.get();
    let large_rows = LARGE_ROWS.min(gather_rows_max.div_ceil(2));
    let needs_estimates = !is_forced && size == GatherSize::Unknown;
    let was_small = run
        .plan
        .estimates
        .gathered_rows()
        .is_some_and(|rows| rows < large_rows);
    if gather.tables.is_empty()
        || needs_estimates && (was_small || gather.shards::<Shards>().len() < 2)
    {
        return Ok(None);
    }
    let estimates = Box::pin(table_estimates::of(session, gather, run)).await?;
    let estimates = estimates.unwrap_or_else(|| vec![RowEstimate::default(); gather.tables.len()]);
    let rows = gather.fewest_rows(&estimates, worker.shared.pool.gather_keys_max as u64);
    run.plan.estimates.note_gathered_rows(rows);
    if needs_estimates && rows < large_rows {
        return Ok(None);
    }
    let facts = RepartitionFacts {
        rows_of: &|table| estimate_of(gather, &estimates, table),
        key_of: |definition, columns| schema::key::sharding_key(definition, columns).ok(),
        is_required: size == GatherSize::TooLarge || rows > gather_rows_max,
    };
    let ctx = session.client.plan_context(&worker, run.catalog);
    let can_stay_in_place = query.access == Access::Read && can_broadcast(session, query);
    let plan = |gathered| query.repartition(gathered, ctx, &cx, facts, can_stay_in_place);
    Ok(plan(gathered).or_else(|| plan(operator).filter(|_| replaced.is_some())))
}

/// Returns the gather or staged write that `operator` would fall back on, if it is a cross-shard strategy.
fn fallback_of(query: &QueryPlan, operator: &Operator, cx: &RouteContext<'_>) -> Option<Operator> {
    let strategy = operator.properties().strategy?;
    let mut cx = *cx;
    cx.session.choice.declined = Strategies::BEFORE_REPARTITION;
    Strategies::BEFORE_REPARTITION
        .contains(strategy)
        .then(|| query.route_by_gather(&cx).ok())?
}

fn estimate_of(gather: &GatherRoute, estimates: &[RowEstimate], table: &TableName) -> u64 {
    let mut tables = gather.tables.iter().zip(estimates);
    tables
        .find(|(copied, _)| copied.table.name == *table)
        .map_or(0, |(_, estimate)| estimate.rows)
}
