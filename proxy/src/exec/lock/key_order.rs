//! Takes the row locks of a client's short key list in key order, as a single server does.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::read::merge::request::request_with;
use crate::exec::read::scatter;
use crate::session::{ExecError, Session};
use router::{Operator, QueryPlan};

/// Runs the [`QueryPlan::lock_steps`] of a locking read, each after the previous one has its locks.
pub(crate) async fn lock(
    session: &mut Session,
    query: &QueryPlan,
    operator: &Operator,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let steps = query.lock_steps(operator, &run.route_context(session));
    if steps.is_empty() {
        return Ok(());
    }
    // Connections are always taken in shard order.
    let shards = operator.properties().read_shards();
    leased::acquire_all(session, &shards, run.plan.flags).await?;
    if !session.branches.in_transaction() {
        // In mode `single`, the first step would tie the transaction to its shard.
        return Ok(());
    }
    for step in steps {
        let params = step.params.into_iter();
        let request = request_with(&session.worker, &session.client, &step.text, params, run);
        scatter::run_for_locks(session, &step.shards, &request, run).await?;
    }
    Ok(())
}
