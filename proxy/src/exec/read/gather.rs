//! Gather: copies the rows that a statement needs to one shard (the gather shard) and runs it there
//! unchanged.
//!
//! On a dedicated connection, temporary tables take the names of the real tables and hide them. Loaded with
//! every row that the statement may use, they give the server's own result for any statement. When the
//! statement ends, the tables are dropped, or disappear with their connection.

pub(crate) mod aggregates;
pub(crate) mod connection;
mod exact_definition;
pub(super) mod fetch;
mod fetch_runner;
pub(crate) mod final_query;
mod key_order;
mod limit_join;
mod limit_locking;
mod partitioner;
pub(crate) mod pass;
mod pinned_connection;
pub(crate) mod probe;
pub(crate) mod pushdown_error;
mod reference_locks;
pub(crate) mod request;
pub(crate) mod result_metadata;
pub(crate) mod row_copy;
mod semi_join;
pub(crate) mod shard_query;
pub(crate) mod source;
pub(crate) mod table_estimates;
pub(crate) mod table_sink;
pub(crate) mod temp_tables;
mod view_collation;
mod view_locks;
mod view_query;

use self::connection::GatherConn;
use self::final_query::run_statement;
use crate::exec::Run;
use crate::exec::operator::{Attempt, Execute, Tree};
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::session::multi_step::Steps;
use crate::session::{ExecError, Session};
use errors::SessionError;
use router::bind::gather::GatherRoute;
use std::slice;
use std::time::Duration;

/// Savepoint around a locking read inside a client's open transaction.
const SAVEPOINT: &str = "__shardwright_gather";

impl Execute for GatherRoute {
    /// Gathers the rows, runs the statement on the temporary tables and relays its result.
    async fn execute(&self, session: &mut Session, run: Run<'_>, _: Tree<'_>) -> Attempt {
        if run.plan.flags.named_locks {
            return Ok(Box::pin(pinned_connection::with_named_locks(session, self, run)).await?);
        }
        let mut gather = GatherConn::open(session, self.gather_shard, run.plan.flags).await?;
        let bytes = copy_rows_with_locks(session, slice::from_mut(&mut gather), self, run).await?;
        let mut outcome = run_statement(session, &mut gather, run).await?;
        outcome.bytes = bytes;
        outcome.shards = self.shards();
        gather.close(&session.worker).await;
        if !session.branches.in_transaction() {
            // SET TRANSACTION applied to this statement only.
            session.branches.next = None;
        }
        Ok(outcome)
    }
}

/// Like [`copy_rows`], for a query that may lock its rows.
pub(super) async fn copy_rows_with_locks(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &GatherRoute,
    run: Run<'_>,
) -> Result<usize, ExecError> {
    let mut work = async |session: &mut Session| copy_rows(session, gathers, route, run).await;
    if run.plan.flags.locking || route.locks_rows() {
        // Locks need a transaction, and a deadlock on one shard rolls it back on all shards.
        Box::pin(run_atomically(session, SAVEPOINT, work)).await
    } else {
        work(session).await
    }
}

/// Loads the temporary tables and returns the number of bytes copied.
pub(super) async fn copy_rows(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &GatherRoute,
    run: Run<'_>,
) -> Result<usize, ExecError> {
    let limit = session.client.settings.time_limit();
    let steps = session.client.statement.steps.clone();
    let copying = row_copy::copy(session, gathers, route, None, run);
    Ok(with_time_limit(limit, &steps, copying).await?.bytes)
}

/// Runs `work` under the session's statement time limit. The server counts only its own execution time, not
/// the time spent copying.
pub(crate) async fn with_time_limit<T>(
    limit: Option<Duration>,
    steps: &Steps,
    work: impl Future<Output = Result<T, ExecError>>,
) -> Result<T, ExecError> {
    match limit {
        None => work.await,
        Some(limit) => {
            let late = || SessionError::TimeLimit.into();
            steps.within(limit, late, work).await
        }
    }
}
