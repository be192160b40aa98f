//! Runs any operator, as the root of a tree or as a child.

use crate::exec::backend::leased;
use crate::exec::lock::key_order;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::read::validate;
use crate::exec::transaction::snapshot;
use crate::exec::{Run, any_shard};
use crate::session::Session;
use catalog::ShardId;
use futures_util::future::LocalBoxFuture;
use router::Operator;

/// Runs an operator, and adds it to the session's profile.
pub(super) fn run_operator<'a>(
    session: &'a mut Session,
    operator: &'a Operator,
    run: Run<'a>,
    tree: Tree<'a>,
) -> LocalBoxFuture<'a, Attempt> {
    Box::pin(async move {
        let properties = operator.properties();
        if properties.needs_validation {
            Box::pin(validate::check(session, properties.shards, 0, run)).await?;
        }
        // The inputs of other operators lock in parallel.
        if run.plan.flags.locking && run.sink.is_client() {
            Box::pin(key_order::lock(session, tree.plan, operator, run)).await?;
        }
        let profiled = session.client.statement.profile.enter(properties.name, b"");
        let is_hidden =
            properties.needs_read_views && snapshot::open_hidden(session, tree.plan, operator);
        let attempt = execute(session, operator, run, tree).await;
        if is_hidden {
            snapshot::close_hidden(&mut session.branches, attempt.as_ref().ok()).await;
        }
        let profile = &session.client.statement.profile;
        match &attempt {
            Ok(outcome) => profile.leave_with_outcome(profiled, outcome),
            Err(NoResult::Declined(why) | NoResult::Unsupported(why)) => {
                profile.leave_declined(profiled, why)
            }
            Err(NoResult::Failed(_)) => profile.leave_declined(profiled, "it failed"),
        }
        attempt
    })
}

fn execute<'a>(
    session: &'a mut Session,
    operator: &'a Operator,
    run: Run<'a>,
    tree: Tree<'a>,
) -> LocalBoxFuture<'a, Attempt> {
    match operator {
        Operator::One(shard) => Box::pin(shard.execute(session, run, tree)),
        Operator::Any => Box::pin(async move {
            any_shard(session, run.catalog)
                .execute(session, run, tree)
                .await
        }),
        Operator::Scatter(route) => Box::pin(route.execute(session, run, tree)),
        Operator::LockByKeys(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Merge(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Partial(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Subqueries(route) => Box::pin(route.execute(session, run, tree)),
        Operator::LookupJoin(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Broadcast(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Repartition(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Lookup(route) => Box::pin(route.execute(session, run, tree)),
        Operator::InsertSelect(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Gather(route) => Box::pin(route.execute(session, run, tree)),
        Operator::WriteByKey(route) => Box::pin(route.execute(session, run, tree)),
        Operator::Stage(route) => Box::pin(route.execute(session, run, tree)),
    }
}

impl Execute for ShardId {
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        Ok(leased::run(session, *self, tree.plan.pin, run).await?)
    }
}
