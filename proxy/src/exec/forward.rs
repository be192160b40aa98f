//! A statement that goes to shards as it is: its values give the operator that runs.

use super::cursor::close_cursor;
use super::{
    Run, accepted, any_shard, call, found_first, leased, pipelined, resolve, shard_without_tables,
    sizes, text_keys, together,
};
use crate::session::{Done, Session};
use errors::{Cause, ReadError};
use router::plan::merge::ResolveRoute;
use router::{Forward, Operator};

/// Runs a statement that goes to shards as it is.
pub(super) async fn forward(s: &mut Session, f: &Forward, run: Run<'_>) -> Done {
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
        let any = any_shard(s, run.catalog);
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
        Operator::One(shard) if f.tables.is_empty() => {
            shard_without_tables(s, run.catalog, f, shard)
        }
        Operator::One(shard) => shard,
        Operator::Any => any_shard(s, run.catalog),
        Operator::Resolve(both) => return Box::pin(resolved_first(s, f, *both, run)).await,
        Operator::Find(both) => {
            if let Some(done) = Box::pin(found_first::run(s, f, &both.0, run)).await {
                return done;
            }
            s.branches.release_idle();
            return Box::pin(together::run(s, f, both.1, run)).await;
        }
        several => return Box::pin(together::run(s, f, several, run)).await,
    };
    if run.plan.traits.may_show_sizes {
        let tables = f.sized(run.catalog, &run.route_context(s).args);
        if !tables.is_empty() && !run.wants_cursor() {
            return Box::pin(sizes::run(s, shard, &tables, run)).await;
        }
    }
    if run.plan.traits.runs_statements {
        let text = (run.text, &run.lexed.tokens[..]);
        Box::pin(call::check(s, shard, text)).await?;
    }
    if let Some(pipe) = pipelined::pipeline(s, shard, f, run)
        && let Some(outcome) = pipelined::run(s, &pipe, shard, run).await?
    {
        return Ok(outcome);
    }
    Box::pin(leased::run(s, shard, f.pin, run)).await
}

/// Asks for the values of subqueries, and runs what is left of the statement.
async fn resolved_first(
    s: &mut Session,
    f: &Forward,
    (route, otherwise): (ResolveRoute, Operator),
    run: Run<'_>,
) -> Done {
    accepted::check(s, &route.shards, 0, run).await?;
    s.branches.release_idle();
    let rest =
        async |s: &mut Session, f: &Forward, run: Run<'_>| Box::pin(forward(s, f, run)).await;
    if let Some(done) = resolve::run(s, (f, &route), run, rest).await {
        return done;
    }
    // Idle connections go back before the session waits for others.
    s.branches.release_idle();
    together::run(s, f, otherwise, run).await
}
